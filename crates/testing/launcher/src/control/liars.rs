//! Turns a running replica into a liar, in a view in which its strategy takes effect.

use super::faults::WAIT_TIMEOUT;
use super::testbed::{Member, QUERY_TIMEOUT, Testbed};
use pbft_byzantine::Lie;
use pbft_diagnosis::evidence::{self, Proof};
use pbft_live_view::monitor::ProcessState;
use pbft_live_view::server::ControlError;
use pbft_localnet::{ClusterStatus, wait_until};
use pbft_message::{EvidenceKind, ReplicaId, View};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// Time allowed for each step of fetching the evidence.
const EVIDENCE_TIMEOUT: Duration = Duration::from_secs(1);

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
        let chain = self.observer.chain();
        let leads = |view| chain.head().amended().primary(view) == id;
        if lie.strategy.leads() == Some(0) && !lie.intermittent {
            let view = self.end_views_until(leads).await?;
            self.set_strategy(member, Some(lie)).await?;
            return Ok(format!(" It is the primary of view {view}."));
        }
        // The other strategies act in the view change that makes the replica the primary, and may lose that view at once.
        let mut turn = self.end_views_until(|_| true).await?.next();
        while !leads(turn) {
            turn = turn.next();
        }
        self.set_strategy(member, Some(lie)).await?;
        self.end_views_until(|view| view >= turn).await?;
        Ok(format!(" It was made the primary of view {turn}."))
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

    /// Ends one view after another, until a quorum is active in one that is wanted. Returns that view.
    async fn end_views_until(&self, is_wanted: impl Fn(View) -> bool) -> Result<View, ControlError> {
        let step = async || {
            let view = self.active_view().await?;
            if is_wanted(view) {
                return Some(view);
            }
            self.collector.set_suspect(Some(view));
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
