//! `pbft secret share` and `accept`: carry secrets to another client, encrypted with `age` to its transport key.
//!
//! A shared secret needs no signature. It is used only if the policy or a value names its ID, which is a hash of it.

#![allow(deprecated, reason = "a card has only Ed25519 keys, which convert to X25519 keys and to no others")]

mod recipient;

use super::home::{HomeOptions, check_client_home, held_secret};
use crate::public_keys::KeysFile;
use age::x25519::{Identity, Recipient};
use bech32::{Bech32, Hrp};
use pbft_admin::ceremony::{Card, ClusterFile, PublicKeys, Role};
use pbft_client::command::client_home::ClientOptions;
use pbft_crypto::PublicKey;
use pbft_kv::Secret;
use pbft_os::command::failure::Failure;
use pbft_os::command::input::{input_name, read_input};
use pbft_os::command::output::{print_stderr, print_text, print_warning};
use pbft_os::{ExitCode, key_path, read_secret_key};
use pbft_services::kv::SecretId;
use pbft_text::{Limit, armor, decode_text};
use serde::Serialize;
use std::fmt::Display;
use std::path::{Path, PathBuf};
use zeroize::Zeroizing;

const LABEL: &str = "PBFT SHARED SECRET";
const LIMIT: Limit = Limit { name: "a message with shared secrets", bytes: 1 << 20 };
const RECIPIENT_PREFIX: Hrp = Hrp::parse_unchecked("age");
const IDENTITY_PREFIX: Hrp = Hrp::parse_unchecked("age-secret-key-");

/// Encrypt secrets for another organisation's client, and print them as text that is safe to mail.
///
/// Only that client's home can open the text, with `pbft secret accept`. The cluster must confirm that the client is authorised
/// with exactly these keys.
#[derive(clap::Args)]
#[command(after_help = "Example:\n  pbft secret share ID --to beta/beta.card --home alpha/client > for-beta.txt")]
pub struct Share {
    /// The secrets, as `pbft secret list` names them.
    #[arg(value_name = "ID", required = true)]
    secrets: Vec<SecretId>,
    /// The recipient's card, or its client's public keys as printed by `pbft key show`.
    #[arg(long, value_name = "FILE")]
    to: PathBuf,
    /// Do not ask the cluster, for example before it runs. The secrets then also go to keys that are unknown, revoked or replaced.
    #[arg(long)]
    unchecked: bool,
    #[command(flatten)]
    options: ClientOptions,
}

/// Put the secrets that another organisation has shared into a client's home.
///
/// A running gateway finds them without a restart.
#[derive(clap::Args)]
#[command(after_help = "Example:\n  pbft secret accept for-beta.txt --home beta/client")]
pub struct Accept {
    /// The output of `pbft secret share`, or any text that quotes it; `-` reads standard input.
    file: PathBuf,
    #[command(flatten)]
    options: HomeOptions,
}

#[derive(Serialize)]
struct Shared {
    ok: bool,
    recipient: PublicKeys,
    text: String,
}

#[derive(Serialize)]
struct Accepted {
    ok: bool,
    secrets: Vec<String>,
}

impl Share {
    pub fn run(self) -> ExitCode {
        self.options.format.end(self.share().map(|shared| (shared, ExitCode::Yes)), |shared| {
            print_text(shared.text.trim_end());
            print_stderr(&format!(
                "Only the home of client {} can open this, with `pbft secret accept`.",
                shared.recipient.signing_key
            ));
        })
    }

    fn share(&self) -> Result<Shared, Failure> {
        let file = KeysFile::read(&self.to, Role::Client)?;
        self.compare_with_cards(&file)?;
        let recipient = recipient(file.keys.transport_key)?;
        let mut text = String::new();
        for id in &self.secrets {
            let secret = held_secret(&self.options.home, *id)?;
            text.push_str(&armor::encode(LABEL, &age::encrypt(&recipient, secret.as_bytes()).map_err(Failure::io)?));
        }
        if !self.unchecked {
            self.options.run(|cluster| recipient::check(cluster, file.keys.into()))?;
        }
        Ok(Shared { ok: true, recipient: file.keys, text })
    }

    /// Anyone can make a card with any name. Only those in the cluster file have been compared by all organisations.
    fn compare_with_cards(&self, file: &KeysFile) -> Result<(), Failure> {
        let cards = ClusterFile::of_home(&self.options.home)?.map(|adopted| adopted.cards).unwrap_or_default();
        let has_keys = |card: &&Card| card.member(Role::Client) == Some(file.keys);
        let owner = cards.iter().rfind(has_keys);
        if let (Some(owner), Some(card)) = (owner, &file.card)
            && owner.name != card.name
        {
            let problem = format!("it is a card of {}, but has the keys of the client of {}", card.name, owner.name);
            return Err(Failure::configuration(format!("{}: {problem}: ask for the card again", input_name(&self.to))));
        }
        if owner.is_none() {
            print_warning(&format!(
                "the keys in {} are on no card of this home's cluster file. Before you send the text, confirm by another way that the \
                 recipient's transport key is {}",
                input_name(&self.to),
                file.keys.transport_key
            ));
        }
        Ok(())
    }
}

impl Accept {
    pub fn run(self) -> ExitCode {
        self.options.output.format.end(self.accept().map(|accepted| (accepted, ExitCode::Yes)), |accepted| {
            accepted.secrets.iter().for_each(|id| print_text(&format!("This home holds the secret {id}.")));
        })
    }

    fn accept(&self) -> Result<Accepted, Failure> {
        let home = &self.options.home;
        check_client_home(home)?;
        let secrets = self.decrypt(&identity(home)?)?;
        for secret in &secrets {
            // A damaged copy is reported here, because saving would not replace it.
            let present = Secret::load(home, secret.id())
                .map_err(|error| Failure::configuration(format!("{error}; remove the file first")))?;
            if present.is_none() {
                secret.save(home).map_err(Failure::io)?;
            }
        }
        Ok(Accepted { ok: true, secrets: secrets.iter().map(|secret| secret.id().to_string()).collect() })
    }

    fn decrypt(&self, identity: &Identity) -> Result<Vec<Secret>, Failure> {
        let invalid = |problem: &dyn Display| Failure::configuration(format!("{}: {problem}", input_name(&self.file)));
        let text = read_input(&self.file, LIMIT).and_then(|bytes| decode_text(&bytes)).map_err(|error| invalid(&error))?;
        let blocks = armor::decode(LABEL, &text).map_err(|error| invalid(&error))?;
        if blocks.is_empty() {
            return Err(invalid(&"it holds no shared secret: expected the output of pbft secret share"));
        }
        let unreadable = "it was shared with another client or an earlier transport key, or is damaged: check --home, or send the output of pbft key show \
                          to the holder, and have the secret shared again";
        let open = |block: &Vec<u8>| {
            let bytes = Zeroizing::new(age::decrypt(identity, block).ok()?);
            Some(Secret::from_bytes(bytes.as_slice().try_into().ok()?))
        };
        blocks.iter().map(|block| open(block).ok_or_else(|| invalid(&unreadable))).collect()
    }
}

fn recipient(transport_key: PublicKey) -> Result<Recipient, Failure> {
    let point = transport_key.to_x25519().map_err(Failure::configuration)?;
    let text = bech32::encode::<Bech32>(RECIPIENT_PREFIX, &point).map_err(Failure::configuration)?;
    text.parse().map_err(Failure::configuration)
}

fn identity(home: &Path) -> Result<Identity, Failure> {
    let key = read_secret_key(&key_path(home, "transport.key")).map_err(Failure::configuration)?;
    let text = Zeroizing::new(bech32::encode_upper::<Bech32>(IDENTITY_PREFIX, &*key.to_x25519()).map_err(Failure::configuration)?);
    text.parse().map_err(Failure::configuration)
}
