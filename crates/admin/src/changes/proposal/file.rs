//! The proposal file: a change, a succession or a policy, its signatures, and the hand-offs that let an offline machine check it.

use super::format::{Proposal, Subject, as_comment};
use crate::changes::amend::repeat::newest_change;
use crate::changes::error::Error;
use crate::changes::explain::client_text::edit_effects;
use crate::changes::explain::policy_text::{edit_text, edits_of};
use pbft_crypto::Digest;
use pbft_message::{Approval, Chain, ChangeError, ClientEdits, ClientId, Configuration, Genesis, PolicyChange, PostedChange};
use pbft_os::paths::write_file;
use pbft_os::{Kind, read_text};
use pbft_text::Limit;
use std::path::{Path, PathBuf};

const LIMIT: Limit = Limit { name: "a proposal", bytes: Limit::GENESIS.bytes };
const NEW: Kind = Kind { name: LIMIT.name, private: false, replaces: None };
/// The file was parsed just before, so its kind is known.
const SIGNED: Kind = Kind { replaces: Some(|_| true), ..NEW };

/// These marks begin and continue a comment that describes an edit of the policy.
const EDIT_MARKS: [&str; 2] = ["# edit:", "# ..."];

impl From<PostedChange> for Subject {
    fn from(change: PostedChange) -> Self {
        match change {
            PostedChange::Configuration(change) => Self::Change(change),
            PostedChange::Policy(change) => Self::Policy(change),
        }
    }
}

impl Proposal {
    /// The name of the proposal among the files of a successor.
    pub const SUCCESSOR_FILE: &str = "proposal.toml";

    /// Reads a proposal, without verifying it.
    pub fn read(path: &Path) -> Result<Self, Error> {
        Self::parse_file(&read_file(path)?, path)
    }

    /// Also refuses a file whose comments describe other edits than it holds, because its signer may have read only those.
    pub fn read_to_sign(path: &Path) -> Result<Self, Error> {
        let text = read_file(path)?;
        let proposal = Self::parse_file(&text, path)?;
        let claimed = described_edits(&text);
        if claimed.is_empty() || claimed == described_edits(&proposal.readable_text()?) {
            return Ok(proposal);
        }
        Err(Error::MisleadingComments(path.to_owned()))
    }

    /// Reads a proposal, and adds the signatures in other copies of it.
    pub fn read_copies(first: &Path, others: &[PathBuf]) -> Result<Self, Error> {
        let mut proposal = Self::read(first)?;
        for path in others {
            let copy = Self::read(path)?;
            if copy.subject != proposal.subject {
                return Err(Error::OtherProposal(path.clone()));
            }
            proposal.add_approvals(copy.approvals);
        }
        Ok(proposal)
    }

    fn parse_file(text: &str, path: &Path) -> Result<Self, Error> {
        Self::parse(text).map_err(|error| Error::Malformed(path.to_owned(), error))
    }

    /// Writes a new file, unless it holds this proposal already. No file is replaced, because it may hold signatures.
    pub fn create(&self, path: &Path) -> Result<(), Error> {
        if path.is_file() && Self::read(path).is_ok_and(|existing| existing.subject == self.subject) {
            return Ok(());
        }
        Ok(write_file(NEW, path, self.readable_text()?)?)
    }

    /// Replaces the file that the proposal was read from.
    pub fn update(&self, path: &Path) -> Result<(), Error> {
        Ok(write_file(SIGNED, path, self.readable_text()?)?)
    }

    /// The file's text. A policy's edits are signed as bytes, so comments repeat them in words.
    fn readable_text(&self) -> Result<String, Error> {
        let mut text = self.text()?;
        let policy = match &self.subject {
            Subject::Change(change) => PolicyChange::within(change),
            Subject::Policy(change) => Some(change.clone()),
            Subject::Succession(_) => None,
        };
        let Some(change) = &policy else { return Ok(text) };
        let lines = match ClientEdits::within(change) {
            Some(edits) => edit_effects(&edits),
            None => edits_of(change)?.iter().map(edit_text).collect(),
        };
        text.push('\n');
        text.extend(lines.iter().map(|line| as_comment(line, EDIT_MARKS)));
        Ok(text)
    }

    /// Adds an operator's signature, unless one of the others is invalid. `sign` receives the digest.
    pub fn sign<E: From<Error>>(
        &mut self,
        configuration: &Configuration,
        sign: impl FnOnce(&Digest) -> Result<Approval, E>,
    ) -> Result<(), E> {
        self.is_approved(configuration)?;
        self.add_approvals([sign(&self.subject.digest())?]);
        Ok(())
    }

    /// Adds signatures. An operator's earlier signature is replaced.
    pub fn add_approvals(&mut self, approvals: impl IntoIterator<Item = Approval>) {
        for approval in approvals {
            self.approvals.retain(|known| known.operator != approval.operator);
            self.approvals.push(approval);
        }
    }

    /// Verifies the proposal's hand-offs from `known`, and returns the chain whose newest configuration it must be for.
    /// `warn` is called if a successor lacks changes that `known` has.
    pub fn chain(&self, known: &Chain, warn: &dyn Fn(&str)) -> Result<Chain, Error> {
        let (cluster, epoch, configuration) = self.subject.target();
        if cluster != known.cluster_id() {
            return Err(Error::Refused(ChangeError::OtherCluster(cluster)));
        }
        let chain = known.extend(&self.hand_offs).map_err(Error::BadHandOffs)?;
        if newest_change(&chain, |made| matches!(&self.subject, Subject::Change(change) if change == made)).is_some() {
            return Err(Error::AlreadyDone(epoch.0.saturating_add(1)));
        }
        if let Subject::Succession(succession) = &self.subject
            && let Some(then) =
                chain.up_to(epoch).filter(|then| then.epoch() < chain.epoch() && then.head().digest() == configuration)
        {
            return check_missed_changes(&succession.successor, then.head(), chain.head(), warn).map(|()| then);
        }
        if (epoch, configuration) != (chain.epoch(), chain.head().digest()) {
            return Err(Error::Refused(ChangeError::Stale { proposed: epoch, current: chain.epoch() }));
        }
        Ok(chain)
    }

    /// The genesis of the successor that this proposal names. Fails unless enough operators of `lost` have signed.
    pub fn approved_successor(&self, lost: &Configuration) -> Result<&Genesis, Error> {
        let Subject::Succession(succession) = &self.subject else { return Err(Error::NotASuccession) };
        // Nobody can sign for a cluster without operators, so its users must agree on the successor by other means.
        if !lost.amended().operators.is_empty() {
            lost.check_approvals(&self.subject.digest(), &self.approvals)?;
        }
        Ok(&succession.successor)
    }

    /// Checks the signatures. Returns whether there are enough.
    pub fn is_approved(&self, configuration: &Configuration) -> Result<bool, Error> {
        match configuration.check_approvals(&self.subject.digest(), &self.approvals) {
            Ok(()) => Ok(true),
            Err(ChangeError::TooFewSignatures { .. }) => Ok(false),
            Err(error) => Err(Error::Refused(error)),
        }
    }
}

/// Checks a successor whose builder knew only the configuration `then`. A lost cluster cannot tell it of the later changes, and its
/// backup may lack them. The same operators can still sign, as long as the successor reuses no key.
fn check_missed_changes(
    successor: &Genesis,
    then: &Configuration,
    newest: &Configuration,
    warn: &dyn Fn(&str),
) -> Result<(), Error> {
    if let Some(key) =
        successor.replicas.iter().flat_map(|entry| [entry.signing_key, entry.transport_key]).find(|key| newest.has_listed(*key))
    {
        return Err(Error::Refused(ChangeError::KeyInUse(key)));
    }
    let (built_in, reached) = (then.epoch().0, newest.epoch().0);
    if then.amended().operators != newest.amended().operators || then.threshold() != newest.threshold() {
        return Err(Error::StaleSuccessor { built_in, reached });
    }
    warn(&format!(
        "the successor was built from epoch {built_in}, but the lost cluster reached epoch {reached}. It lacks the writes and the \
         settings since then: look for a newer backup, or repeat those changes afterwards"
    ));
    Ok(())
}

fn read_file(path: &Path) -> Result<String, Error> {
    read_text(path, LIMIT).map_err(|error| Error::Unreadable(path.to_owned(), error))
}

pub fn operators_of(approvals: &[Approval]) -> Vec<ClientId> {
    approvals.iter().map(|approval| approval.operator).collect()
}

/// The words in the comments that describe edits.
fn described_edits(text: &str) -> Vec<String> {
    let comments = text.lines().filter_map(|line| EDIT_MARKS.iter().find_map(|mark| line.trim_start().strip_prefix(mark)));
    comments.flat_map(str::split_whitespace).map(str::to_owned).collect()
}
