//! The proposal file: a change, a succession or a policy, its signatures, and the hand-offs that let an offline machine check it.

mod format;

pub use format::{Proposal, Subject};

use super::policy_text::{edit_text, edits_of};
use format::as_comment;
use pbft_command::failure::Failure;
use pbft_command::output::print_warning;
use pbft_diagnosis::submit_change::{newest_change, refusal};
use pbft_files::paths::PathError;
use pbft_files::{Kind, Limit, read_text};
use pbft_message::{Approval, Chain, ChangeError, ClientId, Configuration, Genesis, PostedChange};
use pbft_process::ExitCode;
use std::path::Path;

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

    pub fn read(path: &Path) -> Result<Self, Failure> {
        let text = read_text(path, LIMIT).map_err(|error| error.to_string());
        text.and_then(|text| Self::parse(&text)).map_err(|problem| Failure::configuration(format!("{}: {problem}", path.display())))
    }

    /// Also refuses a file whose comments describe other edits than it holds, because its signer may have read only those.
    pub fn read_to_sign(path: &Path) -> Result<Self, Failure> {
        let proposal = Self::read(path)?;
        let text = read_text(path, LIMIT).map_err(Failure::configuration)?;
        let claimed = described_edits(&text);
        if claimed.is_empty() || claimed == described_edits(&proposal.readable_text()?) {
            return Ok(proposal);
        }
        Err(Failure::configuration(format!(
            "{}: its comments do not match its edits. Read it with pbft proposal show; to sign it even so, delete the comments",
            path.display()
        )))
    }

    /// Writes a new file, unless it holds this proposal already. No file is replaced, because it may hold signatures.
    pub fn create(&self, path: &Path) -> Result<(), Failure> {
        if path.is_file() && Self::read(path).is_ok_and(|existing| existing.subject == self.subject) {
            return Ok(());
        }
        Ok(NEW.write(path, self.readable_text()?.as_bytes()).map_err(|error| PathError::write(path, error))?)
    }

    /// Replaces the file that the proposal was read from.
    pub fn update(&self, path: &Path) -> Result<(), Failure> {
        Ok(SIGNED.write(path, self.readable_text()?.as_bytes()).map_err(|error| PathError::write(path, error))?)
    }

    /// The file's text. A policy's edits are signed as bytes, so comments repeat them in words.
    fn readable_text(&self) -> Result<String, Failure> {
        let mut text = self.text().map_err(Failure::configuration)?;
        if let Subject::Policy(change) = &self.subject {
            text.push('\n');
            text.extend(edits_of(change)?.iter().map(|edit| as_comment(&edit_text(edit), EDIT_MARKS)));
        }
        Ok(text)
    }

    /// Adds signatures. An operator's earlier signature is replaced.
    pub fn add_approvals(&mut self, approvals: impl IntoIterator<Item = Approval>) {
        for approval in approvals {
            self.approvals.retain(|known| known.operator != approval.operator);
            self.approvals.push(approval);
        }
    }

    /// Verifies the proposal's hand-offs from `known`, and returns the chain whose newest configuration it must be for.
    pub fn chain(&self, known: &Chain) -> Result<Chain, Failure> {
        let (cluster, epoch, configuration) = self.subject.target();
        if cluster != known.cluster_id() {
            return Err(refusal(&ChangeError::OtherCluster(cluster)));
        }
        let chain = known.extend(&self.hand_offs).map_err(|error| Failure::new(ExitCode::Refused, "InvalidChange", error))?;
        if newest_change(&chain, |made| matches!(&self.subject, Subject::Change(change) if change == made)).is_some() {
            let message = format!("already done: this proposal took effect, and started epoch {}", epoch.0.saturating_add(1));
            return Err(Failure::new(ExitCode::Refused, "StaleProposal", message));
        }
        if let Subject::Succession(succession) = &self.subject
            && let Some(then) =
                chain.up_to(epoch).filter(|then| then.epoch() < chain.epoch() && then.head().digest() == configuration)
        {
            return check_missed_changes(&succession.successor, then.head(), chain.head()).map(|()| then);
        }
        if (epoch, configuration) != (chain.epoch(), chain.head().digest()) {
            return Err(refusal(&ChangeError::Stale { proposed: epoch, current: chain.epoch() }));
        }
        Ok(chain)
    }

    /// The genesis of the successor that this proposal names. Fails unless enough operators of `lost` have signed.
    pub fn approved_successor(&self, lost: &Configuration) -> Result<&Genesis, Failure> {
        let Subject::Succession(succession) = &self.subject else { return Err(Failure::configuration("this is not a succession")) };
        // Nobody can sign for a cluster without operators, so its users must agree on the successor by other means.
        if !lost.amended().operators.is_empty() {
            lost.check_approvals(&self.subject.digest(), &self.approvals).map_err(|error| refusal(&error))?;
        }
        Ok(&succession.successor)
    }

    /// Checks the signatures. Returns whether there are enough.
    pub fn is_approved(&self, configuration: &Configuration) -> Result<bool, Failure> {
        match configuration.check_approvals(&self.subject.digest(), &self.approvals) {
            Ok(()) => Ok(true),
            Err(ChangeError::TooFewSignatures { .. }) => Ok(false),
            Err(error) => Err(refusal(&error)),
        }
    }
}

/// Checks a successor whose builder knew only the configuration `then`. A lost cluster cannot tell it of the later changes, and its
/// backup may lack them. The same operators can still sign, as long as the successor reuses no key.
fn check_missed_changes(successor: &Genesis, then: &Configuration, newest: &Configuration) -> Result<(), Failure> {
    if let Some(key) =
        successor.replicas.iter().flat_map(|entry| [entry.signing_key, entry.transport_key]).find(|key| newest.has_listed(*key))
    {
        return Err(refusal(&ChangeError::KeyInUse(key)));
    }
    let (built_in, reached) = (then.epoch().0, newest.epoch().0);
    if then.amended().operators != newest.amended().operators || then.threshold() != newest.threshold() {
        let message = format!(
            "the successor was built from epoch {built_in}, but the operators had changed by epoch {reached}. Run pbft member export \
             hand-offs with this home, put that file into the builder's home, and have pbft recover run again"
        );
        return Err(Failure::new(ExitCode::Refused, "StaleProposal", message));
    }
    print_warning(&format!(
        "the successor was built from epoch {built_in}, but the lost cluster reached epoch {reached}. It lacks the writes and the \
         settings since then: look for a newer backup, or repeat those changes afterwards"
    ));
    Ok(())
}

pub fn operators_of(approvals: &[Approval]) -> Vec<ClientId> {
    approvals.iter().map(|approval| approval.operator).collect()
}

/// The words in the comments that describe edits.
fn described_edits(text: &str) -> Vec<String> {
    let comments = text.lines().filter_map(|line| EDIT_MARKS.iter().find_map(|mark| line.trim_start().strip_prefix(mark)));
    comments.flat_map(str::split_whitespace).map(str::to_owned).collect()
}
