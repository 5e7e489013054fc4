//! Act 3: a primary equivocates, and the honest replicas collect evidence against it and replace it.
//!
//! A primary that restarts leaves its view first (R15), so restarting the current primary as a liar would not give a lying primary.
//! Instead, the next primary is restarted as a liar, with its own keys and journal; it follows the protocol while it is a backup.
//! Then the current primary is restarted, which changes the view. Two replicas are faulty only for the duration of that restart.

use super::context::{Context, WAIT_TIMEOUT};
use super::load::Load;
use pbft_byzantine::{Lie, Strategy};
use pbft_command::failure::Failure;
use pbft_localnet::{QUERY_TIMEOUT, wait_until};
use pbft_message::{Authenticator, Evidence, EvidenceKind, ReplicaId, View};
use pbft_testnet::cluster::start_replica;
use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

/// The number of answers that counts as progress.
const ANSWERS: usize = 100;
/// Time to wait for evidence before forcing another view change.
const EVIDENCE_TIMEOUT: Duration = Duration::from_secs(4);
const MAX_ATTEMPTS: usize = 5;

pub async fn act(context: &mut Context, crashed: ReplicaId) -> Result<(), Failure> {
    context.narrator.heading("Act 3: the primary lies");
    let all: Vec<ReplicaId> = context.cluster.replicas().collect();
    let view = context.wait_for_view(&all, None).await?;
    // The others skip a primary that has failed recently.
    let next = context.primary(view.next());
    let liar = if next == crashed { context.primary(view.next().next()) } else { next };
    context.narrator.print(&format!("  replica {liar}, the next primary, is replaced by a liar with the same keys"));
    context.narrator.step("the liar follows the protocol until it is primary");
    restart(context, liar, Some(Strategy::Equivocate.into())).await?;
    context.liar = Some(liar);
    context.wait_for_view(&all, None).await?;

    let load = Load::steady(&context.writers);
    let started = Instant::now();
    let mut caught = None;
    for _ in 0..MAX_ATTEMPTS {
        caught = try_to_catch(context, liar).await?;
        if caught.is_some() {
            break;
        }
    }
    let time = started.elapsed();
    let outcome = match caught {
        Some(view) => check_recovery(context, liar, view).await,
        None => Err(format!("no evidence against replica {liar} was found in {MAX_ATTEMPTS} attempts to make it primary")),
    };
    load.stop().await?;
    context.check("equivocation_evidence", outcome, Some(time));
    Ok(())
}

/// Restarts a replica on the same home, and waits until all replicas are connected again.
async fn restart(context: &mut Context, replica: ReplicaId, lie: Option<Lie>) -> Result<(), Failure> {
    context.cluster.stop(replica).await;
    start_replica(&mut context.cluster, replica, lie.map(|lie| lie.to_string()))?;
    context.cluster.wait_until_connected(&context.observer, WAIT_TIMEOUT).await.map_err(Failure::io)
}

/// Forces a view change unless the liar is already primary, and waits until all honest replicas hold evidence against it. Returns
/// the view in which it equivocated.
async fn try_to_catch(context: &mut Context, liar: ReplicaId) -> Result<Option<View>, Failure> {
    let honest = context.honest();
    let view = context.wait_for_view(&honest, None).await?;
    let primary = context.primary(view);
    if primary != liar {
        context.narrator.print(&format!("  replica {primary}, the primary of view {view}, is restarted to force a view change"));
        restart(context, primary, None).await?;
    }
    context.narrator.step("the liar sends conflicting proposals to the backups");
    let held = wait_until(EVIDENCE_TIMEOUT, async || {
        let evidence = evidence(context, liar).await;
        honest.iter().all(|replica| evidence.contains_key(replica)).then_some(evidence)
    });
    let held = held.await;
    Ok(held.and_then(|held| held.into_values().map(|evidence| evidence.accused().1).max()))
}

/// Fetches each honest replica's proof that the liar signed two conflicting pre-prepares, and verifies it against the genesis.
async fn evidence(context: &Context, liar: ReplicaId) -> BTreeMap<ReplicaId, Evidence> {
    let authenticator = Authenticator::new(context.cluster.genesis.clone());
    let honest = context.honest();
    let proves = |evidence: &Evidence| {
        evidence.kind() == EvidenceKind::TwoPrePrepares
            && evidence.accused().0 == liar
            && authenticator.verify_evidence(evidence.clone()).is_ok()
    };
    let answers = context.observer.evidence(QUERY_TIMEOUT).await.into_iter();
    let honest_answers = answers.filter(|(replica, _)| honest.contains(replica));
    honest_answers.filter_map(|(replica, held)| Some((replica, held.into_iter().find(&proves)?))).collect()
}

/// Checks that the honest replicas have left view `lie`, that requests are answered, and that no honest replica is accused.
async fn check_recovery(context: &Context, liar: ReplicaId, lie: View) -> Result<String, String> {
    context.narrator.step("the honest replicas leave the liar's view");
    let honest = context.honest();
    let view = context.wait_for_view(&honest, Some(lie)).await.map_err(|failure| failure.message)?;
    if !context.wait_for_answers(ANSWERS).await {
        return Err(format!("replica {liar} was caught in view {lie}, but requests did not resume in view {view}"));
    }
    let accused = falsely_accused(context, &honest).await;
    if !accused.is_empty() {
        return Err(format!("there is evidence against honest replicas: {accused:?}"));
    }
    Ok(format!(
        "replica {liar} signed two proposals for one sequence number in view {lie}: all {} honest replicas hold both, verified \
         with the genesis alone; requests resumed in view {view} under replica {}",
        honest.len(),
        context.primary(view)
    ))
}

/// The honest replicas that any replica holds evidence against, valid or not. There must be none (R17).
async fn falsely_accused(context: &Context, honest: &[ReplicaId]) -> BTreeSet<ReplicaId> {
    let held = context.observer.evidence(QUERY_TIMEOUT).await.into_iter().flat_map(|(_, held)| held);
    held.map(|evidence| evidence.accused().0).filter(|accused| honest.contains(accused)).collect()
}
