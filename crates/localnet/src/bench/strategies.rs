//! Parses the options that select Byzantine strategies.

use pbft_byzantine::{Lie, UnknownStrategy};
use pbft_message::ReplicaId;
use pbft_os::ExitCode;
use pbft_os::command::failure::Failure;
use std::collections::BTreeMap;

/// Parses one `--byzantine ID=STRATEGY` option.
pub fn parse_liar(text: &str) -> Result<(ReplicaId, Lie), String> {
    let (id, strategy) = text.split_once('=').ok_or("expected ID=STRATEGY, as in 0=equivocate")?;
    let id = id.parse().map_err(|_| format!("{id:?} is not a replica id"))?;
    Ok((ReplicaId(id), strategy.parse().map_err(|error: UnknownStrategy| error.to_string())?))
}

/// Combines the `--byzantine` options, checking that each names a different replica below `replicas`.
pub fn liars(named: &[(ReplicaId, Lie)], replicas: u32) -> Result<BTreeMap<ReplicaId, Lie>, Failure> {
    let usage = |message| Failure::new(ExitCode::Usage, "Usage", message);
    if let Some((id, _)) = named.iter().find(|(id, _)| id.0 >= replicas) {
        return Err(usage(format!("--byzantine {id}: there are {replicas} replicas, numbered from 0")));
    }
    let liars: BTreeMap<_, _> = named.iter().copied().collect();
    if liars.len() < named.len() {
        return Err(usage("--byzantine names a replica twice".to_owned()));
    }
    Ok(liars)
}

#[cfg(test)]
mod tests {
    use super::*;
    use pbft_byzantine::Strategy;

    #[test]
    fn parses_a_replica_id_and_a_strategy() {
        assert_eq!(parse_liar("2=mute"), Ok((ReplicaId(2), Strategy::Mute.into())));
        let later = Lie { strategy: Strategy::DoubleVote, intermittent: true };
        assert_eq!(parse_liar("0=intermittent:double-vote"), Ok((ReplicaId(0), later)));
        assert!(parse_liar("2").is_err() && parse_liar("x=mute").is_err());
        assert!(parse_liar("2=fib").unwrap_err().contains("equivocate"));
    }

    #[test]
    fn duplicate_and_unknown_replicas_are_rejected() {
        let mute = |id| (ReplicaId(id), Strategy::Mute.into());
        assert_eq!(liars(&[mute(3), mute(0)], 4).unwrap().len(), 2);
        assert!(liars(&[mute(4)], 4).is_err() && liars(&[mute(1), mute(1)], 4).is_err());
    }
}
