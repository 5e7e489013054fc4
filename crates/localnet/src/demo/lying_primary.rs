//! Act 3: a primary equivocates, and the honest replicas collect evidence against it and replace it.
//!
//! A primary that restarts leaves its view first (R15), so restarting the current primary as a liar would not give a lying primary.
//! Instead, the next primary is restarted as a liar, with its own keys and journal. It follows the protocol until its turn comes.
//! Stopping the current primary would bring that turn sooner, but two of the four replicas would then be faulty.

use super::context::{Context, lowest_view};
use super::load::Load;
use super::progress::STALL_LIMIT;
use crate::ClusterStatus;
use pbft_admin::diagnosis::doctor::observation::name_replicas;
use pbft_byzantine::Strategy;
use pbft_message::{Authenticator, Evidence, EvidenceKind, ReplicaId, View};
use pbft_os::command::failure::Failure;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow::{Break, Continue};
use std::time::Instant;

/// The number of answers that counts as progress.
const ANSWERS: usize = 100;

pub async fn act(context: &mut Context, crashed: ReplicaId) -> Result<(), Failure> {
    context.narrator.heading("Act 3: the primary lies");
    let all: Vec<ReplicaId> = context.cluster.replicas().collect();
    let view = context.wait_for_view(&all, None).await?;
    // The others skip a primary that has failed recently.
    let next = context.primary(view.next());
    let liar = if next == crashed { context.primary(view.next().next()) } else { next };
    context.narrator.print(&format!("  replica {liar}, the next primary, is replaced by a liar with the same keys"));
    context.narrator.step("the liar follows the protocol until its turn as primary, and then sends conflicting proposals");
    context.restart_as_liar(liar, Strategy::Equivocate.name().to_owned()).await?;
    context.wait_for_view(&all, None).await?;

    let load = Load::steady(&context.writers);
    let started = Instant::now();
    let lie = wait_until_caught(context, liar).await?;
    let time = started.elapsed();
    let outcome = check_recovery(context, liar, lie).await?;
    load.stop().await?;
    context.check("equivocation_evidence", outcome, Some(time))
}

/// Waits until all honest replicas hold evidence against the liar. Returns the view in which it equivocated.
async fn wait_until_caught(context: &mut Context, liar: ReplicaId) -> Result<View, Failure> {
    let honest = context.honest();
    let caught = async |context: &Context, status: &ClusterStatus| {
        let has_evidence = |replica| status.reports.get(replica).is_some_and(|report| report.evidence > 0);
        let held = if honest.iter().all(has_evidence) { evidence(context, liar).await } else { BTreeMap::new() };
        match held.values().map(|evidence| evidence.accused().1).max() {
            Some(view) if held.len() == honest.len() => Break(view),
            _ => Continue(lowest_view(status, &honest)),
        }
    };
    context.wait_for(&honest, &format!("to hold evidence against replica {liar}"), caught).await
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
    let answers = context.observer.evidence(STALL_LIMIT).await.into_iter();
    let honest_answers = answers.filter(|(replica, _)| honest.contains(replica));
    honest_answers.filter_map(|(replica, held)| Some((replica, held.into_iter().find(&proves)?))).collect()
}

/// Checks that the honest replicas have left view `lie`, that requests are answered, and that no honest replica is accused.
async fn check_recovery(context: &mut Context, liar: ReplicaId, lie: View) -> Result<Result<String, String>, Failure> {
    context.narrator.step("the honest replicas leave the liar's view");
    let honest = context.honest();
    let view = context.wait_for_view(&honest, Some(lie)).await?;
    context.wait_for_answers(ANSWERS).await?;
    let accused = falsely_accused(context, &honest).await;
    if !accused.is_empty() {
        return Ok(Err(format!("there is evidence against the honest {}", name_replicas(accused))));
    }
    Ok(Ok(format!(
        "replica {liar} signed two proposals for one sequence number in view {lie}: all {} honest replicas hold both, verified \
         with the genesis alone; requests resumed in view {view} under replica {}",
        honest.len(),
        context.primary(view)
    )))
}

/// The honest replicas that any replica holds evidence against, valid or not. There must be none (R17).
async fn falsely_accused(context: &Context, honest: &[ReplicaId]) -> BTreeSet<ReplicaId> {
    let held = context.observer.evidence(STALL_LIMIT).await.into_iter().flat_map(|(_, held)| held);
    held.map(|evidence| evidence.accused().0).filter(|accused| honest.contains(accused)).collect()
}
