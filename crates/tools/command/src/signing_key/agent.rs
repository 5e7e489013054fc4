//! The two requests of the SSH agent protocol that signing needs. The agent's socket is `$SSH_AUTH_SOCK`.

use pbft_crypto::{Digest, PublicKey, Signature, SignedDigest, verify};
use std::io::{self, Read, Write};
use std::os::unix::net::UnixStream;
use std::time::Duration;

const REQUEST_IDENTITIES: u8 = 11;
const SIGN_REQUEST: u8 = 13;
/// OpenSSH's own limit.
const MAX_ANSWER_BYTES: u32 = 256 << 10;
const LIST_TIMEOUT: Duration = Duration::from_secs(10);
/// Long enough to enter a PIN or to touch a smart card.
const SIGN_TIMEOUT: Duration = Duration::from_secs(120);

pub fn check_has_key(key: PublicKey) -> Result<(), String> {
    let (list, entry) = (call(&[REQUEST_IDENTITIES], LIST_TIMEOUT)?, encode_key(key));
    let is_listed = list.windows(entry.len()).any(|bytes| bytes == entry);
    if is_listed { Ok(()) } else { Err("ssh-agent does not hold this key: add it with ssh-add".to_owned()) }
}

pub fn sign(key: PublicKey, digest: &Digest) -> Result<Signature, String> {
    let no_flags = vec![0; 4];
    let answer = call(&[vec![SIGN_REQUEST], encode_key(key), with_length(digest.as_bytes()), no_flags].concat(), SIGN_TIMEOUT)?;
    // A positive answer ends with the signature. Verifying that makes it unnecessary to parse the rest.
    let signature = answer.last_chunk().copied().map(Signature::from_bytes);
    let valid = signature.filter(|&signature| verify(&SignedDigest { key, digest: *digest, signature }).is_ok());
    valid.ok_or_else(|| "ssh-agent refused to sign: unlock it, or confirm the use of the key".to_owned())
}

fn encode_key(key: PublicKey) -> Vec<u8> {
    with_length(&[with_length(b"ssh-ed25519"), with_length(key.as_bytes())].concat())
}

fn with_length(bytes: &[u8]) -> Vec<u8> {
    [&(bytes.len() as u32).to_be_bytes(), bytes].concat()
}

fn call(request: &[u8], timeout: Duration) -> Result<Vec<u8>, String> {
    let socket = std::env::var_os("SSH_AUTH_SOCK").ok_or("SSH_AUTH_SOCK is not set: start ssh-agent, and run ssh-add")?;
    let exchange = || -> io::Result<Vec<u8>> {
        let (mut stream, mut length, mut answer) = (UnixStream::connect(&socket)?, [0; 4], Vec::new());
        stream.set_read_timeout(Some(timeout))?;
        stream.write_all(&with_length(request))?;
        stream.read_exact(&mut length)?;
        stream.take(u32::from_be_bytes(length).min(MAX_ANSWER_BYTES).into()).read_to_end(&mut answer)?;
        Ok(answer)
    };
    exchange().map_err(|error| format!("ssh-agent does not answer at {} (SSH_AUTH_SOCK): {error}", socket.display()))
}
