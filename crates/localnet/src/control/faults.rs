//! Injects faults into a devnet, and removes them again.

use super::testbed::{Member, QUERY_TIMEOUT, Testbed};
use crate::live_view::monitor::{ProcessState, never_votes};
use crate::live_view::server::ControlError;
use crate::testnet::cluster::start_replica;
use crate::{ClusterStatus, Link, Signal, wait_until};
use pbft_admin::diagnosis::doctor::observation::{is_voting, name_replicas};
use pbft_byzantine::{Lie, UnknownStrategy};
use pbft_message::ReplicaReport;
use pbft_os::command::failure::Failure;
use std::cell::Cell;
use std::time::Duration;

/// Time allowed for a replica to start, to confirm a strategy or to vote again.
pub(super) const WAIT_TIMEOUT: Duration = Duration::from_secs(30);

impl Testbed<'_, '_> {
    pub(super) fn kill(&self, member: Member) -> String {
        self.cluster.borrow_mut().kill(member.slot);
        self.slots.borrow_mut().paused.remove(&member.slot);
        self.collector.set_lie(member.key, None);
        format!("Replica {} is killed.", member.id)
    }

    pub(super) fn set_paused(&self, member: Member, is_paused: bool) -> Result<String, ControlError> {
        if self.cluster.borrow_mut().signal(member.slot, if is_paused { Signal::STOP } else { Signal::CONT }).is_none() {
            return Err(ControlError::Invalid(format!("replica {} is not running: restart it first", member.id)));
        }
        let paused = &mut self.slots.borrow_mut().paused;
        if is_paused {
            paused.insert(member.slot)
        } else {
            paused.remove(&member.slot)
        };
        Ok(format!("Replica {} is {}.", member.id, if is_paused { "paused" } else { "running again" }))
    }

    /// Restarts a replica. A running liar only stops lying: its journal lacks its false votes, so a restart may halt it (R16).
    pub(super) async fn restart(&self, member: Member) -> Result<String, ControlError> {
        if self.collector.lie(member.key).is_some() && self.process(member) != ProcessState::Killed {
            self.set_strategy(member, None).await?;
            return Ok(format!("Replica {} is honest again.", member.id));
        }
        self.set_busy(&format!("Restarting replica {}", member.id));
        self.kill(member);
        self.set_strategy(member, None).await?;
        self.wait_for(&[member], "answer", |_| true).await?;
        Ok(format!("Replica {} has restarted from its journal.", member.id))
    }

    pub(super) async fn lie(&self, member: Member, strategy: &str) -> Result<String, ControlError> {
        let lie: Lie = strategy.parse().map_err(|error: UnknownStrategy| ControlError::Invalid(error.to_string()))?;
        self.set_strategy(member, Some(lie)).await?;
        Ok(format!("Replica {} now lies, with the strategy {lie}.", member.id))
    }

    /// Makes a replica run with a strategy, or honestly. Starts or resumes it if necessary.
    pub(super) async fn set_strategy(&self, member: Member, lie: Option<Lie>) -> Result<(), ControlError> {
        self.revive(member, lie)?;
        let confirmed = wait_until(WAIT_TIMEOUT, async || self.collector.has_confirmed_lie(member.key).then_some(())).await;
        confirmed.ok_or_else(|| self.timed_out(member, "respond").into())
    }

    fn revive(&self, member: Member, lie: Option<Lie>) -> Result<(), ControlError> {
        self.collector.set_lie(member.key, lie);
        if self.process(member) == ProcessState::Killed {
            start_replica(&mut self.cluster.borrow_mut(), member.slot, lie.map(|lie| lie.to_string()))?;
        }
        self.set_paused(member, false).map(drop)
    }

    pub(super) fn set_cut(&self, a: Member, b: Member, is_cut: bool) -> Result<String, ControlError> {
        let cluster = self.cluster.borrow();
        let unlinked = "this network was made without emulated links: run pbft devnet --web in a new directory";
        let links = cluster.links.as_ref().ok_or_else(|| ControlError::Invalid(unlinked.to_owned()))?;
        if a.slot == b.slot {
            return Err(ControlError::Invalid("a link joins two different replicas".to_owned()));
        }
        let link = if is_cut { Link::CUT } else { self.link };
        links.set(a.slot, b.slot, link);
        links.set(b.slot, a.slot, link);
        let (cut, pair) = (&mut self.slots.borrow_mut().cut, (a.slot.min(b.slot), a.slot.max(b.slot)));
        if is_cut {
            cut.insert(pair)
        } else {
            cut.remove(&pair)
        };
        Ok(format!("The link between replicas {} and {} is {}.", a.id, b.id, if is_cut { "cut" } else { "healed" }))
    }

    /// Cuts the links to all other replicas. Clients still reach the replica.
    pub(super) fn isolate(&self, member: Member) -> Result<String, ControlError> {
        for other in self.members().into_iter().filter(|other| other.slot != member.slot) {
            self.set_cut(member, other, true)?;
        }
        Ok(format!("Replica {} is cut off from all other replicas.", member.id))
    }

    /// Removes all faults, and replaces the replicas that have stopped voting for good.
    pub(super) async fn reset(&self) -> Result<String, ControlError> {
        self.set_busy("Repairing the cluster");
        if let Some(requests) = &self.requests {
            requests.set_load(false);
        }
        self.cluster.borrow().links.iter().for_each(|links| links.set_all(self.link));
        self.slots.borrow_mut().cut.clear();
        let members = self.members();
        members.iter().try_for_each(|member| self.revive(*member, None))?;
        for member in &members {
            self.set_strategy(*member, None).await?;
        }
        let status = self.wait_for(&members, "vote", |report| is_voting(report) || never_votes(report)).await?;
        let halted = || members.iter().filter(|member| status.reports.get(&member.id).is_some_and(never_votes));
        for member in halted() {
            self.replace(*member).await?;
        }
        let replaced = name_replicas(halted().map(|member| member.id));
        let note = halted().next().map(|_| format!(" New keys replace {replaced}, which had stopped voting for good."));
        Ok(format!("All replicas are running, honest and connected.{}", note.unwrap_or_default()))
    }

    /// Waits until the current process of each member gives a report that meets `condition`. `verb` names it in the error.
    pub(super) async fn wait_for(
        &self,
        members: &[Member],
        verb: &str,
        condition: impl Fn(&ReplicaReport) -> bool,
    ) -> Result<ClusterStatus, Failure> {
        let late = Cell::new(None);
        let poll = async || {
            let status = ClusterStatus::query(&self.observer, QUERY_TIMEOUT).await;
            let pid = |member: &Member| self.cluster.borrow().pid(member.slot);
            let is_ready = |member: &Member| {
                status.reports.get(&member.id).is_some_and(|report| Some(report.pid) == pid(member) && condition(report))
            };
            late.set(members.iter().copied().find(|member| !is_ready(member)));
            late.get().is_none_or(|late| pid(&late).is_none()).then_some(status)
        };
        let status = wait_until(WAIT_TIMEOUT, poll).await;
        late.get().map_or_else(|| Ok(status.unwrap_or_default()), |late| Err(self.timed_out(late, verb)))
    }

    fn timed_out(&self, member: Member, verb: &str) -> Failure {
        let log = self.cluster.borrow().log_path(member.slot);
        Failure::io(format!("replica {} does not {verb}: see {}", member.id, log.display()))
    }
}
