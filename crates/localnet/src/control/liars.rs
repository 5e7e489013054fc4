//! Turns a running replica into a liar, in a view in which its strategy takes effect.

use super::faults::WAIT_TIMEOUT;
use super::testbed::{Member, QUERY_TIMEOUT, Testbed};
use crate::live_view::monitor::ProcessState;
use crate::live_view::server::ControlError;
use crate::{ClusterStatus, wait_until};
use pbft_admin::diagnosis::doctor::observation::is_voting;
use pbft_admin::diagnosis::evidence::{self, Proof};
use pbft_byzantine::Lie;
use pbft_message::{EvidenceKind, ReplicaId, SequenceNumber, View};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// Time allowed for each step of fetching the evidence.
const EVIDENCE_TIMEOUT: Duration = Duration::from_secs(1);
/// Time allowed for an idle primary to pad the log to a checkpoint.
const PADDING_TIMEOUT: Duration = Duration::from_secs(3);

impl Testbed<'_, '_> {
    /// The members that lie, by their current ids.
    pub fn liars(&self) -> BTreeMap<ReplicaId, Lie> {
        self.members().iter().filter_map(|member| Some((member.id, self.collector.lie(member.key)?))).collect()
    }

    /// The proven lies of the current members.
    pub async fn offences(&self) -> BTreeSet<(ReplicaId, EvidenceKind)> {
        let proofs = evidence::collect(&self.observer, EVIDENCE_TIMEOUT, |_, _| {}).await.unwrap_or_default();
        let chain = self.observer.chain();
        let offence = |proof: &Proof| Some((chain.head().replica_with(proof.accused_key()?)?, proof.evidence.kind()));
        proofs.iter().filter_map(offence).collect()
    }

    /// Makes a replica lie, or be honest again. Starts it if it is not running.
    pub(super) async fn stage(&self, member: Member, lie: Option<Lie>) -> Result<String, ControlError> {
        let id = member.id;
        let status = ClusterStatus::query(&self.observer, QUERY_TIMEOUT).await;
        if self.process(member) == ProcessState::Killed && status.reports.contains_key(&id) {
            return Err(ControlError::Invalid(format!("replica {id} was started outside the devnet: stop it, and try again")));
        }
        let Some(lie) = lie else {
            self.set_strategy(member, None).await?;
            return Ok(format!("Replica {id} is honest."));
        };
        let mut text = format!("Replica {id} now lies, with the strategy {lie}.");
        match lie.strategy.leads() {
            None => self.set_strategy(member, Some(lie)).await?,
            Some(_) => text.push_str(&self.lie_as_primary(member, lie).await?),
        }
        let liars = self.liars().len();
        if liars > self.max_faulty() {
            text.push_str(&format!(" {liars} replicas now lie: more than the cluster tolerates, so nothing is guaranteed."));
        }
        Ok(text)
    }

    /// Returns a sentence that names the liar's view.
    async fn lie_as_primary(&self, member: Member, lie: Lie) -> Result<String, ControlError> {
        let id = member.id;
        self.check_may_lead(id).await?;
        self.set_busy(&format!("Making replica {id} the primary"));
        // An earlier strategy could keep it from starting its view.
        self.set_strategy(member, None).await?;
        self.wait_for(&[member], "vote", is_voting).await?;
        // Padding is work. In the liar's view it would start the term, which could then end before the user's first request.
        let checkpoint = self.wait_for_padding().await;
        let current = self.enter_view(View(0)).await?;
        let chain = self.observer.chain();
        let members = chain.head().amended();
        let turn = distant_turn(id, members.replica_count(), current);
        if lie.strategy.leads() != Some(0) || lie.intermittent {
            // These strategies act in the view change that makes the replica the primary, and may lose that view at once.
            self.set_strategy(member, Some(lie)).await?;
            self.enter_view(turn).await?;
            return Ok(format!(" It was made the primary of view {turn}."));
        }
        let has_whole_term = members.primary(current) == id && checkpoint == Some(SequenceNumber(0));
        let view = if has_whole_term { current } else { self.enter_view(turn).await? };
        if members.primary(view) != id {
            return Err(ControlError::Failed(format!("replica {id} does not stay the primary: see pbft doctor")));
        }
        self.set_strategy(member, Some(lie)).await?;
        Ok(format!(" It is the primary of view {view}."))
    }

    /// Returns the stable checkpoint at which the replicas rest, or `None` if they stay busy.
    async fn wait_for_padding(&self) -> Option<SequenceNumber> {
        let poll = async || {
            let status = ClusterStatus::query(&self.observer, QUERY_TIMEOUT).await;
            let replicas: Vec<ReplicaId> = status.reports.keys().copied().collect();
            status.common_checkpoint(&replicas).map(|(sequence, _)| sequence)
        };
        wait_until(PADDING_TIMEOUT, poll).await
    }

    /// Backups refuse a primary that is proven faulty, unless more than f members are (R10).
    async fn check_may_lead(&self, id: ReplicaId) -> Result<(), ControlError> {
        let proven: BTreeSet<ReplicaId> = self.offences().await.into_iter().map(|(replica, _)| replica).collect();
        if proven.contains(&id) && proven.len() <= self.max_faulty() {
            return Err(ControlError::Invalid(format!(
                "replica {id} is proven to have lied, so the others never accept it as the primary again: choose another replica"
            )));
        }
        Ok(())
    }

    /// Makes the replicas wish for `wanted`, until a quorum is active in that view or a higher one. Returns the view of that quorum.
    async fn enter_view(&self, wanted: View) -> Result<View, ControlError> {
        let step = async || {
            let view = self.active_view().await?;
            if view >= wanted {
                return Some(view);
            }
            // A suspicion of a view is a wish for the next.
            self.collector.set_suspect(Some(View(wanted.0.saturating_sub(1))));
            None
        };
        let reached = wait_until(WAIT_TIMEOUT, step).await;
        self.collector.set_suspect(None);
        let problem = "the replicas do not enter the view that the strategy needs: see pbft doctor";
        reached.ok_or_else(|| ControlError::Failed(problem.to_owned()))
    }

    /// The view in which a quorum is active.
    async fn active_view(&self) -> Option<View> {
        let status = ClusterStatus::query(&self.observer, QUERY_TIMEOUT).await;
        let quorum = self.observer.chain().head().amended().quorum();
        let views = || status.reports.values().filter(|report| report.active).map(|report| report.view);
        views().find(|view| views().filter(|other| other == view).count() >= quorum)
    }

    fn max_faulty(&self) -> usize {
        self.observer.chain().head().amended().max_faulty()
    }
}

/// The first view that `replica` leads after a whole round from `current`. The replicas would pass over a nearer one if they skip
/// that replica, for example because it has failed as the primary a moment ago (R10).
fn distant_turn(replica: ReplicaId, replica_count: usize, current: View) -> View {
    let round = replica_count as u64;
    let earliest = current.0.saturating_add(round).saturating_add(1);
    let offset = u64::from(replica.0);
    let start_of_round = earliest.saturating_sub(offset).next_multiple_of(round);
    View(start_of_round.saturating_add(offset))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_liars_turn_is_its_first_after_a_whole_round() {
        let turns = |current| [0, 1, 2, 3].map(|replica| distant_turn(ReplicaId(replica), 4, View(current)).0);
        assert_eq!(turns(0), [8, 5, 6, 7]);
        assert_eq!(turns(6), [12, 13, 14, 11]);
    }
}
