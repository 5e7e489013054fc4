//! Posts proposals at the replicas, and collects those of the other operators (R36).

use super::context::Session;
use crate::changes::error::{ClusterError, Error};
use crate::diagnosis::postings::{Postings, wall_clock};
use pbft_message::{Approval, ChangeError, Configuration, PostedChange, Posting, codec};
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// The interval at which the replicas are asked whether they have saved a posting.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

impl Session {
    /// Fails unless a quorum answers, because fewer replicas may have missed a posting.
    pub(super) async fn postings(&self) -> Result<Postings, Error> {
        let postings = Postings::fetch(&self.client, self.timeout).await;
        if postings.0.len() < self.client.chain().head().amended().quorum() {
            return Err(Error::NotListed);
        }
        Ok(postings)
    }

    /// Posts a change with these approvals, and waits until a quorum has saved it. Returns the replicas' last answers.
    pub(super) async fn post(&self, change: PostedChange, approvals: Vec<Approval>) -> Result<Postings, ClusterError> {
        let configuration = self.client.chain().head().clone();
        let posting = Posting::new(change, approvals, wall_clock(), |digest| self.sign(digest))?;
        check(&posting, &configuration)?;
        let quorum = configuration.amended().quorum();
        let began = Instant::now();
        loop {
            let answers = self.client.postings(Some(&posting), self.timeout).await;
            let holders = answers.values().filter(|postings| postings.contains(&posting)).count();
            if holders >= quorum {
                return Ok(Postings(answers));
            }
            let current = self.client.chain().epoch();
            if current > configuration.epoch() {
                return Err(ChangeError::Stale { proposed: configuration.epoch(), current }.into());
            }
            if began.elapsed() >= self.timeout {
                return Err(Error::NotPosted { holders, quorum }.into());
            }
            sleep(POLL_INTERVAL).await;
        }
    }
}

/// Explains the refusals that the replicas would make silently.
fn check(posting: &Posting, configuration: &Configuration) -> Result<(), Error> {
    if !configuration.is_operator(posting.author.operator) {
        return Err(ChangeError::NotAnOperator(posting.author.operator).into());
    }
    let max_bytes = Posting::max_bytes(configuration);
    if codec::encoded_size(posting) > max_bytes {
        return Err(Error::TooLarge(max_bytes as u64));
    }
    Ok(())
}
