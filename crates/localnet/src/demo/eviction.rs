//! Act 5: the operator replaces the liar, so the cluster again survives the loss of another replica.

use super::context::{Context, slowest};
use super::load::Load;
use super::progress::STALL_LIMIT;
use crate::testnet::cluster::start_replica;
use crate::{ClusterStatus, Keys, write_replica_home};
use pbft_admin::diagnosis::doctor::observation::is_voting;
use pbft_admin::options::submit_change;
use pbft_client::command::client_home::{connect, load_client_home};
use pbft_message::{Amendment, ReplicaId, SignedChange};
use pbft_node::Home;
use pbft_os::command::failure::Failure;
use std::ops::ControlFlow::{Break, Continue};
use std::time::Instant;

/// The number of answers that counts as progress.
const ANSWERS: usize = 100;

pub async fn act(context: &mut Context) -> Result<(), Failure> {
    context.narrator.heading("Act 5: the liar is evicted");
    let Some(liar) = context.liar else { return Ok(()) };
    let load = Load::steady(&context.writers);
    let started = Instant::now();
    replace(context, liar).await?;
    let detail =
        format!("the operator replaced replica {liar} with new keys while requests went on; the newcomer has caught up and votes");
    context.pass("liar_replaced", detail, Some(started.elapsed()));

    let all: Vec<ReplicaId> = context.cluster.replicas().collect();
    let victim = all.iter().copied().rfind(|replica| *replica != liar).unwrap_or_default();
    context.narrator.print(&format!("  replica {victim} is killed, so every quorum now needs the newcomer"));
    context.kill(victim).await?;
    context.wait_for_answers(ANSWERS).await?;
    load.stop().await?;
    let detail = format!("{ANSWERS} more requests were answered without the liar and without replica {victim}");
    context.pass("survives_after_eviction", detail, None);
    start_replica(&mut context.cluster, victim, None)?;
    context.wait_until_ready(&all).await
}

/// Does what `pbft member replace` does, starts the new home in the liar's place, and waits until it votes.
async fn replace(context: &mut Context, liar: ReplicaId) -> Result<(), Failure> {
    let (old, keys) = (context.cluster.home(liar), Keys::generate().map_err(Failure::io)?);
    let (new, config) = (old.with_extension("new"), Home::read_config(&old).map_err(Failure::configuration)?);
    write_replica_home(&new, &keys, &config, &context.cluster.genesis).map_err(Failure::io)?;

    let home = load_client_home(&old.with_file_name("operator"))?;
    let operator = connect(&home, STALL_LIMIT)?;
    operator.wait_for_quorum(STALL_LIMIT).await.map_err(Failure::io)?;
    let change =
        operator.chain().head().propose(Amendment::ReplaceReplica { replica: liar, keys: keys.replica_entry(), address: None });
    let signed = SignedChange::new(change, [&home.config.signing_key]);
    submit_change(&operator, signed, false, STALL_LIMIT, |step| context.narrator.step(step)).await?;

    context.narrator.step("the newcomer fetches the hand-off and the state");
    context.cluster.stop(liar).await;
    context.cluster.homes.iter_mut().filter(|home| **home == old).for_each(|home| home.clone_from(&new));
    start_replica(&mut context.cluster, liar, None)?;
    context.liar = None;
    let start = operator.chain().start();
    let votes = async |_: &Context, status: &ClusterStatus| match status.reports.get(&liar) {
        Some(report) if is_voting(report) && report.executed >= start => Break(()),
        _ => Continue(slowest(status, &[liar]).min(start.0)),
    };
    context.wait_for(&[liar], "to vote with its new keys", votes).await
}
