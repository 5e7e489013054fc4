//! Operators that collect approvals at the replicas, some of which lie about what is posted (R36).

use super::keys::Postings;
use crate::checks::{Invariant, Situation};
use crate::clients::Purpose;
use crate::world::World;
use pbft_crypto::{Digest, SecretKey};
use pbft_message::{
    Approval, Board, BoardContext, ClientId, ClusterOperation, Configuration, PendingChange, PolicyChange, PostedChange, Posting,
    Revisions,
};
use std::collections::BTreeMap;
use std::convert::Infallible;

impl World {
    /// Lets an operator approve a posted change, withdraw its approval, or post `new`. It submits a change with enough approvals.
    pub(super) fn post_or_approve(&mut self, client: u32, new: PolicyChange) {
        let current = self.chain().head().clone();
        let Some(answers) = self.ask_for_postings(client, None) else { return };
        let pending = self.check_list(&current, answers, new.revision);
        let change = self.rng.choose(&pending).map_or(PostedChange::Policy(new.clone()), |pending| pending.change.clone());
        let keys = self.operators.all_keys(&current);
        let key = self.rng.choose(&keys).expect("the cluster has operators");
        let approvals = if self.rng.percent(20) { Vec::new() } else { vec![Approval::sign(&change.digest(), key)] };
        let time = self.client_clock() + self.operators.postings.all.len() as u64;
        let posting = signed_posting(change, approvals, time, key);
        self.operators.postings.all.push(posting.clone());

        let Some(answers) = self.ask_for_postings(client, Some(&posting)) else { return };
        if answers.iter().filter(|shown| shown.contains(&posting)).count() < current.amended().quorum() {
            return;
        }
        self.operators.postings.acknowledged.insert((posting.author.operator, posting.change.digest()), posting.time);
        for PendingChange { change, approvals, .. } in self.check_list(&current, answers, new.revision) {
            if let PostedChange::Policy(change) = change
                && approvals.len() >= current.threshold() as usize
            {
                self.situations.reach(Situation::PostedChangeSubmitted);
                self.request(client, [(ClusterOperation::ChangePolicy { change, approvals }.encode().into(), Purpose::Workload)]);
            }
        }
    }

    /// The answers of the replicas that a client reaches, if they are a quorum. Some others miss the question.
    fn ask_for_postings(&mut self, client: u32, new: Option<&Posting>) -> Option<Vec<Vec<Posting>>> {
        let current = self.chain().head().clone();
        let mut answers = Vec::new();
        for process in 0..self.processes.len() {
            let node = &mut self.processes[process];
            let Some(running) = node.running.as_ref().filter(|running| running.core.epoch() == current.epoch()) else { continue };
            let is_member = current.replica_with(node.key).is_some();
            if !is_member || node.paused || !self.network.connects_client(client, node.index) || self.rng.percent(10) {
                continue;
            }
            if !node.correct {
                answers.push(self.lie_about_postings(new));
                continue;
            }
            let revisions = running.execution.revisions();
            let context = BoardContext { configuration: &current, revisions, now: node.wall_clock(self.now) };
            new.into_iter().for_each(|posting| _ = node.postings.add(posting.clone(), &context));
            answers.push(node.postings.postings(&context));
        }
        (answers.len() >= current.amended().quorum()).then_some(answers)
    }

    /// Claims to have saved `new`, hides other postings, repeats replaced ones, and alters some.
    fn lie_about_postings(&mut self, new: Option<&Posting>) -> Vec<Posting> {
        let mut shown: Vec<Posting> = new.into_iter().cloned().collect();
        let recent: Vec<Posting> = self.operators.postings.all.iter().rev().take(8).cloned().collect();
        let stranger = SecretKey::from_seed(&[9; 32]);
        for mut posting in recent {
            let invented = Approval::sign(&posting.change.digest(), &stranger);
            match self.rng.below(6) {
                0 => continue,
                1 => posting.time += 1_000_000,
                2 => posting.approvals = vec![Approval { operator: posting.author.operator, ..invented }],
                3 => posting = signed_posting(posting.change, vec![invented], posting.time, &stranger),
                _ => {}
            }
            self.situations.reach(Situation::FalsePostings);
            shown.push(posting);
        }
        shown
    }

    /// Merges answers as a client does, and checks the approvals that they give for a revision of the policy.
    fn check_list(&self, configuration: &Configuration, answers: Vec<Vec<Posting>>, revision: u64) -> Vec<PendingChange> {
        let context =
            BoardContext { configuration, revisions: Revisions { policy: revision, clients: 0 }, now: self.client_clock() };
        let mut board = Board::default();
        answers.into_iter().for_each(|postings| board.merge(postings, &context));
        let pending = board.pending(&context);
        let Postings { all, acknowledged } = &self.operators.postings;
        for (id, listed) in &pending {
            let is_posted = |approval: &Approval| all.iter().any(|posting| posting.approvals.contains(approval));
            self.verdict.expect(listed.approvals.iter().all(is_posted), Invariant::PostingsAreTrue, || {
                format!("proposal {id} is listed with an approval that nobody posted")
            });
        }
        let is_current = |posting: &&Posting| matches!(&posting.change, PostedChange::Policy(change) if change.check_target(configuration, revision).is_ok());
        let newest: BTreeMap<(ClientId, Digest), &Posting> =
            all.iter().filter(is_current).map(|posting| ((posting.author.operator, posting.change.digest()), posting)).collect();
        for ((operator, id), posting) in newest.into_iter().filter(|(key, posting)| acknowledged.get(key) == Some(&posting.time)) {
            let approvals = pending.get(&id).map_or(&[][..], |listed| &listed.approvals);
            let is_listed = approvals.iter().any(|approval| approval.operator == operator);
            self.verdict.expect(is_listed != posting.approvals.is_empty(), Invariant::PostingsAreTrue, || {
                format!("the list contradicts {posting:?}, which a quorum has saved")
            });
        }
        pending.into_values().collect()
    }
}

fn signed_posting(change: PostedChange, approvals: Vec<Approval>, time: u64, key: &SecretKey) -> Posting {
    let Ok(posting) = Posting::new(change, approvals, time, |digest| Ok::<_, Infallible>(Approval::sign(digest, key)));
    posting
}
