//! Decides when a replica leaves its view, and for which one (R10, R18).
//!
//! A backup cannot tell a primary that pads its batches from a busy one, so primaries take turns. A replica *wishes* for the next
//! view when the *term* is over, or when it has waited for its *patience*, which is two timeouts. It keeps voting, and leaves only
//! once a quorum has that wish, so that no correct replica is left alone.

use super::outcomes::{Outcome, Outcomes, Sizes, Step};
use crate::agreement::context::Context;
use crate::agreement::reason::Reason;
use crate::agreement::timers::{fraction, multiple};
use pbft_message::{Pace, ReplicaId, SequenceNumber, View};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

/// The longest term of a small cluster, in patiences.
const LONGEST_TERM: u32 = 6;
/// A term that is over waits for a stable checkpoint, for at most its length divided by this. Little is then proposed again.
const GRACE_DIVISOR: u32 = 8;
/// A view without a term may strain its backups, or lack a peer that has left it, for this many patiences.
const OLD_AGE: u32 = 360;
/// A wait is a strain once it reaches the patience divided by this.
const STRAIN_DIVISOR: u32 = 8;
/// This many patiences without strain undo one doubling. They are longer than a term, so that a view change must be quick too.
const CALM_PERIOD: u32 = 8;
/// The time for which a strike counts, in timeouts.
const STRIKE_LIFE: u32 = 512;

/// The work that a replica has at one moment.
#[derive(Clone, Copy)]
pub(crate) struct Work {
    /// The start of the longest wait for a client's turn, among the clients whose lowest request is small.
    pub small_since: Option<Duration>,
    /// The same among all clients.
    pub any_since: Option<Duration>,
    /// The start of the wait of the client that is next in line for a proposal.
    pub unproposed_since: Option<Duration>,
    pub has_requests: bool,
    /// The highest proposal, or the end of the epoch, if it has yet to commit.
    pub unfinished: Option<SequenceNumber>,
    pub frontier: SequenceNumber,
    pub low_watermark: SequenceNumber,
}

/// The pacemaker's decision at one moment.
pub(crate) struct Decision {
    /// The view to leave for now, and the reason.
    pub departure: Option<(View, Reason)>,
    /// Whether the wish has risen, or has a reason again. The peers may have missed or forgotten it since it last had one.
    pub is_wish_new: bool,
    /// The time at which the decision changes, unless something happens before.
    pub deadline: Option<Duration>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Pacemaker {
    pub declines: bool,
    /// The replicas that are proven faulty, unless they are more than f.
    pub convicted: BTreeSet<ReplicaId>,
    /// The highest view that this replica has wished for.
    wish: View,
    /// The reason for which it would wish now.
    reason: Option<Reason>,
    avoided: Vec<ReplicaId>,
    peers: BTreeMap<ReplicaId, PeerPace>,
    turn: Turn,
    /// The current term before its limits are applied, or `None` for the longest.
    term: Option<Duration>,
    outcomes: Outcomes,
    was_slow: bool,
    calm_since: Duration,
    /// The primaries of slow views, oldest first, each with the time at which its strike expires.
    strikes: VecDeque<(ReplicaId, Duration)>,
}

/// The latest that a peer has said.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct PeerPace {
    wish: View,
    /// The view of its latest VIEW-CHANGE.
    left_for: View,
    avoided: Vec<ReplicaId>,
    declines: bool,
    suspects_until: Duration,
    heard_at: Duration,
    abstains: bool,
    is_behind: bool,
}

/// The record of one view.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Turn {
    view: View,
    began: Duration,
    /// False if this replica joined the view late, and so does not know its length.
    is_whole: bool,
    entered_at: Option<Duration>,
    /// The time of the primary's last heartbeat or proposal.
    heard_at: Duration,
    /// The reason that the primary itself has given for ending the view at once.
    forfeit: Option<Reason>,
    work_began: Option<Duration>,
    /// The start of the longest wait that the patience limits, and of the longest of any kind.
    urgent_since: Option<Duration>,
    waiting_since: Option<Duration>,
    /// In this replica's own view, the start of the longest wait for a proposal or its commit.
    own_work_since: Option<Duration>,
    is_slow: bool,
    is_strained: bool,
    frontier: SequenceNumber,
    /// The unfinished sequence number that is being timed, and since when. Commits below it do not end that wait.
    awaited: Option<(SequenceNumber, Duration)>,
    /// The low watermark when the term was last seen running.
    low_in_term: SequenceNumber,
}

impl Pacemaker {
    /// Starts the clocks, after a time in which this replica did not vote.
    pub fn restart(&mut self, context: &Context, frontier: SequenceNumber) {
        let now = context.now.monotonic;
        for peer in context.members().replica_ids().filter(|peer| *peer != context.id()) {
            self.peers.entry(peer).or_default().heard_at = now;
        }
        self.calm_since = now;
        self.turn = Turn { view: context.view(), began: now, frontier, ..Turn::default() };
    }

    /// Leaves out a time in which this replica did not listen.
    pub fn skip(&mut self, stall: Duration, now: Duration) {
        let peers = self.peers.values_mut().map(|peer| &mut peer.heard_at);
        for heard_at in peers.chain([&mut self.turn.heard_at]) {
            *heard_at = heard_at.saturating_add(stall).min(now);
        }
    }

    pub fn on_pace(&mut self, context: &Context, from: ReplicaId, pace: Pace) {
        if from == context.primary() {
            self.on_heartbeat(context);
        }
        let now = context.now.monotonic;
        let suspicion_life = context.config.timing.resend.saturating_mul(4);
        let peer = self.peers.entry(from).or_default();
        peer.wish = peer.wish.max(pace.wish.unwrap_or_default());
        peer.avoided = pace.avoided;
        peer.declines = pace.declines;
        peer.suspects_until = if pace.suspects { now.saturating_add(suspicion_life) } else { Duration::ZERO };
        peer.heard_at = now;
    }

    pub const fn on_heartbeat(&mut self, context: &Context) {
        self.turn.heard_at = context.now.monotonic;
    }

    pub fn on_status(&mut self, context: &Context, from: ReplicaId, votes: bool, is_behind: bool) {
        let peer = self.peers.entry(from).or_default();
        peer.abstains = !votes;
        peer.is_behind = is_behind;
        if votes {
            peer.heard_at = context.now.monotonic;
        }
    }

    /// A VIEW-CHANGE counts as a wish. A primary that sends one without having wished has resigned.
    pub fn on_view_change(&mut self, context: &Context, from: ReplicaId, view: View) {
        let peer = self.peers.entry(from).or_default();
        if from == context.primary() && view > context.view() && peer.wish <= context.view() {
            let reason = if peer.declines { Reason::Declined } else { Reason::PrimaryLeft };
            self.turn.forfeit.get_or_insert(reason);
        }
        peer.wish = peer.wish.max(view);
        peer.left_for = view;
    }

    /// Ends the view of a primary that has lied in it.
    pub fn on_lie(&mut self, context: &mut Context) {
        self.follow_view(context);
        self.turn.forfeit = Some(Reason::Evidence);
    }

    /// Brings the record up to date, raises this replica's wish, and decides whether to leave. Only a voting replica calls this.
    pub fn decide(&mut self, context: &mut Context, work: Work) -> Decision {
        self.follow_view(context);
        self.record_waits(context, work);
        let now = context.now.monotonic;
        if now >= self.calm_since.saturating_add(multiple(context.patience(), CALM_PERIOD)) {
            self.halve(context);
        }

        let limits = self.limits(context, work);
        let reached = limits.iter().flatten().find(|(at, _)| *at <= now);
        let own_reason = reached.map(|(_, reason)| *reason);
        let deadline = limits.iter().flatten().map(|(at, _)| *at).filter(|at| *at > now).min();

        let earlier_wish = self.wish;
        let had_reason = self.reason.is_some();
        let has_primary_wished = self.peers.get(&context.primary()).is_some_and(|primary| primary.wish > context.view());
        if own_reason.is_some() || has_primary_wished {
            self.wish = self.wish.max(self.next_view(context));
        }
        // One of a weak quorum is correct. Repeating its wish lets all correct replicas see a quorum if any of them does.
        let seconded = self.wish_of(context, context.members().weak_quorum());
        self.wish = self.wish.max(seconded.unwrap_or_default());
        let follows = has_primary_wished || seconded.is_some();
        self.reason = own_reason.or_else(|| follows.then(|| self.reason_of_others(context)));

        let target = match own_reason {
            Some(Reason::Declined) if context.is_primary() => Some(self.wish),
            _ => self.wish_of(context, context.members().quorum()),
        };
        let is_wish_new = self.wish > earlier_wish || (self.reason.is_some() && !had_reason);
        Decision { departure: target.zip(self.reason), is_wish_new, deadline }
    }

    /// The times at which this replica wishes for the next view on its own account, the gravest reason first.
    fn limits(&mut self, context: &Context, work: Work) -> [Option<(Duration, Reason)>; 6] {
        let Turn { began, forfeit, urgent_since, .. } = self.turn;
        let conviction = self.convicted.contains(&context.primary()).then_some(Reason::Evidence);
        let lateness = if context.is_active() { Reason::LateRequest } else { Reason::NoNewView };
        let term = if context.members().rotates() {
            self.end_of_term(context, work).map(|at| (at, Reason::TermOver))
        } else {
            self.end_without_rotation(context).map(|at| (at, Reason::SlowPrimary))
        };
        // Such a peer cannot come back. A liar can pretend to be one, so it ends only an old view.
        let has_peer_left = self.peers.values().any(|peer| peer.left_for > context.view());
        [
            conviction.or(forfeit).map(|reason| (began, reason)),
            self.primary_silent_at(context).map(|at| (at, Reason::NoHeartbeat)),
            urgent_since.map(|since| (since.saturating_add(context.patience()), lateness)),
            self.resignation_time(context).map(|at| (at, Reason::Declined)),
            term,
            has_peer_left.then(|| (began.saturating_add(multiple(context.patience(), OLD_AGE)), Reason::TermOver)),
        ]
    }

    fn primary_silent_at(&self, context: &Context) -> Option<Duration> {
        let primary = self.peers.get(&context.primary())?;
        Some(if context.is_active() { self.turn.heard_at.saturating_add(context.timeout()) } else { primary.silent_at(context) })
    }

    /// A primary that declines but is not skipped takes the shortest term, so that the views do not spin if all replicas decline.
    fn resignation_time(&self, context: &Context) -> Option<Duration> {
        if !self.declines || !context.is_active_primary() {
            return None;
        }
        if self.skipped(context).any(|replica| replica == context.id()) {
            return Some(self.turn.began);
        }
        self.turn.work_began.map(|began| began.saturating_add(context.patience()))
    }

    /// The term starts with the view's first work, so an idle cluster does not rotate.
    fn end_of_term(&mut self, context: &Context, work: Work) -> Option<Duration> {
        // A change of view costs more in a large cluster, so its terms last a patience for each backup.
        let backups = u32::try_from(context.members().replica_count().saturating_sub(1)).unwrap_or(u32::MAX);
        let longest = multiple(context.patience(), LONGEST_TERM.max(backups));
        let term = self.term.unwrap_or(longest).clamp(context.patience(), longest);
        let end = self.turn.work_began?.saturating_add(term);
        if context.now.monotonic < end {
            self.turn.low_in_term = work.low_watermark;
            return Some(end);
        }
        let is_at_checkpoint = work.low_watermark > self.turn.low_in_term || work.low_watermark >= work.frontier;
        Some(if is_at_checkpoint { end } else { end.saturating_add(fraction(term, GRACE_DIVISOR)) })
    }

    /// Before protocol version 3, a primary stays until it lets anything wait for a whole term, or strains its backups for very long.
    fn end_without_rotation(&self, context: &Context) -> Option<Duration> {
        let patience = context.patience();
        let starved_at = self.turn.waiting_since?.saturating_add(multiple(patience, LONGEST_TERM));
        let Some(urgent_since) = self.turn.urgent_since else { return Some(starved_at) };
        let strained_at = urgent_since.saturating_add(fraction(patience, STRAIN_DIVISOR));
        let old_at = self.turn.began.saturating_add(multiple(patience, OLD_AGE));
        Some(starved_at.min(strained_at.max(old_at)))
    }

    /// The highest view above the current one that `count` replicas wish for, or exceed.
    fn wish_of(&self, context: &Context, count: usize) -> Option<View> {
        let wishes = self.peers.values().map(|peer| peer.wish).chain([self.wish]);
        let mut higher: Vec<View> = wishes.filter(|wish| *wish > context.view()).collect();
        higher.sort_unstable_by_key(|wish| Reverse(*wish));
        higher.get(count.checked_sub(1)?).copied()
    }

    fn reason_of_others(&self, context: &Context) -> Reason {
        let suspecting = self.peers.keys().filter(|peer| self.is_suspecting(context, **peer)).count();
        if suspecting >= context.members().weak_quorum() { Reason::OthersSuspect } else { Reason::TermOver }
    }

    /// The next view whose primary is not skipped.
    pub fn next_view(&self, context: &Context) -> View {
        let skipped: Vec<ReplicaId> = self.skipped(context).collect();
        let mut view = context.view().next();
        for _ in &skipped {
            if skipped.contains(&context.members().primary(view)) {
                view = view.next();
            }
        }
        view
    }

    /// The replicas, at most f, that a quorum avoids.
    fn skipped(&self, context: &Context) -> impl Iterator<Item = ReplicaId> {
        let members = context.members();
        let is_avoided = move |replica: &ReplicaId| {
            let lists = self.peers.values().map(|peer| &peer.avoided).chain([&self.avoided]);
            lists.filter(|list| list.contains(replica)).count() >= members.quorum()
        };
        members.replica_ids().filter(is_avoided).take(if members.rotates() { members.max_faulty() } else { 0 })
    }

    /// Chooses the f replicas that would be the worst primaries. Returns whether they have changed.
    pub fn choose_avoided(&mut self, context: &Context) -> bool {
        let now = context.now.monotonic;
        self.strikes.retain(|(_, until)| *until > now);
        let mut ranked: Vec<(Unfitness, Reverse<ReplicaId>)> =
            context.members().replica_ids().map(|replica| (self.unfitness(context, replica), Reverse(replica))).collect();
        ranked.retain(|(unfitness, _)| *unfitness > Unfitness::default());
        ranked.sort_unstable();
        let worst = ranked.iter().rev().take(context.members().max_faulty());
        let avoided: Vec<ReplicaId> = worst.map(|(_, Reverse(replica))| *replica).collect();
        let has_changed = avoided != self.avoided;
        self.avoided = avoided;
        has_changed
    }

    fn unfitness(&self, context: &Context, replica: ReplicaId) -> Unfitness {
        let Some(peer) = self.peers.get(&replica) else { return Unfitness { declines: self.declines, ..Unfitness::default() } };
        let is_absent = peer.abstains || peer.silent_at(context) <= context.now.monotonic;
        // All replicas must rank the faulty ones alike, whatever else they know about them.
        if is_absent || self.convicted.contains(&replica) {
            return Unfitness { is_faulty: true, ..Unfitness::default() };
        }
        Unfitness {
            is_faulty: false,
            strikes: self.strikes.iter().filter(|(struck, _)| *struck == replica).count(),
            latest_strike: self.strikes.iter().rposition(|(struck, _)| *struck == replica),
            declines: peer.declines,
            is_behind: peer.is_behind,
        }
    }

    /// Measures the waits that were running at the last call, and notes those that run now.
    fn record_waits(&mut self, context: &Context, work: Work) {
        let now = context.now.monotonic;
        let age = |since: Option<Duration>| since.map_or(Duration::ZERO, |since| now.saturating_sub(since));
        let is_silent = self.primary_silent_at(context).is_some_and(|at| at <= now);
        let turn = &mut self.turn;
        turn.is_slow |= is_silent || age(turn.urgent_since) >= context.timeout();
        let longest_wait = age(turn.urgent_since).max(age(turn.own_work_since));
        if longest_wait > fraction(context.patience(), STRAIN_DIVISOR) || age(turn.waiting_since) > context.patience() {
            turn.is_strained = true;
            self.calm_since = now;
        }

        let has_advanced = work.frontier != turn.frontier;
        turn.frontier = work.frontier;
        let still_awaited = turn.awaited.filter(|(sequence, _)| *sequence > work.frontier && Some(*sequence) <= work.unfinished);
        turn.awaited = still_awaited.or_else(|| work.unfinished.map(|sequence| (sequence, now)));
        if has_advanced || work.unfinished.is_some() || work.has_requests {
            turn.work_began.get_or_insert(now);
        }
        // Entering a view restarts the clients' waits, but the primary's time runs from the view change.
        let in_view = |since: Duration| if turn.entered_at.is_none_or(|at| since <= at) { turn.began } else { since };
        let urgent_since = if context.is_active() { work.small_since.map(in_view) } else { Some(turn.began) };
        let stuck_since = turn.awaited.map(|(_, since)| since);
        turn.waiting_since = [urgent_since, work.any_since.map(in_view), stuck_since].into_iter().flatten().min();
        turn.urgent_since = urgent_since;
        // A primary does not watch new requests, so it would otherwise find each of its views calm.
        let own_work_since = [work.unproposed_since, stuck_since].into_iter().flatten().min();
        turn.own_work_since = own_work_since.filter(|_| context.is_primary()).map(|since| since.max(turn.began));
    }

    /// Notices that the replica has entered its view, or has jumped to another with a NEW-VIEW.
    fn follow_view(&mut self, context: &mut Context) {
        if self.turn.view != context.view() {
            self.end_turn(context, None);
        }
        if context.is_active() && self.turn.entered_at.is_none() {
            self.turn.entered_at = Some(context.now.monotonic);
            self.turn.heard_at = context.now.monotonic;
        }
    }

    /// Closes the record of the view that the replica has just left, for `reason` if it has sent VIEW-CHANGE.
    pub fn end_turn(&mut self, context: &mut Context, reason: Option<Reason>) {
        let now = context.now.monotonic;
        let frontier = self.turn.frontier;
        let awaited = self.turn.awaited.map(|(sequence, _)| (sequence, now));
        let next = Turn { view: context.view(), began: now, is_whole: reason.is_some(), frontier, awaited, ..Turn::default() };
        let ended = std::mem::replace(&mut self.turn, next);
        self.reason = None;
        // Replicas that disagree about whom to skip pass through a view, which says nothing about its primary or the cluster.
        if ended.entered_at.is_none() && !ended.is_slow {
            return;
        }
        self.equalise_term(context, &ended, reason);

        let primary = context.members().primary(ended.view);
        // After a slow view, the primary may only have inherited the delay.
        if ended.is_slow && !self.was_slow && primary != context.id() {
            self.strikes.push_back((primary, now.saturating_add(multiple(context.timeout(), STRIKE_LIFE))));
        }
        self.was_slow = ended.is_slow;

        let has_starved = ended.waiting_since == Some(ended.began) && now >= ended.began.saturating_add(context.patience());
        // A primary also times large requests, which may wait at any timeout. Strain in its own view thus proves nothing.
        if ended.is_slow || has_starved {
            self.count_view(context, primary, Outcome::Failed);
        } else if !ended.is_strained {
            self.count_view(context, primary, Outcome::Calm);
        } else if primary != context.id() {
            self.count_view(context, primary, Outcome::Strained);
        }
    }

    /// A term is only a little longer than the view before it, so a liar that shortens correct primaries' views shortens its own.
    fn equalise_term(&mut self, context: &Context, ended: &Turn, reason: Option<Reason>) {
        let Some(work_began) = ended.work_began else { return };
        let length = context.now.monotonic.saturating_sub(work_began);
        let divisor = u32::try_from(context.members().replica_count().saturating_mul(2)).unwrap_or(u32::MAX);
        let grown = length.saturating_add(fraction(length, divisor));
        let is_telling = ended.is_whole && reason.is_some_and(|reason| !reason.is_caused_by_primary());
        self.term = if is_telling { Some(grown) } else { self.term.map(|term| term.max(grown)) };
    }

    fn count_view(&mut self, context: &mut Context, primary: ReplicaId, outcome: Outcome) {
        let members = context.members();
        let sizes = Sizes { replicas: members.replica_count(), quorum: members.quorum(), max_faulty: members.max_faulty() };
        match self.outcomes.record(sizes, primary, outcome) {
            Some(Step::Double) => self.double(context),
            Some(Step::Halve) => self.halve(context),
            None => {}
        }
    }

    fn double(&mut self, context: &mut Context) {
        self.outcomes = Outcomes::default();
        self.term = self.term.map(|term| term.saturating_mul(2));
        context.doublings = context.doublings.saturating_add(1);
    }

    fn halve(&mut self, context: &mut Context) {
        self.calm_since = context.now.monotonic;
        self.outcomes = Outcomes::default();
        context.doublings = context.doublings.saturating_sub(1);
    }

    /// The message that tells the peers of this replica's wishes.
    pub fn pace(&self, context: &Context) -> Pace {
        Pace {
            wish: (self.wish > context.view()).then_some(self.wish),
            avoided: self.avoided.clone(),
            declines: self.declines,
            suspects: self.suspicion().is_some(),
        }
    }

    /// The reason for which this replica wishes to leave now. Its wish stays when the reason goes.
    pub const fn reason(&self) -> Option<Reason> {
        self.reason
    }

    /// The fault that this replica now finds with the primary.
    pub fn suspicion(&self) -> Option<Reason> {
        self.reason.filter(|reason| !reason.is_rotation())
    }

    pub fn is_suspecting(&self, context: &Context, peer: ReplicaId) -> bool {
        self.peers.get(&peer).is_some_and(|peer| peer.wish > context.view() && peer.suspects_until > context.now.monotonic)
    }
}

impl PeerPace {
    /// A backup shows that it is alive only with its status, which is less frequent than a primary's heartbeat.
    fn silent_at(&self, context: &Context) -> Duration {
        self.heard_at.saturating_add(context.timeout()).saturating_add(context.config.timing.idle_status)
    }
}

/// The reasons to avoid a replica, in order of their weight.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
struct Unfitness {
    is_faulty: bool,
    strikes: usize,
    latest_strike: Option<usize>,
    declines: bool,
    is_behind: bool,
}
