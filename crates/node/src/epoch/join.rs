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

/// The search ends after this long without a longer chain.
const PATIENCE: Duration = Duration::from_secs(5);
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
    /// The keys should have been admitted, so refusals do not end the search.
    Join,
    /// The keys may have been admitted. The search also ends as soon as a quorum refuses them.
    Probe,
    /// Like `Probe`, but a weak quorum must answer, which shows that a correct replica holds the hand-off durably.
    Confirm,
}

/// The end of a search.
pub enum Admission {
    /// The chain admits the keys.
    Admitted(Chain),
    /// It does not, for this reason.
    Unknown(&'static str),
}

/// Extends `chain` until it admits `keys`.
pub async fn find_admission(home: &Home, mut chain: Chain, keys: [&SecretKey; 2], search: Search) -> Result<Admission, RunError> {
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
        match longer_chain(&chain, &endpoint, &mut inbound, search).await {
            Ok(longer) if was_admitted(&longer, signing_key.public()) => break Admission::Admitted(longer),
            Ok(longer) => chain = longer,
            Err(cause) => break Admission::Unknown(cause),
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
    let routes = home.routes()?;
    let dial = |key, address: &String| endpoint.dial_route(key, routes.to(address), Turn::First).map_err(RunError::from);
    keys().zip(addresses).filter_map(|(key, address)| Some(dial(key, address?))).collect()
}

async fn longer_chain(
    chain: &Chain,
    endpoint: &Endpoint,
    inbound: &mut mpsc::Receiver<Inbound>,
    search: Search,
) -> Result<Chain, &'static str> {
    let query = Bytes::from(Envelope::encode(chain.epoch(), &Message::FetchHandOffs));
    let (members, began) = (chain.head().amended(), Instant::now());
    let needed = if search == Search::Confirm { members.weak_quorum() } else { 1 };
    let mut informed = BTreeSet::new();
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
        let refusals = problems.iter().filter(|problem| **problem == DialProblem::Refused).count();
        if began.elapsed() >= PATIENCE || (search != Search::Join && refusals >= members.quorum()) {
            return Err(cause(&problems));
        }
        endpoint.connected(Class::Replica).iter().for_each(|peer| _ = endpoint.send(peer, Lane::Votes, query.clone()));
    }
}

fn cause(problems: &[DialProblem]) -> &'static str {
    if problems.contains(&DialProblem::Hello) {
        "the replicas belong to another cluster, so this home has the wrong genesis.toml; compare with pbft genesis show"
    } else if problems.contains(&DialProblem::Refused) {
        "the replicas do not know its keys. Run pbft member add or replace first, or use the home that was made for it"
    } else if problems.contains(&DialProblem::WrongKey) {
        "the servers at the addresses in config.toml have other keys. Check that genesis.toml is the cluster's; if its replicas \
         have all been replaced, run pbft member export to put a hand-offs file into this home"
    } else {
        "no replica answered. Check the addresses in config.toml, or run pbft member export to put a hand-offs file into this home"
    }
}
