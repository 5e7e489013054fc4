//! The contents of a proposal file, and their form as text.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use pbft_crypto::Digest;
use pbft_message::{Approval, Chain, Change, Epoch, HandOff, PolicyChange, Succession, codec};
use pbft_text::parse_toml;
use serde::{Deserialize, Serialize};

const HEADER: &str = "# pbft proposal. Read it with pbft proposal show; an edit voids its signatures. Comments are not signed.";
const FIRST_FORMAT: u32 = 1;
/// The format that is written. It adds changes of the policy.
const NEWEST_FORMAT: u32 = 2;
/// Base64 digits in a line, few enough to survive mail.
const LINE_DIGITS: usize = 72;

/// Warnings are comments, so that earlier releases still read the file. These marks begin and continue one.
const WARNING: &str = "# warning:";
const CONTINUED: &str = "#  ";

/// The thing that operators sign.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Subject {
    /// A change of the configuration.
    Change(Change),
    /// The successor of a lost cluster.
    Succession(Box<Succession>),
    /// A change of the store's policy, or of the clients of a cluster that has none.
    Policy(PolicyChange),
}

impl Subject {
    /// The digest that operators sign, which is also the proposal's id.
    pub fn digest(&self) -> Digest {
        match self {
            Self::Change(change) => change.digest(),
            Self::Succession(succession) => succession.digest(),
            Self::Policy(change) => change.digest(),
        }
    }

    /// The cluster, epoch and configuration whose operators must sign.
    pub const fn target(&self) -> (Digest, Epoch, Digest) {
        match self {
            Self::Change(change) => (change.cluster, change.epoch, change.configuration),
            Self::Succession(succession) => (succession.cluster, succession.epoch, succession.configuration),
            Self::Policy(change) => (change.cluster, change.epoch, change.configuration),
        }
    }
}

/// The contents of a proposal file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Proposal {
    /// The thing that operators sign.
    pub subject: Subject,
    /// The signatures. Reading a file does not verify them.
    pub approvals: Vec<Approval>,
    /// The warnings that the drafter got. No signature covers them.
    pub warnings: Vec<String>,
    /// The hand-offs that lead to the proposal's epoch. [`Self::chain`] verifies them.
    pub hand_offs: Vec<HandOff>,
}

/// The reason why a text is not a proposal.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum FormatError {
    /// It holds a secret key.
    #[error("it holds a secret key, not a proposal")]
    SecretKey,
    /// It is not TOML, because of this mistake.
    #[error("{0}. If mail has quoted or wrapped it, ask for it as an attachment")]
    Syntax(String),
    /// It is another kind of document.
    #[error("it is not a proposal: pbft member, operator, client, change, account and recover write those")]
    OtherDocument,
    /// It has this format, which this release does not know.
    #[error("it has format {0}: use the pbft that wrote it")]
    UnknownFormat(i64),
    /// A field is missing or invalid, as this text describes.
    #[error("{0}")]
    Field(String),
    /// Its hand-offs cannot be decoded.
    #[error("hand_offs is damaged: copy the file again")]
    DamagedHandOffs,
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
        Self { subject, approvals: Vec::new(), warnings: Vec::new(), hand_offs: chain.hand_offs().to_vec() }
    }

    /// Parses the text of a file.
    pub fn parse(text: &str) -> Result<Self, FormatError> {
        // Check before parsing, because a parser's message may quote the text.
        if text.contains("ed25519-secret:") || text.contains("PRIVATE KEY-----") {
            return Err(FormatError::SecretKey);
        }
        let version: Version = parse_toml(text).map_err(|error| FormatError::Syntax(error.to_string()))?;
        match version.format {
            None => return Err(FormatError::OtherDocument),
            Some(format) if !(FIRST_FORMAT.into()..=NEWEST_FORMAT.into()).contains(&format) => {
                return Err(FormatError::UnknownFormat(format));
            }
            Some(_) => {}
        }
        let Document { hand_offs, subject, signatures, .. } =
            parse_toml(text).map_err(|error| FormatError::Field(error.to_string()))?;
        let bytes = STANDARD.decode(hand_offs.split_whitespace().collect::<String>()).ok();
        let hand_offs = bytes.and_then(|bytes| codec::decode(&bytes).ok()).ok_or(FormatError::DamagedHandOffs)?;
        Ok(Self { subject, approvals: signatures, warnings: read_warnings(text), hand_offs })
    }

    /// The text that [`Self::parse`] reads. A file also describes a policy's edits in comments.
    pub fn text(&self) -> Result<String, toml::ser::Error> {
        let digits = STANDARD.encode(codec::encode(&self.hand_offs));
        let lines: Vec<_> = digits.as_bytes().chunks(LINE_DIGITS).map(String::from_utf8_lossy).collect();
        let (subject, signatures) = (self.subject.clone(), self.approvals.clone());
        let document = Document { format: NEWEST_FORMAT, hand_offs: lines.join("\n"), subject, signatures };
        let warnings: String = self.warnings.iter().map(|warning| as_comment(warning, [WARNING, CONTINUED])).collect();
        Ok(format!("{HEADER}\n{warnings}{}", toml::to_string_pretty(&document)?))
    }
}

/// Breaks text into lines that start with these marks.
pub(super) fn as_comment(text: &str, [first_mark, later_mark]: [&str; 2]) -> String {
    let mut comment = String::new();
    let mut line = first_mark.to_owned();
    for word in words(text) {
        if line.len().saturating_add(word.len()) >= LINE_DIGITS {
            comment.extend([&line, "\n"]);
            line = later_mark.to_owned();
        }
        line.extend([" ", word]);
    }
    format!("{comment}{line}\n")
}

fn read_warnings(text: &str) -> Vec<String> {
    let mut warnings: Vec<Vec<&str>> = Vec::new();
    for line in text.lines().map(str::trim_start) {
        if let Some(start) = line.strip_prefix(WARNING) {
            warnings.push(words(start).collect());
        } else if let Some((rest, warning)) = line.strip_prefix(CONTINUED).zip(warnings.last_mut()) {
            warning.extend(words(rest));
        }
    }
    warnings.iter().map(|words| words.join(" ")).collect()
}

/// A comment cannot hold control characters.
fn words(text: &str) -> impl Iterator<Item = &str> {
    text.split(|char: char| char.is_whitespace() || char.is_control()).filter(|word| !word.is_empty())
}
