//! Validates messages independently of the authenticator's rules, so that a missing rule shows even if the core survives it.

use super::Checker;
use super::accusations::hides;
use super::view_changes::expected_proposals;
use crate::checks::invariant::Invariant;
use pbft_crypto::Digest;
use pbft_message::{
    Blob, CommitCertificate, Evidence, Message, NULL_DIGEST, NewView, PrePrepare, PreparedCertificate, ReplicaId, SignatureList,
    Signed, StableCertificate, Statement, View, ViewChange, Votes, batch_digest,
};

/// The first rule that a message breaks, if any.
type Validity = Result<(), &'static str>;

fn require(holds: bool, defect: &'static str) -> Validity {
    if holds { Ok(()) } else { Err(defect) }
}

/// Requires exactly `count` signers in strictly ascending order.
fn signers(list: &SignatureList, count: usize) -> Validity {
    require(list.len() == count, "a certificate has the wrong number of signers")?;
    require(list.windows(2).all(|pair| pair[0].0 < pair[1].0), "the signers of a certificate are repeated or unsorted")
}

fn matches_body(digest: Digest, body: &Blob) -> Validity {
    require(digest == if body.is_empty() { NULL_DIGEST } else { batch_digest(body) }, "the body has another digest")
}

impl Checker {
    /// Checks that a faulty replica's message that passed verification is valid.
    pub fn expect_valid(&mut self, sender: ReplicaId, message: &Message) {
        let Err(defect) = self.validate(sender, message) else { return };
        let invariant = match message {
            Message::Committed { .. } | Message::Certified(_) | Message::Stable(_) | Message::ViewChange(_) => {
                Invariant::CertificatesAreSound
            }
            Message::NewView(_) => Invariant::NewViewFollows,
            Message::Evidence(_) => Invariant::OnlyLiarsAreAccused,
            _ => Invariant::NothingForeign,
        };
        self.fail(invariant, || format!("the {} from replica {sender} passes verification, although {defect}", message.name()));
    }

    fn validate(&mut self, sender: ReplicaId, message: &Message) -> Validity {
        let sent_by = |signer: ReplicaId| require(signer == sender, "another replica signed it");
        match message {
            Message::PrePrepare { header, body } => {
                sent_by(header.replica).and(matches_body(header.digest, body)).and(self.valid_header(header))
            }
            Message::Prepare { prepare, .. } => {
                require(prepare.replica != self.genesis.primary(prepare.view) || self.has_fast_path(), "the primary signed it")?;
                sent_by(prepare.replica).and(self.all_signed([Statement::Prepare(prepare.clone())]))
            }
            Message::Commit(commit) => sent_by(commit.replica).and(self.all_signed([Statement::Commit(commit.clone())])),
            Message::Checkpoint(vote) => sent_by(vote.replica).and(self.all_signed([Statement::Checkpoint(vote.clone())])),
            Message::ViewChange(change) => sent_by(change.replica).and(self.valid_view_change(change)),
            Message::NewView(new_view) => self.valid_new_view(new_view),
            Message::Committed { certificate, body } => {
                matches_body(certificate.digest, body).and(self.valid_committed(certificate))
            }
            Message::Certified(certificate) => self.valid_committed(certificate),
            Message::Stable(certificate) => self.valid_stable(certificate),
            Message::Evidence(evidence) => self.valid_evidence(evidence),
            Message::Witness(response) => self.all_signed(statements_of(&response.votes)),
            _ => Ok(()),
        }
    }

    /// Requires that a cluster member signed each statement.
    fn all_signed(&self, statements: impl IntoIterator<Item = Statement>) -> Validity {
        statements.into_iter().try_for_each(|statement| {
            require((statement.key().signer.0 as usize) < self.replicas.len(), "a signer is unknown")?;
            require(self.authenticator.verify_statement(&statement).is_ok(), "a signature is wrong")
        })
    }

    fn valid_header(&self, header: &Signed<PrePrepare>) -> Validity {
        require(header.replica == self.genesis.primary(header.view), "a backup signed a pre-prepare")?;
        self.all_signed([Statement::PrePrepare(header.clone())])
    }

    fn valid_committed(&self, certificate: &CommitCertificate) -> Validity {
        signers(&certificate.commits, self.votes_needed_by(certificate).1).and(self.all_signed(certificate.votes(&self.genesis)))
    }

    fn valid_stable(&self, certificate: &StableCertificate) -> Validity {
        require(certificate.sequence >= self.chain().start(), "it is from before the epoch")?;
        let Some(hand_off) = self.chain().hand_offs().last().filter(|_| self.is_start(certificate.sequence)) else {
            return signers(&certificate.checkpoints, self.genesis.quorum()).and(self.all_signed(certificate.statements()));
        };
        let previous = self.authenticator.in_epoch(hand_off.epoch()).expect("the chain has that epoch");
        require(certificate.digest == hand_off.certificate.digest, "the epoch starts with another state")?;
        signers(&certificate.checkpoints, previous.genesis().quorum())?;
        require(certificate.statements().all(|statement| previous.verify_statement(&statement).is_ok()), "a signature is wrong")
    }

    fn valid_prepared(&self, certificate: &PreparedCertificate) -> Validity {
        signers(&certificate.prepares, self.genesis.quorum() - 1)?;
        require(certificate.prepare_of(self.genesis.primary(certificate.view)).is_none(), "the primary signed a prepare")?;
        self.all_signed(certificate.statements(&self.genesis))
    }

    /// R11.
    fn valid_view_change(&self, change: &Signed<ViewChange>) -> Validity {
        self.all_signed([Statement::ViewChange(Box::new(change.clone()))])?;
        change.stable.iter().try_for_each(|stable| self.valid_stable(stable))?;
        let low = change.low_watermark();
        require(low >= self.chain().start(), "its low watermark is before the epoch")?;
        let (mut previous, high) = ((low, true), low.plus(self.genesis.parameters.log_window));
        for certificate in &change.prepared {
            let is_vote = self.has_fast_path() && certificate.prepares.is_empty();
            require(previous < (certificate.sequence, is_vote), "an entry is repeated, unsorted or not above the low watermark")?;
            require(certificate.sequence <= high, "a certificate is above the high watermark")?;
            require(certificate.view < change.view, "a certificate is not from an earlier view")?;
            if !is_vote {
                self.valid_prepared(certificate)?;
            }
            previous = (certificate.sequence, is_vote);
        }
        Ok(())
    }

    /// R12, except that the proposals need not follow from the view changes: such a new-view is needed as evidence.
    fn valid_new_view(&self, new_view: &Signed<NewView>) -> Validity {
        let NewView { view, view_changes, pre_prepares, replica } = &**new_view;
        require(*view > View(0) && *replica == self.genesis.primary(*view), "its signer may not open the view")?;
        self.all_signed([Statement::NewView(Box::new(new_view.clone()))])?;
        signers(&view_changes.iter().map(|change| (change.replica, change.signature())).collect(), self.genesis.quorum())?;
        require(view_changes.iter().any(|change| change.replica == *replica), "the primary's view change is missing")?;
        require(view_changes.iter().all(|change| change.view == *view), "a view change is for another view")?;
        require(pre_prepares.iter().all(|header| header.view == *view), "a pre-prepare is for another view")?;
        require(pre_prepares.len() as u64 <= self.genesis.parameters.log_window, "its pre-prepares exceed the log window")?;
        view_changes.iter().try_for_each(|change| self.valid_view_change(change))?;
        pre_prepares.iter().try_for_each(|header| self.valid_header(header))
    }

    /// R17.
    fn valid_evidence(&mut self, evidence: &Evidence) -> Validity {
        let statements = evidence.statements();
        let proves = match evidence {
            Evidence::HiddenPrepared(commit, change) => commit.replica == change.replica && hides(change, commit),
            Evidence::InvalidBatch(header, body) => batch_digest(body) == header.digest && !self.is_valid_body(body),
            Evidence::FalseNewView(new_view) => {
                self.valid_new_view(new_view)?;
                let proposed = new_view.pre_prepares.iter().map(|header| (header.sequence, header.digest));
                !proposed.eq(expected_proposals(new_view).1)
            }
            _ => statements[0].key() == statements[1].key() && !statements[0].same_content(&statements[1]),
        };
        require(proves, "it shows no fault")?;
        statements.into_iter().try_for_each(|statement| match statement {
            Statement::PrePrepare(header) => self.valid_header(&header),
            other => self.all_signed([other]),
        })
    }
}

fn statements_of(votes: &Votes) -> impl Iterator<Item = Statement> {
    let Votes { pre_prepare, prepare, commit, checkpoint, view_change, new_view } = votes.clone();
    let all = [
        pre_prepare.map(Statement::PrePrepare),
        prepare.map(Statement::Prepare),
        commit.map(Statement::Commit),
        checkpoint.map(Statement::Checkpoint),
        view_change.map(Box::new).map(Statement::ViewChange),
        new_view.map(Box::new).map(Statement::NewView),
    ];
    all.into_iter().flatten()
}
