//! Classifies and describes the reasons why a client is not connected to replicas.

use pbft_message::{Chain, ReplicaId};
use pbft_network::{DialProblem, Route};
use std::collections::BTreeMap;

/// A replica to which a client is not connected.
#[derive(Clone, Debug, PartialEq, Eq)]
#[doc(hidden)]
pub struct MissingLink {
    pub route: Route,
    /// The reason why the last attempt failed, unless the first is still under way.
    pub problem: Option<DialProblem>,
    /// The cause in words, such as a proxy's refusal, if it is known.
    pub detail: Option<String>,
}

/// Whether connecting fails until someone changes keys, a genesis, addresses or a program.
pub(crate) const fn is_permanent(problem: DialProblem) -> bool {
    matches!(problem, DialProblem::Refused | DialProblem::Hello | DialProblem::WrongKey | DialProblem::Version)
}

/// Whether a server answered, but no connection came about.
pub(crate) const fn is_refusal(problem: DialProblem) -> bool {
    is_permanent(problem) || matches!(problem, DialProblem::NoRoom)
}

/// Names each cause once, with the replicas that it concerns. Refusals come first, because a replica that does not
/// answer matters less. `None` if no link is missing.
pub(crate) fn describe(links: &BTreeMap<ReplicaId, MissingLink>, chain: &Chain) -> Option<String> {
    let mut by_cause: BTreeMap<(bool, String), Vec<String>> = BTreeMap::new();
    for (replica, link) in links {
        let is_about_the_way = !link.problem.is_some_and(is_refusal);
        let name = if is_about_the_way { format!("{replica} ({})", link.route) } else { replica.to_string() };
        let known = link.detail.clone().filter(|_| is_about_the_way && link.problem != Some(DialProblem::Unresolved));
        let text = known.unwrap_or_else(|| cause(link, chain));
        by_cause.entry((is_about_the_way, text)).or_default().push(name);
    }
    let line = |((_, cause), ids): (&(bool, String), &Vec<String>)| {
        format!("{} {}: {cause}", if ids.len() == 1 { "replica" } else { "replicas" }, ids.join(", "))
    };
    (!by_cause.is_empty()).then(|| by_cause.iter().map(line).collect::<Vec<_>>().join("; "))
}

fn cause(link: &MissingLink, chain: &Chain) -> String {
    let cause = match link.problem.unwrap_or(DialProblem::Unreachable) {
        DialProblem::Hello => {
            let cluster = chain.cluster_id().short();
            return format!("this client's genesis is for another cluster ({cluster}); compare the ids with `pbft genesis show`");
        }
        DialProblem::WrongKey => {
            "the server's key is not the one in this client's genesis, so the genesis is for another cluster or the address is wrong; \
             if the replicas have all been replaced, put a hand-offs file into this home with pbft member export; \
             if the cluster has a successor, adopt that with pbft ceremony adopt"
        }
        DialProblem::Refused => {
            "this client's transport key is unknown or revoked, the client is suspended, or the port is not for clients"
        }
        DialProblem::NoRoom => {
            "the connection limit is reached; stop other programs that use this client's keys, give each its own keys, or check \
             limits.client_connections"
        }
        DialProblem::Version => return format!("no wire version in common. {}", DialProblem::VERSION_ADVICE),
        DialProblem::Unresolved => "the host name does not resolve",
        DialProblem::Unreachable if link.route.is_udp() => {
            "no answer; pbft doctor tells a stopped replica from a blocked port, and [[routes]] in config.toml can use TCP instead"
        }
        DialProblem::Unreachable => "no answer; check the firewall, and [[routes]] in config.toml",
        DialProblem::Failed => "the connection failed",
    };
    cause.to_owned()
}
