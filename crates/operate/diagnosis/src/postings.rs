//! Posts proposals at the replicas, and collects those of the other operators (R36). Nothing that a replica says is trusted.

use crate::submit_change::refusal;
use pbft_client::Client;
use pbft_command::failure::Failure;
use pbft_command::signing_key::SigningKey;
use pbft_crypto::Digest;
use pbft_files::size;
use pbft_message::{
    Approval, Board, BoardContext, ChangeError, Configuration, PendingChange, PostedChange, Posting, ReplicaId, codec,
};
use pbft_process::ExitCode;
use std::collections::BTreeMap;
use std::time::{Duration, UNIX_EPOCH};
use tokio::time::{Instant, sleep};

/// The interval at which the replicas are asked whether they have saved a posting.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// The unverified postings of each replica that answered.
pub struct Postings(BTreeMap<ReplicaId, Vec<Posting>>);

impl Postings {
    pub(crate) async fn fetch(client: &Client, time: Duration) -> Self {
        Self(client.postings(None, time).await)
    }

    /// Fails unless a quorum answers, because fewer replicas may have missed a posting.
    pub async fn fetch_from_quorum(client: &Client, time: Duration) -> Result<Self, Failure> {
        let postings = Self::fetch(client, time).await;
        if postings.0.len() < client.chain().head().amended().quorum() {
            return Err(Failure::new(ExitCode::Unknown, "NoQuorum", "too few replicas listed their proposals: run pbft doctor"));
        }
        Ok(postings)
    }

    /// Posts a change with these approvals, and waits until a quorum has saved it. Returns the replicas' last answers.
    pub async fn post(
        client: &Client,
        key: &SigningKey,
        change: PostedChange,
        approvals: Vec<Approval>,
        time: Duration,
    ) -> Result<Self, Failure> {
        let configuration = client.chain().head().clone();
        let posting = Posting::new(change, approvals, wall_clock(), |digest| key.approve(digest))?;
        check(&posting, &configuration)?;
        let quorum = configuration.amended().quorum();
        let began = Instant::now();
        loop {
            let answers = client.postings(Some(&posting), time).await;
            let holders = answers.values().filter(|postings| postings.contains(&posting)).count();
            if holders >= quorum {
                return Ok(Self(answers));
            }
            if client.chain().epoch() > configuration.epoch() {
                return Err(refusal(&ChangeError::Stale { proposed: configuration.epoch(), current: client.chain().epoch() }));
            }
            if began.elapsed() >= time {
                let message = format!(
                    "only {holders} of the required {quorum} replicas have saved the proposal. Check this machine's clock, pbft doctor \
                     and pbft proposal list, and repeat the command"
                );
                return Err(Failure::new(ExitCode::Unknown, "NotPosted", message));
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    /// The verified changes, by id. A faulty replica can add changes of an earlier policy.
    pub fn pending(&self, configuration: &Configuration) -> BTreeMap<Digest, PendingChange> {
        let context = BoardContext { configuration, policy_revision: 0, now: wall_clock() };
        let mut board = Board::default();
        for postings in self.0.values() {
            board.merge(postings.clone(), &context);
        }
        board.pending(&context)
    }

    /// The ids of the changes that f + 1 replicas list. This excludes those of an earlier policy without reading the policy.
    pub fn confirmed(&self, configuration: &Configuration) -> Vec<Digest> {
        let mut pending = self.pending(configuration);
        pending.retain(|_, pending| {
            let holders = self.0.values().filter(|postings| postings.iter().any(|posting| posting.change == pending.change));
            holders.count() >= configuration.amended().weak_quorum()
        });
        pending.into_keys().collect()
    }
}

/// Explains the refusals that the replicas would make silently.
fn check(posting: &Posting, configuration: &Configuration) -> Result<(), Failure> {
    if !configuration.is_operator(posting.author.operator) {
        return Err(refusal(&ChangeError::NotAnOperator(posting.author.operator)));
    }
    let max_bytes = Posting::max_bytes(configuration);
    if codec::encoded_size(posting) > max_bytes {
        let limit = size::display(max_bytes as u64);
        let message = format!("a posted proposal may have {limit}: split it, or pass its file around with pbft proposal sign");
        return Err(Failure::new(ExitCode::Refused, "TooLarge", message));
    }
    Ok(())
}

/// This machine's clock, in microseconds since 1970.
pub(crate) fn wall_clock() -> u64 {
    u64::try_from(UNIX_EPOCH.elapsed().unwrap_or_default().as_micros()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::doctor::fixture::healthy;
    use pbft_crypto::SecretKey;
    use pbft_message::Amendment;

    fn posting(change: &PostedChange, approvals: Vec<Approval>, author: &SecretKey) -> Posting {
        Posting::new(change.clone(), approvals, wall_clock(), |digest| Ok::<_, ()>(Approval::sign(digest, author))).unwrap()
    }

    #[test]
    fn r36_a_lying_replica_can_neither_add_nor_alter_a_proposal() {
        let configuration = Configuration::of_genesis(healthy().genesis);
        let [operator, replica] = [20, 1].map(|seed| SecretKey::from_seed(&[seed; 32]));
        let [change, other] =
            [1 << 20, 1 << 10].map(|bytes| PostedChange::Configuration(configuration.propose(Amendment::Quota { bytes })));
        let id = change.digest();
        let approval = Approval::sign(&id, &operator);
        let genuine = posting(&change, vec![approval], &operator);
        let invented = posting(&other, vec![Approval::sign(&other.digest(), &replica)], &replica);
        let mut impersonating = invented.clone();
        impersonating.author.operator = approval.operator;
        impersonating.approvals[0].operator = approval.operator;
        let forgeries = [
            invented,
            impersonating,
            Posting { change: other, ..genuine.clone() },
            Posting { time: genuine.time + 1, ..genuine.clone() },
            Posting { approvals: Vec::new(), time: genuine.time + 1, ..genuine.clone() },
            Posting { approvals: vec![approval, Approval::sign(&id, &replica)], ..genuine.clone() },
        ];
        let expected = BTreeMap::from([(id, PendingChange { change, approvals: vec![approval], expiry: genuine.expiry() })]);
        for forged in forgeries {
            // The liar's answer is merged first, or last.
            for liar in [0, 3] {
                let mut answers = Postings((0..4).map(|number| (ReplicaId(number), vec![genuine.clone()])).collect());
                answers.0.insert(ReplicaId(liar), vec![forged.clone()]);
                assert_eq!(answers.pending(&configuration), expected, "{forged:?}");
                assert_eq!(answers.confirmed(&configuration), [id]);
            }
        }
    }
}
