//! Encrypts and decrypts files in the `age` format.

use crate::backup::error::Error;
use age::{Decryptor, Encryptor, Identity, IdentityFile, pq, x25519};
use pbft_os::read_text;
use pbft_text::Limit;
use std::io::{self, BufReader, Read, Write};
use std::path::PathBuf;
use std::str::FromStr;
use std::sync::Arc;
use zeroize::Zeroizing;

/// A public key from `age-keygen`.
#[derive(Clone)]
pub struct Recipient {
    pub(crate) text: String,
    key: Arc<dyn age::Recipient + Send + Sync>,
}

impl FromStr for Recipient {
    type Err = Error;

    #[allow(deprecated, reason = "age-keygen creates X25519 keys unless it is asked for others")]
    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let text = text.trim().to_lowercase();
        match (text.parse::<x25519::Recipient>(), text.parse::<pq::Recipient>()) {
            (Ok(key), _) => Ok(Self { text, key: Arc::new(key) }),
            (_, Ok(key)) => Ok(Self { text, key: Arc::new(key) }),
            _ => Err(Error::Recipient),
        }
    }
}

/// Encrypts `input` to all recipients, or copies it if there are none.
pub fn encrypt(recipients: &[Recipient], mut input: impl Read, mut output: impl Write) -> io::Result<()> {
    if recipients.is_empty() {
        return io::copy(&mut input, &mut output).map(drop);
    }
    let encryptor =
        Encryptor::with_recipients(recipients.iter().map(|recipient| &*recipient.key as _)).map_err(io::Error::other)?;
    let mut writer = encryptor.wrap_output(output)?;
    io::copy(&mut input, &mut writer).and_then(|_| writer.finish()).map(drop)
}

/// Secret keys from `age-keygen`.
pub struct Identities(Vec<Box<dyn Identity + Send + Sync>>);

impl Identities {
    pub fn read(files: &[PathBuf]) -> Result<Self, Error> {
        let mut identities = Vec::new();
        for path in files {
            let invalid = |cause| Error::Identity { path: path.clone(), cause };
            let text = Zeroizing::new(read_text(path, Limit::KEY).map_err(|error| invalid(error.into()))?);
            let text = Zeroizing::new(text.lines().map(str::trim).collect::<Vec<_>>().join("\n"));
            let file = IdentityFile::from_buffer(text.as_bytes()).map_err(|error| invalid(error.into()))?;
            identities.extend(file.into_identities().map_err(|error| invalid(error.into()))?);
        }
        Ok(Self(identities))
    }

    /// Returns a reader of the plain text, or `None` if no key fits.
    pub fn decrypt<R: Read>(&self, input: R) -> Option<impl Read + use<R>> {
        Decryptor::new_buffered(BufReader::new(input)).ok()?.decrypt(self.0.iter().map(|identity| &**identity as _)).ok()
    }
}
