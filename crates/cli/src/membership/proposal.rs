//! The proposal file: a change or a succession, its signatures, and the hand-offs that let an offline machine check it.

use super::repeat::newest_change;
use crate::failure::Failure;
use crate::files::write_failure;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use pbft_crypto::Digest;
use pbft_files::{Kind, Limit, parse_toml, read_text};
use pbft_message::{Approval, Chain, Change, ChangeError, Configuration, Epoch, HandOff, Succession, codec};
use pbft_node::ExitCode;
use serde::{Deserialize, Serialize};
use std::path::Path;

const HEADER: &str = "# pbft proposal. Read it with pbft proposal show; an edit voids its signatures.";
const FORMAT: u32 = 1;
/// Base64 digits in a line, few enough to survive mail.
const LINE_DIGITS: usize = 72;
const LIMIT: Limit = Limit { name: "a proposal", bytes: Limit::GENESIS.bytes };
const NEW: Kind = Kind { name: LIMIT.name, private: false, replaces: None };
/// The file was parsed just before, so its kind is known.
const SIGNED: Kind = Kind { replaces: Some(|_| true), ..NEW };

/// The thing that operators sign.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Subject {
    Change(Change),
    Succession(Box<Succession>),
}

impl Subject {
    pub fn digest(&self) -> Digest {
        match self {
            Self::Change(change) => change.digest(),
            Self::Succession(succession) => succession.digest(),
        }
    }

    /// The cluster, epoch and configuration whose operators must sign.
    const fn target(&self) -> (Digest, Epoch, Digest) {
        match self {
            Self::Change(change) => (change.cluster, change.epoch, change.configuration),
            Self::Succession(succession) => (succession.cluster, succession.epoch, succession.configuration),
        }
    }
}

/// The contents of a proposal file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Proposal {
    pub subject: Subject,
    pub approvals: Vec<Approval>,
    hand_offs: Vec<HandOff>,
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Document {
    format: u32,
    /// Base64.
    hand_offs: String,
    subject: Subject,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    signatures: Vec<Approval>,
}

/// The one setting that every format of the file has.
#[derive(Deserialize)]
struct Version {
    format: Option<i64>,
}

impl Proposal {
    /// An unsigned proposal for the newest epoch of `chain`.
    pub fn new(subject: Subject, chain: &Chain) -> Self {
        Self { subject, approvals: Vec::new(), hand_offs: chain.hand_offs().to_vec() }
    }

    pub fn read(path: &Path) -> Result<Self, Failure> {
        let text = read_text(path, LIMIT).map_err(|error| error.to_string());
        text.and_then(|text| Self::parse(&text)).map_err(|problem| Failure::configuration(format!("{}: {problem}", path.display())))
    }

    fn parse(text: &str) -> Result<Self, String> {
        // Check before parsing, because a parser's message may quote the text.
        if text.contains("ed25519-secret:") || text.contains("PRIVATE KEY-----") {
            return Err("it holds a secret key, not a proposal".to_owned());
        }
        match parse_toml::<Version>(text).map_err(|error| error.to_string())?.format {
            None => return Err("it is not a proposal: pbft member, operator, change and recover write those".to_owned()),
            Some(format) if format != i64::from(FORMAT) => {
                return Err(format!("it has format {format}: use the pbft that wrote it"));
            }
            Some(_) => {}
        }
        let Document { hand_offs, subject, signatures, .. } = parse_toml(text).map_err(|error| error.to_string())?;
        let bytes = STANDARD.decode(hand_offs.split_whitespace().collect::<String>()).ok();
        let hand_offs = bytes.and_then(|bytes| codec::decode(&bytes).ok()).ok_or("hand_offs is damaged: copy the file again")?;
        Ok(Self { subject, approvals: signatures, hand_offs })
    }

    /// Writes a new file, unless it holds this proposal already. No file is replaced, because it may hold signatures.
    pub fn create(&self, path: &Path) -> Result<(), Failure> {
        if path.is_file() && Self::read(path).is_ok_and(|existing| existing.subject == self.subject) {
            return Ok(());
        }
        NEW.write(path, self.text()?.as_bytes()).map_err(|error| write_failure(path, &error))
    }

    /// Replaces the file that the proposal was read from.
    pub fn update(&self, path: &Path) -> Result<(), Failure> {
        SIGNED.write(path, self.text()?.as_bytes()).map_err(|error| write_failure(path, &error))
    }

    fn text(&self) -> Result<String, Failure> {
        let digits = STANDARD.encode(codec::encode(&self.hand_offs));
        let lines: Vec<_> = digits.as_bytes().chunks(LINE_DIGITS).map(String::from_utf8_lossy).collect();
        let (subject, signatures) = (self.subject.clone(), self.approvals.clone());
        let document = Document { format: FORMAT, hand_offs: lines.join("\n"), subject, signatures };
        Ok(format!("{HEADER}\n{}", toml::to_string_pretty(&document).map_err(Failure::configuration)?))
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
        if (epoch, configuration) != (chain.epoch(), chain.head().digest()) {
            return Err(refusal(&ChangeError::Stale { proposed: epoch, current: chain.epoch() }));
        }
        Ok(chain)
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

/// The failure for a change that is refused.
pub fn refusal(error: &ChangeError) -> Failure {
    Failure::new(ExitCode::Refused, error.name(), format!("{error}. Nothing was changed"))
}
