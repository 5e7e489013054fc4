//! Submits a signed change: collects READY from the replicas, orders the change, and waits for the new epoch.

use crate::changes::amend::repeat::newest_change;
use crate::changes::error::{ClusterError, Error};
use crate::diagnosis::doctor::observation::name_replicas;
use crate::diagnosis::voters::able_voters;
use pbft_client::{Client, ClientErrorKind};
use pbft_crypto::{Signature, SignedDigest, verify};
use pbft_message::{
    Amendment, ChangeError, ClusterAction, ClusterOperation, Configuration, Epoch, ProgramObstacle, ReplicaId, SignatureList,
    SignedChange,
};
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// Interval between attempts while replicas are starting or catching up.
const RETRY_INTERVAL: Duration = Duration::from_millis(200);

/// The replicas' answers to a READY query.
type Answers = BTreeMap<ReplicaId, Result<Signature, ChangeError>>;

/// The attempt that made a change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MadeBy {
    /// This call.
    ThisAttempt,
    /// An earlier call, perhaps by another client.
    EarlierAttempt,
}

/// Makes a change, reporting each step to `progress`. Each step has `time`. With `force`, a quorum of the replicas
/// must be ready for it, instead of all.
///
/// A change is valid in one epoch only, so it takes effect once however often it is submitted.
pub async fn submit_change(
    client: &Client,
    signed: SignedChange,
    force: bool,
    time: Duration,
    progress: impl Fn(&str),
) -> Result<MadeBy, ClusterError> {
    let change = signed.change.clone();
    let error = match attempt_change(client, signed, force, time, &progress).await {
        Ok(()) => return Ok(MadeBy::ThisAttempt),
        Err(ClusterError::Client(error)) if error.kind(client.is_locked_out()) == ClientErrorKind::Unconfirmed => {
            ClusterError::Unconfirmed(error)
        }
        Err(error) => error,
    };
    // The change that came first may be this very one. Only its hand-off can tell.
    let is_overtaken = is_overtaken(&error);
    if is_overtaken {
        progress("a change was ordered before; waiting for its hand-off");
    }
    let next = Epoch(change.epoch.0.saturating_add(1));
    let chain = client.wait_for_epoch(next, if is_overtaken { time } else { Duration::ZERO }).await;
    judge_attempt(error, chain.map(|chain| newest_change(&chain, |made| *made == change).is_some()))
}

/// Whether an attempt failed because a change was ordered before it.
fn is_overtaken(error: &ClusterError) -> bool {
    matches!(error, ClusterError::Change(Error::Refused(ChangeError::Pending | ChangeError::Stale { .. })))
}

/// The outcome of a failed attempt. `is_made` says whether this change ended the epoch, and is `None` without a hand-off.
fn judge_attempt(error: ClusterError, is_made: Option<bool>) -> Result<MadeBy, ClusterError> {
    let may_be_ordered = matches!(error, ClusterError::Unconfirmed(_) | ClusterError::Change(Error::HandOffPending));
    match is_made {
        Some(true) if may_be_ordered => Ok(MadeBy::ThisAttempt),
        Some(true) => Ok(MadeBy::EarlierAttempt),
        None if is_overtaken(&error) => Err(Error::InProgress.into()),
        _ => Err(error),
    }
}

async fn attempt_change(
    client: &Client,
    signed: SignedChange,
    force: bool,
    time: Duration,
    progress: impl Fn(&str),
) -> Result<(), ClusterError> {
    let current = client.chain().head().clone();
    let next = current.apply_signed(&signed)?;
    let amendment = signed.change.amendment.clone();
    let action = ClusterAction::Change(Box::new(signed));
    let needs_all = !force && may_leave_behind(&amendment, current.epoch());
    progress("asking the replicas whether they are ready");
    let ready = collect_ready(client, &action, time, async |answers: &Answers| {
        check_running(client, answers, &current, &next, time).await?;
        if needs_all { check_all_ready(answers, &current, amendment.leaver()) } else { Ok(()) }
    });
    let ready = ready.await?;
    progress(&format!("{} confirmed; ordering the change", name_replicas(ready.iter().map(|(replica, _)| *replica))));
    order(client, action, ready, time).await?;
    // An operator that removes itself is disconnected before it can see the new epoch.
    if current.is_operator(client.id()) && !next.is_operator(client.id()) {
        return Ok(());
    }
    progress("the change is ordered; waiting for the hand-off");
    client.wait_for_epoch(next.epoch(), time).await.ok_or(Error::HandOffPending)?;
    Ok(())
}

/// Whether a replica that has not signed READY may be unable to follow an amendment.
fn may_leave_behind(amendment: &Amendment, epoch: Epoch) -> bool {
    match amendment {
        Amendment::Parameters(_) | Amendment::Versions { .. } | Amendment::Quota { .. } => true,
        // Every build of its protocol version can follow it, and the replica of an expelled organisation must have no veto.
        Amendment::Organisation(_) => false,
        // After epoch 0 every replica has a build with epochs.
        _ => epoch.0 == 0,
    }
}

/// Carries out an action other than a change, once all replicas are known to have a build for it.
pub async fn submit_action(client: &Client, action: ClusterAction, time: Duration) -> Result<(), ClusterError> {
    let current = client.chain().head().clone();
    let check = async |answers: &Answers| if current.epoch().0 == 0 { check_all_ready(answers, &current, None) } else { Ok(()) };
    let ready = collect_ready(client, &action, time, check).await?;
    order(client, action, ready, time).await
}

/// Asks for READY until a quorum has signed and `check` passes. An objection that f + 1 replicas share ends it at once.
async fn collect_ready(
    client: &Client,
    action: &ClusterAction,
    time: Duration,
    check: impl AsyncFn(&Answers) -> Result<(), Error>,
) -> Result<SignatureList, Error> {
    let (began, current) = (Instant::now(), client.chain().head().clone());
    loop {
        let answers = client.readiness(action, time).await;
        if client.chain().epoch() > current.epoch() {
            return Err(Error::Refused(ChangeError::Stale { proposed: current.epoch(), current: client.chain().epoch() }));
        }
        if let Some(objection) = shared_objection(&answers, &current).or_else(|| objection_to_rotation(&answers, action)) {
            return Err(objection.clone().into());
        }
        let ready: SignatureList = answers.iter().filter_map(|(replica, answer)| Some((*replica, answer.clone().ok()?))).collect();
        let has_quorum = ready.len() >= current.amended().quorum();
        match check(&answers).await.and_then(|()| if has_quorum { Ok(()) } else { check_all_ready(&answers, &current, None) }) {
            Ok(()) => return Ok(ready),
            Err(error) if began.elapsed() >= time => return Err(error),
            Err(_) => sleep(RETRY_INTERVAL).await,
        }
    }
}

/// An objection from f + 1 replicas, other than that of a replica that is still executing an earlier epoch or revision, or
/// whose program is still starting.
fn shared_objection<'a>(answers: &'a Answers, current: &Configuration) -> Option<&'a ChangeError> {
    let is_behind = |error: &ChangeError| match error {
        ChangeError::Stale { current: theirs, .. } => *theirs < current.epoch(),
        ChangeError::StalePolicy { proposed, current: theirs } => theirs < proposed,
        ChangeError::Unsupported(reason) => *reason == ProgramObstacle::Starting.to_string(),
        _ => false,
    };
    let objections = || answers.values().filter_map(|answer| answer.as_ref().err()).filter(|error| !is_behind(error));
    objections().find(|one| objections().filter(|other| other == one).count() >= current.amended().weak_quorum())
}

/// The objection of a replica that holds the new transport key, and cannot sign with the new signing key.
fn objection_to_rotation<'a>(answers: &'a Answers, action: &ClusterAction) -> Option<&'a ChangeError> {
    let ClusterAction::Change(signed) = action else { return None };
    let Amendment::ReplaceReplica { replica, keys, .. } = &signed.change.amendment else { return None };
    let objection = answers.get(replica)?.as_ref().err()?;
    let ChangeError::NextKeyUnusable { proof, .. } = objection else { return None };
    let claim = SignedDigest { key: keys.transport_key, digest: ChangeError::objection_digest(action.digest()), signature: *proof };
    verify(&claim).is_ok().then_some(objection)
}

/// Refuses a change after which the replicas that vote now would not be a quorum.
async fn check_running(
    client: &Client,
    answers: &Answers,
    current: &Configuration,
    next: &Configuration,
    time: Duration,
) -> Result<(), Error> {
    let reports = client.prompt_reports(time).await.into_iter().filter_map(|(id, report)| Some((id, report?))).collect();
    check_quorum_stays(able_voters(&reports, &client.chain()).into_iter().collect(), answers, current, next)
}

fn check_quorum_stays(
    mut running: Vec<ReplicaId>,
    answers: &Answers,
    current: &Configuration,
    next: &Configuration,
) -> Result<(), Error> {
    // A replica that objects stops after the change.
    running.retain(|replica| answers.get(replica).is_some_and(Result::is_ok));
    let stays = |replica: &ReplicaId| next.current_id(current.epoch(), *replica).is_some();
    let (staying, quorum) = (running.iter().copied().filter(stays).count(), next.amended().quorum());
    if staying >= quorum {
        return Ok(());
    }
    let absent = current.amended().replica_ids().filter(|replica| stays(replica) && !running.contains(replica)).collect();
    Err(Error::WouldLoseQuorum { staying, quorum, absent })
}

/// Refuses if any replica but the one that leaves has not signed READY.
fn check_all_ready(answers: &Answers, current: &Configuration, leaver: Option<ReplicaId>) -> Result<(), Error> {
    let mut unready = Vec::new();
    for replica in current.amended().replica_ids().filter(|replica| Some(*replica) != leaver) {
        match answers.get(&replica) {
            Some(Ok(_)) => {}
            Some(Err(objection)) => unready.push((replica, Some(objection.clone()))),
            None => unready.push((replica, None)),
        }
    }
    if unready.is_empty() { Ok(()) } else { Err(Error::NotReady(unready)) }
}

async fn order(client: &Client, action: ClusterAction, ready: SignatureList, time: Duration) -> Result<(), ClusterError> {
    let current = client.chain().head().clone();
    let accepted = client.request(vec![ClusterOperation::Apply { action: action.clone(), ready }.encode()]).await?;
    if let Some(result) = accepted.results.first() {
        if **result == *ClusterOperation::DONE {
            return Ok(());
        }
        if let Some(refusal) = ClusterOperation::decode_refusal(result) {
            return Err(Error::OtherPolicy(refusal).into());
        }
    }
    // Something else was ordered since the replicas signed. They now know the reason.
    let answers = client.readiness(&action, time).await;
    Err(shared_objection(&answers, &current).cloned().unwrap_or(ChangeError::Pending).into())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::diagnosis::doctor::fixture::healthy;
    use pbft_client::ClientError;

    #[test]
    fn r22_only_the_holder_of_the_new_keys_can_object_to_its_replacement() {
        let [signing, transport, liar] = [1, 2, 3].map(|seed| pbft_crypto::SecretKey::from_seed(&[seed; 32]));
        let keys = pbft_message::ReplicaEntry { signing_key: signing.public(), transport_key: transport.public() };
        let amendment = Amendment::ReplaceReplica { replica: ReplicaId(3), keys, address: None };
        let change = Configuration::of_genesis(healthy().genesis).propose(amendment);
        let action = ClusterAction::Change(Box::new(SignedChange { change, approvals: Vec::new() }));
        for (key, counts) in [(transport, true), (liar, false)] {
            let proof = key.sign(&ChangeError::objection_digest(action.digest()));
            let answers = Answers::from([(ReplicaId(3), Err(ChangeError::NextKeyUnusable { problem: String::new(), proof }))]);
            assert_eq!(objection_to_rotation(&answers, &action).is_some(), counts);
        }
    }

    #[test]
    fn r22_an_expulsion_does_not_wait_for_a_replica_that_the_organisation_keeps() {
        assert!(!may_leave_behind(&Amendment::Organisation(Box::default()), Epoch(0)));
        let removal = Amendment::RemoveReplica { replica: ReplicaId(3) };
        assert_eq!([0, 1].map(|epoch| may_leave_behind(&removal, Epoch(epoch))), [true, false]);
    }

    #[test]
    fn r22_a_replica_that_objects_does_not_count_towards_the_next_quorum() {
        let members = Configuration::of_genesis(healthy().genesis);
        let running = [0, 1, 2].map(ReplicaId);
        let mut answers = Answers::from(running.map(|replica| (replica, Ok(Signature::from_bytes([0; 64])))));
        check_quorum_stays(running.into(), &answers, &members, &members).unwrap();
        answers.insert(ReplicaId(2), Err(ChangeError::Pending));
        let error = check_quorum_stays(running.into(), &answers, &members, &members).unwrap_err();
        assert!(error.to_string().contains("First start or replace replicas 2 and 3"), "{error}");
    }

    #[test]
    fn r22_a_change_is_reported_as_refused_only_if_it_cannot_be_the_one_in_progress() {
        let judge = |error: ClusterError, is_made| judge_attempt(error, is_made).map_err(|error| error.to_string());
        let refusal = |error: &ChangeError| Err(format!("{error}. Nothing was changed"));
        assert_eq!(judge(ChangeError::Pending.into(), Some(true)), Ok(MadeBy::EarlierAttempt));
        assert_eq!(judge(ChangeError::Pending.into(), Some(false)), refusal(&ChangeError::Pending));
        let message = "a change is in progress, and it may be this one; it is safe to repeat this command";
        assert_eq!(judge(ChangeError::Pending.into(), None), Err(message.to_owned()));

        assert_eq!(judge(ClusterError::Unconfirmed(ClientError::NoAgreement), Some(true)), Ok(MadeBy::ThisAttempt));
        let invalid = ChangeError::Invalid("too few replicas".into());
        assert_eq!(judge(invalid.clone().into(), None), refusal(&invalid));
    }
}
