//! The driver's entry points, which route messages, timeouts and the executor's reports to the concern that handles them.

use super::alarm::Alarm;
use super::config::Config;
use super::effects::{Action, Deferred, Effects, JournalPosition};
use super::evidence::cache::statement_of;
use super::rejection::Rejection;
use super::replica::Replica;
use super::rules::voter::Voter;
use super::timers::Timer;
use crate::Now;
use crate::execution::RequestWindow;
use pbft_crypto::Digest;
use pbft_message::{
    ClientId, Message, Notice, ReplicaId, Request, RequestRefusal, SequenceNumber, Signed, Signer, Verified, VerifiedMessage,
};
use std::collections::BTreeMap;
use std::time::Duration;

impl Replica {
    /// Creates a replica at genesis, without a journal to recover from. It votes immediately.
    pub fn new(config: Config, signer: Signer, now: Now) -> Self {
        let voter = Voter::new(signer, config.authenticator.chain());
        let mut replica = Self::empty(config, voter, now);
        replica.start();
        replica
    }

    /// Starts the status timer and the pacemaker. The primary of an entered view opens it, unless it has done so before.
    pub(super) fn start(&mut self) {
        self.timers.set(Timer::Status, self.context.now.monotonic);
        self.restart_pacemaker();
        if self.context.is_active_primary() && self.context.is_voting() && !self.context.voter.has_opened_view() {
            self.as_primary().open_view();
        }
    }

    /// Handles a request that came directly from its client.
    pub fn handle_request(&mut self, now: Now, request: Verified<Signed<Request>>) -> Result<(), RequestRefusal> {
        self.context.now = now;
        self.relayer().on_request(request)
    }

    /// Handles a verified message that arrived on the connection of replica `from`.
    pub fn handle_message(&mut self, now: Now, from: ReplicaId, message: VerifiedMessage) -> Result<(), Rejection> {
        self.context.now = now;
        if !self.peers.contains_key(&from) {
            return Err(Rejection::Unsolicited);
        }
        if self.retirement().is_some() {
            return self.on_message_in_retirement(from, &message);
        }
        self.verify_affected_by(from, &message);
        self.peers.record_votes(from, &message);
        let statement = statement_of(&message);
        if let Some(statement) = &statement {
            self.accuser().compare(std::slice::from_ref(statement));
        }
        let result = self.route_message(from, message);
        if let (Err(rejection), Some(statement)) = (result, statement)
            && rejection.bypasses_log()
        {
            self.equivocation_cache.insert(statement);
        }
        result
    }

    fn route_message(&mut self, from: ReplicaId, message: VerifiedMessage) -> Result<(), Rejection> {
        if self.context.is_recovering() && !Self::accepts_while_recovering(&message) {
            return Err(Rejection::Recovering);
        }
        if self.context.has_diverged() && !self.context.accepts_while_diverged(&message) {
            return Err(Rejection::Diverged);
        }
        match message {
            VerifiedMessage::PrePrepare { header, body } => self.on_pre_prepare(header, body),
            VerifiedMessage::Prepare { prepare, pre_prepare } => self.on_prepare(prepare, pre_prepare),
            VerifiedMessage::Commit(commit) => self.on_commit(commit),
            VerifiedMessage::Checkpoint(checkpoint) => self.on_checkpoint(checkpoint),
            VerifiedMessage::ViewChange(change) => self.on_view_change(change),
            VerifiedMessage::NewView(new_view) => self.on_new_view(&new_view),
            VerifiedMessage::Pace(pace) => self.on_pace(from, pace),
            VerifiedMessage::Suspect { view } => self.on_suspect(from, view),
            VerifiedMessage::Heartbeat { view, .. } => self.on_heartbeat(from, view),
            VerifiedMessage::Status(status) => {
                self.judge_status(from, &status);
                self.responder().on_status(from, status)?;
                self.lag_detector().fetch_state_if_batch_is_gone();
                Ok(())
            }
            VerifiedMessage::Request(request) => self.relayer().on_relayed_request(request),
            VerifiedMessage::FetchBody { digest } => self.responder().on_fetch_body(from, digest),
            VerifiedMessage::Body(body) => self.on_body(body),
            VerifiedMessage::Committed { certificate, body } => self.on_committed(certificate, body),
            VerifiedMessage::Stable(certificate) => self.on_stable(certificate),
            VerifiedMessage::Evidence(evidence) => self.accuser().on_evidence(evidence),
            VerifiedMessage::Witness(response) => self.on_recovery_response(from, &response),
            VerifiedMessage::Notice(notice) => self.on_notice(from, notice),
            VerifiedMessage::HandOffs(chain) => self.on_hand_offs(from, chain),
            VerifiedMessage::FetchState(_) | VerifiedMessage::State(_) => Err(Rejection::NotForAgreement),
        }
    }

    /// Reports that all records up to `position` are durable (R15).
    pub fn handle_durable(&mut self, now: Now, position: JournalPosition) {
        self.context.now = now;
        self.context.local_delays.record_durable(now.monotonic, position, &self.context.config.timing);
        while let Some(deferred) = self.output.next_durable(position) {
            match deferred {
                Deferred::Prepare(view, sequence) => {
                    self.rules().prepare_durable(view, sequence);
                    self.count_prepares(sequence);
                }
                Deferred::Commit(view, sequence) => {
                    if let Some(own) = self.rules().commit_durable(view, sequence) {
                        self.count_commits(&own);
                    }
                }
                Deferred::Checkpoint(sequence) => self.own_checkpoint_durable(sequence),
                Deferred::ViewChange(view) => self.own_view_change_durable(view),
                Deferred::NewView(view) => self.own_new_view_durable(view),
                Deferred::Opened(view) => self.rules().opening_durable(view),
            }
        }
    }

    /// Reports that the executor has executed `sequence`. At a checkpoint, `checkpoint` is the digest of its state.
    pub fn handle_executed(&mut self, now: Now, sequence: SequenceNumber, checkpoint: Option<Digest>) {
        self.context.now = now;
        self.as_primary().measure_execution(sequence, checkpoint.is_some());
        self.ordering.executed = self.ordering.executed.max(sequence);
        if let Some(digest) = checkpoint {
            self.rules().record_state(sequence, digest);
            self.rules().send_checkpoint(sequence);
        }
        self.dispatch();
    }

    /// Reports that the executor has installed a fetched state, in which the requests in `windows` are executed (R14).
    pub fn handle_installed(&mut self, now: Now, sequence: SequenceNumber, windows: BTreeMap<ClientId, RequestWindow>) {
        self.context.now = now;
        self.ordering.installed(sequence);
        self.catch_up.stalled_periods = 0;
        self.body_memory().prune_skipped(sequence);
        self.repair_installed(sequence);
        self.requests.restore(windows, now.monotonic);
        self.dispatcher().mark_ordered_above(sequence);
        self.dispatcher().advance_frontier();
        self.dispatch();
    }

    /// Reports the authorised clients after `sequence`, where an operator may have changed them (R8).
    pub fn handle_clients(&mut self, now: Now, sequence: SequenceNumber, windows: BTreeMap<ClientId, RequestWindow>) {
        self.context.now = now;
        self.requests.restore(windows, now.monotonic);
        self.dispatcher().mark_ordered_above(sequence);
    }

    /// Reports that the state transfer failed. The replica starts another when one is due.
    pub fn handle_transfer_failed(&mut self, now: Now) {
        self.context.now = now;
        self.ordering.transferring = None;
        // The batches after the last dispatched one are needed again.
        self.ordering.frontier = self.ordering.dispatched();
        self.dispatcher().advance_frontier();
        self.dispatch();
    }

    /// Reports that the executor's state at a stable checkpoint differs from the certified one, even if h has moved on (R9).
    pub fn handle_diverged(&mut self, now: Now, sequence: SequenceNumber) {
        self.context.now = now;
        self.halt(Alarm::Diverged(sequence));
    }

    /// Reports that no peer serves the state being fetched any more. The replica switches to a newer one if it knows of one.
    pub fn handle_transfer_stalled(&mut self, now: Now) {
        self.context.now = now;
        if self.ordering.transferring.is_some() {
            self.dispatcher().fetch_newest_state();
        }
    }

    /// Reports a new connection to `peer`. Sends it a status, and all evidence, which it may have missed (R17).
    pub fn handle_peer_up(&mut self, now: Now, peer: ReplicaId) {
        self.context.now = now;
        if let Some(peer) = self.peers.get_mut(&peer) {
            // Messages in flight were lost with the old connection.
            (peer.proposals_until, peer.served) = Default::default();
            peer.downloads.lose_all(now.monotonic);
        }
        let mut status = self.status();
        // Ask even after a quorum has answered: this peer may hold votes that the others lack (R16).
        let unanswered = self.context.voting.recovery.as_ref().filter(|recovery| !recovery.answered.contains(&peer));
        status.asks = unanswered.map(|recovery| recovery.asked);
        self.output.at_once(Action::Send(peer, Message::Status(status)));
        for evidence in &self.evidence {
            self.output.after(Action::Send(peer, Message::Evidence((**evidence).clone())));
        }
    }

    /// Returns the effects that have accumulated since the last call.
    pub fn poll_effects(&mut self) -> Effects {
        self.switch_if_due();
        if self.retirement().is_some() {
            return self.output.take(None, false);
        }
        self.fill_window();
        self.keep_pace();
        self.as_primary().propose();
        self.relayer().relay_new_lowest();
        self.timers.set_at_most(Timer::Status, self.context.now.monotonic.saturating_add(self.status_period()));
        let (base, adopt) = self.compactor().poll_compaction();
        self.output.take(base, adopt)
    }

    /// The next deadline for calling [`handle_timeout`](Self::handle_timeout), on the monotonic clock.
    pub fn poll_timeout(&self) -> Option<Duration> {
        if self.retirement().is_some() {
            return None;
        }
        let deadlines = [self.timers.next(), self.switch_deadline(), self.fast_path.next_deadline(), self.proposer.next_batch_at];
        deadlines.into_iter().flatten().min()
    }

    /// Handles all expired timers.
    pub fn handle_timeout(&mut self, now: Now) {
        self.context.now = now;
        if self.retirement().is_some() {
            return;
        }
        self.keep_pace();
        self.send_delayed_commits();
        self.proposer.next_batch_at.take_if(|due| *due <= now.monotonic);
        let mut expired = Vec::new();
        while let Some(timer) = self.timers.pop_expired(now.monotonic) {
            expired.push(timer);
        }
        for timer in expired {
            self.on_timer(timer);
        }
    }

    fn on_timer(&mut self, timer: Timer) {
        match timer {
            Timer::Heartbeat => self.send_heartbeat(),
            // `keep_pace` has acted on this deadline.
            Timer::Pace => {}
            Timer::Resend => self.on_resend_timeout(),
            Timer::Status => self.on_status_timeout(),
            Timer::Fetch => self.downloader().on_fetch_timeout(),
            Timer::Parked => self.retry_parked(),
            Timer::IdleCheckpoint => self.as_primary().fill_to_checkpoint(),
        }
    }

    fn on_notice(&mut self, from: ReplicaId, notice: Notice) -> Result<(), Rejection> {
        match notice {
            Notice::Offer(item, body) => self.downloader().on_offer(from, item, body),
            Notice::Pull(item) => self.responder().on_pull(from, item),
            Notice::Proposing(view, sequence, body) => self.downloader().on_proposing(from, view, sequence, body),
            Notice::Sending(body) => self.downloader().on_sending(from, body),
            Notice::Cancel(_) => Err(Rejection::NotForAgreement),
        }
    }

    /// Reports that a client waits for a stable checkpoint. The primary then pads the log once it has been idle for
    /// `timing.idle_checkpoint`, at most a second, however long the recent pauses between requests were (R9).
    pub fn handle_checkpoint_request(&mut self, now: Now) {
        self.context.now = now;
        self.as_primary().hasten_padding();
    }

    /// Reports that a snapshot at this stable checkpoint is about to be written. The next poll collects the journal's
    /// compaction point, while all later batches are still in memory.
    pub fn handle_snapshot_started(&mut self, now: Now, sequence: SequenceNumber) {
        self.context.now = now;
        self.compaction.started_snapshot = Some(sequence);
    }

    /// Reports that the snapshot started last is durable, so older journal records can be deleted (R9).
    pub fn handle_snapshot(&mut self, now: Now, sequence: SequenceNumber) {
        self.context.now = now;
        self.compaction.durable_snapshot = Some(sequence);
        self.repair_durable(sequence);
    }

    /// Reports that the driver is this late for the deadline from [`poll_timeout`](Self::poll_timeout), because its thread did not
    /// run or was busy. The replica then does not count that time as its peers' silence, and may raise its timeout (R10).
    pub fn handle_stall(&mut self, now: Now, stall: Duration) {
        self.context.now = now;
        // A replica's start is slow for other reasons.
        if self.context.is_voting() {
            self.context.local_delays.stall.record(stall, &self.context.config.timing);
        }
        self.pacemaker.skip(stall, now.monotonic);
    }

    /// Reports the round-trip time to `peer`. Without it, only view changes adapt the timeout to slow links (R10).
    pub fn handle_round_trip(&mut self, peer: ReplicaId, round_trip: Duration) {
        if let Some(peer) = self.peers.get_mut(&peer) {
            peer.round_trip = round_trip;
        }
        self.context.local_delays.round_trip = self.peers.quorum_round_trip(self.context.members());
    }
}
