//! The calls that read and change the cluster's membership (R22).

use super::Client;
use crate::query_wait::QueryWait;
use pbft_crypto::Signature;
use pbft_message::{
    Chain, ChangeError, ClientMessage, ClientQuestion, ClientStatus, ClusterAction, Epoch, Evidence, Genesis, PeerAddresses,
    Posting, Ready, ReplicaId, ReplicaMessage, codec,
};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, timeout};

impl Client {
    /// The verified hand-offs up to the newest epoch that this client knows. It follows changes by itself, and replica ids in all
    /// results are those of this epoch.
    pub fn chain(&self) -> Chain {
        self.chain.borrow().clone()
    }

    /// The replicas and parameters of that epoch.
    pub(super) fn members(&self) -> Arc<Genesis> {
        self.chain.borrow().head().amended().clone()
    }

    /// Asks for newer hand-offs until a quorum, or every replica that this client reaches, has none. Returns the chain, after `time` at most.
    pub async fn refresh_chain(&self, time: Duration) -> Chain {
        self.confirm_chain(time).await;
        self.chain()
    }

    /// Like [`refresh_chain`](Self::refresh_chain). Returns whether a quorum has answered, so that no completed change is missing.
    #[doc(hidden)]
    pub async fn confirm_chain(&self, time: Duration) -> bool {
        let deadline = Instant::now().checked_add(time);
        loop {
            let (known, quorum) = (self.chain().epoch(), self.members().quorum());
            let mut answers = self.query_all(|query| ClientMessage::HandOffs { query, known }).await;
            let mut answered = BTreeSet::new();
            while answered.len() < quorum
                && self.reaches_others_than(&answered)
                && let Some((replica, _)) = answers.next_repeating(deadline).await
            {
                answered.insert(replica);
            }
            if self.chain().epoch() == known {
                return answered.len() >= quorum;
            }
        }
    }

    fn reaches_others_than(&self, answered: &BTreeSet<ReplicaId>) -> bool {
        self.reach.borrow().replicas().any(|replica| !answered.contains(replica))
    }

    /// Waits until this client has verified the hand-off into `epoch`. Returns `None` after `time`.
    pub async fn wait_for_epoch(&self, epoch: Epoch, time: Duration) -> Option<Chain> {
        let mut chain = self.chain.clone();
        let reached = timeout(time, chain.wait_for(|chain| chain.epoch() >= epoch)).await;
        Some(reached.ok()?.ok()?.clone())
    }

    /// Asks every replica to check an action. Returns each one's verified READY signature or its objection, if it answered in time.
    pub async fn readiness(&self, action: &ClusterAction, time: Duration) -> BTreeMap<ReplicaId, Result<Signature, ChangeError>> {
        let extract = |message| match message {
            ReplicaMessage::Ready { answer, .. } => Some(answer),
            _ => None,
        };
        let wait = QueryWait::Scaled { max: time, quorum: self.members().quorum() };
        let mut answers = self.gather(|query| ClientMessage::Ready { query, action: action.clone() }, extract, wait).await;
        let (chain, action) = (self.chain(), action.digest());
        answers.retain(|&replica, answer| {
            answer.clone().map_or(true, |signature| Ready { action, replica }.is_signed(signature, chain.head()))
        });
        answers
    }

    /// The answer that f + 1 replicas give about a key, or `None` if there is none. The caller limits the time.
    #[doc(hidden)]
    pub async fn client_status(&self, question: ClientQuestion) -> Option<Option<ClientStatus>> {
        let needed = self.members().weak_quorum();
        let mut answers = self.query_service(question.encode()).await.ok()?;
        let mut statuses = Vec::new();
        loop {
            let (_, answer) = answers.next_repeating().await?;
            let Ok(status) = codec::decode::<Option<ClientStatus>>(&answer) else { continue };
            statuses.push(status);
            if statuses.iter().filter(|other| **other == status).count() >= needed {
                return Some(status);
            }
        }
    }

    /// The unverified postings that each replica has saved (R36). The replicas also get the posting `new`, to save it.
    #[doc(hidden)]
    pub async fn postings(&self, new: Option<&Posting>, time: Duration) -> BTreeMap<ReplicaId, Vec<Posting>> {
        let extract = |message| match message {
            ReplicaMessage::Postings { postings, .. } => Some(postings),
            _ => None,
        };
        let wait = QueryWait::Scaled { max: time, quorum: self.members().quorum() };
        self.gather(|query| ClientMessage::Postings { query, new: new.cloned().map(Box::new) }, extract, wait).await
    }

    /// The addresses at which each replica reaches the others, unverified.
    pub async fn peer_addresses(&self, time: Duration) -> BTreeMap<ReplicaId, PeerAddresses> {
        let extract = |message| match message {
            ReplicaMessage::Addresses { addresses, .. } => Some(addresses),
            _ => None,
        };
        let wait = QueryWait::Scaled { max: time, quorum: self.members().weak_quorum() };
        self.gather(|query| ClientMessage::Addresses { query }, extract, wait).await
    }

    /// The unverified evidence from earlier epochs that each replica holds, with its epoch.
    pub async fn past_evidence(&self, time: Duration) -> Vec<(ReplicaId, Vec<(Epoch, Evidence)>)> {
        if self.chain().epoch() == Epoch(0) {
            return Vec::new();
        }
        let extract = |message| match message {
            ReplicaMessage::PastEvidence { evidence, .. } => Some(evidence),
            _ => None,
        };
        let wait = QueryWait::Scaled { max: time, quorum: self.members().quorum() };
        self.gather(|query| ClientMessage::PastEvidence { query }, extract, wait).await.into_iter().collect()
    }
}
