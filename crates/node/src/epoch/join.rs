//! Before a start: fetches the hand-offs that admit a replica with new keys.
//!
//! The members accept a new transport key from the change on, but the newcomer does not know yet who they are. It asks the
//! replicas that it knows of, from a temporary socket, and verifies their answers from the genesis.

use crate::error::RunError;
use crate::setup::home::Home;
use crate::setup::membership::was_admitted;
use bytes::Bytes;
use pbft_crypto::{PublicKey, SecretKey};
use pbft_message::{Chain, Envelope, Hello, Message, Role, alpn, codec};
use pbft_network::{Channels, Class, Dial, DialProblem, Directory, Endpoint, Handshake, Inbound, Lane, Settings, Turn};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::time::{Instant, timeout};

/// The time for which a search waits for a longer chain, unless it is a newcomer's.
pub const PATIENCE: Duration = Duration::from_secs(5);
/// Interval between queries.
const QUERY_INTERVAL: Duration = Duration::from_millis(200);

/// A hello that names the cluster.
struct JoinHandshake(Hello);

impl Handshake for JoinHandshake {
    fn greeting(&self, _: Class) -> Bytes {
        codec::encode(&self.0).into()
    }

    fn accept_greeting(&self, _: &PublicKey, _: Class, hello: &[u8]) -> Result<(), String> {
        let hello: Hello = codec::decode(hello).map_err(|error| error.to_string())?;
        hello.check(self.0.cluster).map_err(|refused| refused.to_string())
    }
}

/// The purpose of a search, which decides when it ends.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Search {
    /// The keys should have been admitted. The search outlasts any outage, and ends only if a quorum keeps refusing them.
    Join,
    /// The keys may have been admitted. The search ends as soon as a quorum refuses them, or when its time is up.
    Probe,
    /// Like `Probe`, but a weak quorum must answer, which shows that a correct replica holds the hand-off durably.
    Confirm,
}

/// The end of a search.
pub enum Admission {
    /// The chain admits the keys.
    Admitted(Chain),
    /// The replicas have shown that the keys are not admitted, for this reason.
    Unknown(&'static str),
    /// Too few replicas have answered in time. The text says why.
    Unanswered(String),
}

/// Extends `chain` until it admits `keys`.
pub async fn find_admission(home: &Home, chain: Chain, keys: [&SecretKey; 2], search: Search) -> Result<Admission, RunError> {
    find_admission_within(home, chain, keys, search, PATIENCE).await
}

/// Like [`find_admission`], with another `patience` than the usual one.
pub async fn find_admission_within(
    home: &Home,
    mut chain: Chain,
    keys: [&SecretKey; 2],
    search: Search,
    patience: Duration,
) -> Result<Admission, RunError> {
    let [signing_key, transport_key] = keys;
    if was_admitted(&chain, signing_key.public()) {
        return Ok(Admission::Admitted(chain));
    }
    tracing::info!(event = "joining", epoch = chain.epoch().0, "asking the known replicas for the change that admits new keys");
    let hello = Hello::new(chain.cluster_id(), Role::Replica { replica: home.config.replica, status: None });
    let (sender, mut inbound) = mpsc::channel(8);
    let (directory, channels) = (Directory::default(), Channels { replicas: sender.clone(), clients: sender });
    let settings = Settings::new(transport_key.clone(), alpn());
    let endpoint = Endpoint::bind(settings, directory.clone(), Arc::new(JoinHandshake(hello)), channels)?;
    let admission = loop {
        let _dials = dial_all(home, &chain, &endpoint, &directory)?;
        match longer_chain(&chain, &endpoint, &mut inbound, search, patience).await {
            Ok(longer) if was_admitted(&longer, signing_key.public()) => break Admission::Admitted(longer),
            Ok(longer) if longer.head().amended().transport_keys().any(|(_, key)| key == transport_key.public()) => {
                break Admission::Unknown("a change has admitted this home's transport key with another signing key");
            }
            Ok(longer) => chain = longer,
            Err(end) => break end,
        }
    };
    drop(inbound);
    endpoint.shutdown().await;
    Ok(admission)
}

fn dial_all(home: &Home, chain: &Chain, endpoint: &Endpoint, directory: &Directory) -> Result<Vec<Dial>, RunError> {
    let keys = || chain.head().amended().transport_keys().map(|(_, key)| key);
    directory.replace(keys().map(|key| (key, Class::Replica)));
    let addresses = chain.head().addresses().iter().map(|address| address.for_replicas(&home.config.replicas));
    let routes = &home.config.routes;
    let dial = |key, address: &String| endpoint.dial_route(key, routes.to(address), Turn::First).map_err(RunError::from);
    keys().zip(addresses).filter_map(|(key, address)| Some(dial(key, address?))).collect()
}

async fn longer_chain(
    chain: &Chain,
    endpoint: &Endpoint,
    inbound: &mut mpsc::Receiver<Inbound>,
    search: Search,
    patience: Duration,
) -> Result<Chain, Admission> {
    let query = Bytes::from(Envelope::encode(chain.epoch(), &Message::FetchHandOffs));
    let (members, began) = (chain.head().amended(), Instant::now());
    let needed = if search == Search::Confirm { members.weak_quorum() } else { 1 };
    let mut informed = BTreeSet::new();
    let mut wait = Wait { search, patience, quorum: members.quorum(), refused_since: None };
    let mut logged = String::new();
    loop {
        let answer = async {
            loop {
                match inbound.recv().await? {
                    Inbound::Up { peer, .. } => _ = endpoint.send(&peer, Lane::Votes, query.clone()),
                    Inbound::Frame { peer, bytes, .. } => {
                        let Ok(Envelope { message: Message::HandOffs(hand_offs), .. }) = Envelope::decode(&bytes) else { continue };
                        if let Some(longer) = chain.extend(&hand_offs).ok().filter(|longer| longer.epoch() > chain.epoch()) {
                            informed.insert(peer);
                            if informed.len() >= needed {
                                return Some(longer);
                            }
                        }
                    }
                    Inbound::Down { .. } => {}
                }
            }
        };
        if let Ok(Some(longer)) = timeout(QUERY_INTERVAL, answer).await {
            return Ok(longer);
        }
        let problems: Vec<DialProblem> = members.transport_keys().filter_map(|(_, key)| endpoint.dial_problem(&key)).collect();
        match wait.judge(&problems, began.elapsed()) {
            Verdict::Continue => {}
            Verdict::Refused(cause) => return Err(Admission::Unknown(cause)),
            Verdict::Unanswered if search != Search::Join => return Err(Admission::Unanswered(describe_outage(chain, endpoint))),
            Verdict::Unanswered => {
                let cause = describe_outage(chain, endpoint);
                if cause != logged {
                    tracing::warn!(event = "join_waiting", cause, "this new replica waits for the others, and keeps trying");
                    logged = cause;
                }
            }
        }
        endpoint.connected(Class::Replica).iter().for_each(|peer| _ = endpoint.send(peer, Lane::Votes, query.clone()));
    }
}

/// Decides when a search without a longer chain ends.
struct Wait {
    search: Search,
    patience: Duration,
    quorum: usize,
    /// The time since which a quorum has been refusing.
    refused_since: Option<Duration>,
}

#[derive(Debug, PartialEq, Eq)]
enum Verdict {
    Continue,
    Refused(&'static str),
    /// The time is up, and nothing is known about the keys.
    Unanswered,
}

impl Wait {
    /// `problems` has an entry for each replica that could not be dialled. `now` is the time since the search began.
    fn judge(&mut self, problems: &[DialProblem], now: Duration) -> Verdict {
        let refusals = |problem: &DialProblem| problems.iter().filter(|other| *other == problem).count();
        let mistakes = || problems.iter().filter(|problem| mistake(**problem).is_some());
        let cause = mistakes().max_by_key(|problem| refusals(problem)).and_then(|problem| mistake(*problem));
        // A few replicas may refuse because they lag or lie, so only a quorum shows a mistake in this home.
        let Some(cause) = cause.filter(|_| mistakes().count() >= self.quorum) else {
            self.refused_since = None;
            return if now < self.patience { Verdict::Continue } else { Verdict::Unanswered };
        };
        // The replicas may be about to execute the change that admits a newcomer.
        let refused_for = now.saturating_sub(*self.refused_since.get_or_insert(now));
        if self.search == Search::Join && refused_for < self.patience { Verdict::Continue } else { Verdict::Refused(cause) }
    }
}

/// The mistake that a problem suggests, or `None` if the problem may pass by itself.
const fn mistake(problem: DialProblem) -> Option<&'static str> {
    Some(match problem {
        DialProblem::Hello => {
            "the replicas belong to another cluster, so this home has the wrong genesis.toml; compare with pbft genesis show"
        }
        DialProblem::Refused => {
            "the replicas do not know its keys. Admit it first, with pbft organisation admit or replace, or with \
             pbft member add or replace. If it is a member already, use the home that was made for it"
        }
        // The server has not proven a member's key. It may only have taken over the address of a replica that is down.
        DialProblem::WrongKey | DialProblem::Version => return None,
        DialProblem::Unresolved | DialProblem::Unreachable | DialProblem::NoRoom | DialProblem::Failed => return None,
    })
}

/// Says for each replica why it has not sent the change.
fn describe_outage(chain: &Chain, endpoint: &Endpoint) -> String {
    let connected = endpoint.connected(Class::Replica);
    let mut causes = Vec::new();
    for (replica, key) in chain.head().amended().transport_keys() {
        let Some(route) = endpoint.route(&key) else { continue };
        let cause = match endpoint.dial_problem(&key) {
            None if connected.contains(&key) => "it is connected, but has sent no change that admits these keys",
            None | Some(DialProblem::Unreachable | DialProblem::Unresolved) => "no answer",
            Some(DialProblem::Refused) => "it does not know these keys",
            Some(DialProblem::Hello) => "it belongs to another cluster",
            Some(DialProblem::WrongKey) => "the server there has another key, so the address or genesis.toml may be wrong",
            Some(DialProblem::Version) => "no wire version in common, so the older program may need an upgrade",
            Some(DialProblem::NoRoom | DialProblem::Failed) => "the connection failed",
        };
        let cause = endpoint.dial_detail(&key).unwrap_or_else(|| cause.to_owned());
        causes.push(format!("replica {replica} ({route}): {cause}"));
    }
    format!(
        "{}. If they are running, check the firewall and the addresses in config.toml. If they have been replaced, run pbft member \
         export to put a hand-offs file into this home",
        causes.join("; ")
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use DialProblem::{Failed, Hello, Refused, Unreachable, Unresolved, Version, WrongKey};

    fn wait(search: Search) -> Wait {
        Wait { search, patience: PATIENCE, quorum: 3, refused_since: None }
    }

    #[test]
    fn an_outage_or_a_few_refusals_say_nothing_about_the_keys() {
        for problems in [[Unreachable; 4], [Unresolved; 4], [Refused, Hello, Unreachable, Failed]] {
            let verdicts = [4, 5, 3600].map(|now| wait(Search::Join).judge(&problems, Duration::from_secs(now)));
            assert_eq!(verdicts, [Verdict::Continue, Verdict::Unanswered, Verdict::Unanswered]);
        }
    }

    #[test]
    fn a_server_without_a_members_key_never_counts_as_a_refusal() {
        let one = [WrongKey, Unreachable, Unreachable, Unreachable];
        for problems in [one, [WrongKey, Refused, Refused, Unreachable], [WrongKey; 4], [Version; 4]] {
            for search in [Search::Join, Search::Probe] {
                let mut waiting = wait(search);
                let verdicts = [0, 5, 3600].map(|now| waiting.judge(&problems, Duration::from_secs(now)));
                assert_eq!(verdicts, [Verdict::Continue, Verdict::Unanswered, Verdict::Unanswered]);
            }
        }
    }

    #[test]
    fn a_quorum_of_refusals_ends_a_probe_at_once_and_a_join_if_it_lasts() {
        let problems = [Hello, Refused, Refused, Unreachable];
        let refused = Verdict::Refused(mistake(Refused).unwrap());
        assert_eq!(wait(Search::Probe).judge(&problems, Duration::ZERO), refused);

        let mut join = wait(Search::Join);
        assert_eq!(join.judge(&problems, Duration::ZERO), Verdict::Continue);
        assert_eq!(join.judge(&[], Duration::from_secs(1)), Verdict::Continue);
        let verdicts = [60, 64, 65].map(|now| join.judge(&problems, Duration::from_secs(now)));
        assert_eq!(verdicts, [Verdict::Continue, Verdict::Continue, refused]);
    }
}
