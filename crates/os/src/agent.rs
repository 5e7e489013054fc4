//! Signs through an SSH agent, whose socket is `$SSH_AUTH_SOCK`. The agent may keep its keys in an HSM or on a smart card.
//!
//! Each request has a connection of its own. Threads therefore do not wait for each other here, and a restarted agent is found again.

use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use pbft_crypto::{Digest, PublicKey, Signature, SignedDigest, verify};
use rustix::net::sockopt::{Timeout, set_socket_timeout};
use rustix::net::{AddressFamily, SocketAddrUnix, SocketType, connect, socket};
use std::io::{self, ErrorKind, Read, Write};
use std::os::unix::net::UnixStream;
use std::path::PathBuf;
use std::time::{Duration, Instant};

const KEY_TYPE: &str = "ssh-ed25519";
const REQUEST_IDENTITIES: u8 = 11;
const IDENTITIES_ANSWER: u8 = 12;
const SIGN_REQUEST: u8 = 13;
const SIGN_RESPONSE: u8 = 14;
/// OpenSSH's own limit.
const MAX_ANSWER_BYTES: u32 = 256 << 10;

const KEY_MISSING: &str =
    "ssh-agent does not hold this key: add it with ssh-add, or with ssh-add -s MODULE if a token or HSM has it";
const TOKEN_GONE: &str = "ssh-agent refused to sign, although it lists the key. If a token or HSM has the key, reconnect that, and load it \
                          again with ssh-add -e MODULE and ssh-add -s MODULE. If the key was added with ssh-add -c, confirm its use";
const WRONG_SIGNATURE: &str =
    "ssh-agent returned a wrong signature: check the device that holds the key, and that no other key there has the same ID";

/// The way to an agent.
#[derive(Clone, Debug)]
pub struct Agent {
    socket: Option<PathBuf>,
    timeout: Duration,
}

impl Agent {
    /// The agent of this process. `timeout` limits each request.
    pub fn from_environment(timeout: Duration) -> Self {
        Self { socket: std::env::var_os("SSH_AUTH_SOCK").filter(|path| !path.is_empty()).map(PathBuf::from), timeout }
    }

    /// Fails unless the agent lists the key.
    pub fn check_has_key(&self, key: PublicKey) -> Result<(), String> {
        let list = self.call(&[REQUEST_IDENTITIES])?;
        if list == [IDENTITIES_ANSWER, 0, 0, 0, 0] {
            return Err(format!("{KEY_MISSING}. It lists no keys at all, as it also does after ssh-add -x, until ssh-add -X"));
        }
        let entry = with_length(&key_blob(key));
        let is_listed = list.windows(entry.len()).any(|bytes| bytes == entry);
        if is_listed { Ok(()) } else { Err(KEY_MISSING.to_owned()) }
    }

    /// Returns a signature that has been verified.
    pub fn sign(&self, key: PublicKey, digest: &Digest) -> Result<Signature, String> {
        let no_flags = vec![0; 4];
        let answer =
            self.call(&[vec![SIGN_REQUEST], with_length(&key_blob(key)), with_length(digest.as_bytes()), no_flags].concat())?;
        // A positive answer ends with the signature. Verifying that makes it unnecessary to parse the rest.
        let (Some(&SIGN_RESPONSE), Some(&bytes)) = (answer.first(), answer.last_chunk()) else {
            // A refusal carries no reason, but the list of keys shows whether the agent or its token has lost the key.
            self.check_has_key(key)?;
            return Err(TOKEN_GONE.to_owned());
        };
        let signature = Signature::from_bytes(bytes);
        let verdict = verify(&SignedDigest { key, digest: *digest, signature });
        verdict.map(|_| signature).map_err(|_| WRONG_SIGNATURE.to_owned())
    }

    fn call(&self, request: &[u8]) -> Result<Vec<u8>, String> {
        let path = self.socket.as_ref().ok_or("SSH_AUTH_SOCK is not set: start ssh-agent, and run ssh-add")?;
        let deadline = Instant::now().checked_add(self.timeout).unwrap_or_else(Instant::now);
        let exchange = || -> io::Result<Vec<u8>> {
            // Connecting to a hung agent blocks once its queue is full, and the standard library cannot limit that wait.
            let socket = socket(AddressFamily::UNIX, SocketType::STREAM, None)?;
            set_socket_timeout(&socket, Timeout::Send, Some(self.timeout))?;
            connect(&socket, &SocketAddrUnix::new(path)?)?;
            let mut stream = UntilDeadline { stream: socket.into(), deadline };
            stream.stream.write_all(&with_length(request))?;
            let mut length = [0; 4];
            stream.read_exact(&mut length)?;
            let mut answer = vec![0; u32::from_be_bytes(length).min(MAX_ANSWER_BYTES) as usize];
            stream.read_exact(&mut answer)?;
            Ok(answer)
        };
        exchange().map_err(|error| {
            let cause = match error.kind() {
                ErrorKind::WouldBlock | ErrorKind::TimedOut => {
                    format!("it took more than {} s; check the agent, and its token or HSM", self.timeout.as_secs_f32())
                }
                ErrorKind::NotFound | ErrorKind::ConnectionRefused => format!("{error}; start it, and load the key with ssh-add"),
                ErrorKind::UnexpectedEof => "it closed the connection".to_owned(),
                _ => error.to_string(),
            };
            format!("ssh-agent does not answer at {} (SSH_AUTH_SOCK): {cause}", path.display())
        })
    }
}

/// Limits the time of all reads together.
struct UntilDeadline {
    stream: UnixStream,
    deadline: Instant,
}

impl Read for UntilDeadline {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let left = self.deadline.saturating_duration_since(Instant::now());
        // A process that was paused may still find the answer waiting.
        self.stream.set_read_timeout(Some(left.max(Duration::from_millis(1))))?;
        self.stream.read(buffer)
    }
}

/// A key as `ssh-add -L` prints it.
pub fn public_key_line(key: PublicKey) -> String {
    format!("{KEY_TYPE} {}\n", BASE64.encode(key_blob(key)))
}

/// Reads one line of that form, which may end with a comment.
pub fn parse_public_key(text: &str) -> Option<PublicKey> {
    let line = Some(text.trim()).filter(|line| !line.contains('\n'))?;
    let blob = BASE64.decode(line.strip_prefix(KEY_TYPE)?.split_whitespace().next()?).ok()?;
    let key = PublicKey::from_bytes(*blob.last_chunk()?);
    (blob == key_blob(key) && key.check().is_ok()).then_some(key)
}

fn key_blob(key: PublicKey) -> Vec<u8> {
    [with_length(KEY_TYPE.as_bytes()), with_length(key.as_bytes())].concat()
}

fn with_length(bytes: &[u8]) -> Vec<u8> {
    [&(bytes.len() as u32).to_be_bytes(), bytes].concat()
}

#[cfg(test)]
mod tests {
    use super::*;
    use pbft_crypto::SecretKey;
    use std::os::unix::net::UnixListener;

    /// The result of signing through an agent that sends these bytes, and then closes the connection or hangs.
    fn sign_with_answer(answer: Vec<u8>, hangs: bool) -> Result<Signature, String> {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("agent");
        let listener = UnixListener::bind(&path).unwrap();
        std::thread::spawn(move || {
            let (mut stream, _) = listener.accept().unwrap();
            assert!(stream.read(&mut [0; 256]).unwrap() > 0);
            _ = stream.write_all(&answer);
            if hangs {
                _ = stream.read(&mut [0]);
            }
        });
        let agent = Agent { socket: Some(path), timeout: Duration::from_secs(if hangs { 1 } else { 60 }) };
        agent.sign(SecretKey::from_seed(&[1; 32]).public(), &Digest::ZERO)
    }

    #[test]
    fn only_a_valid_signature_is_returned_and_each_failure_is_named() {
        let signature = |seed| SecretKey::from_seed(&[seed; 32]).sign(&Digest::ZERO);
        let answer = |seed| with_length(&[&[SIGN_RESPONSE][..], signature(seed).as_bytes()].concat());
        assert_eq!(sign_with_answer(answer(1), false), Ok(signature(1)));
        for (answer, hangs, problem) in [
            (answer(2), false, "wrong signature"),
            (vec![0xff; 4], false, "closed the connection"),
            (answer(1)[..20].to_vec(), true, "took more than 1 s"),
        ] {
            let message = sign_with_answer(answer, hangs).unwrap_err();
            assert!(message.contains(problem), "{message}");
        }
    }

    /// The error of signing through an agent that gives the `refusal`, and then lists these keys.
    fn refused_by_agent_with(refusal: &[u8], keys: &[PublicKey]) -> String {
        let mut list = vec![IDENTITIES_ANSWER, 0, 0, 0, keys.len() as u8];
        for key in keys {
            list.extend(with_length(&key_blob(*key)));
            list.extend(with_length(b"comment"));
        }
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("agent");
        let listener = UnixListener::bind(&path).unwrap();
        let answers = [with_length(refusal), with_length(&list)];
        std::thread::spawn(move || {
            for answer in answers {
                let (mut stream, _) = listener.accept().unwrap();
                assert!(stream.read(&mut [0; 256]).unwrap() > 0);
                stream.write_all(&answer).unwrap();
            }
        });
        let agent = Agent { socket: Some(path), timeout: Duration::from_secs(60) };
        agent.sign(SecretKey::from_seed(&[1; 32]).public(), &Digest::ZERO).unwrap_err()
    }

    #[test]
    fn a_refusal_is_blamed_on_the_token_only_if_the_agent_still_lists_the_key() {
        let [own, other] = [1, 2].map(|seed| SecretKey::from_seed(&[seed; 32]).public());
        assert_eq!(refused_by_agent_with(&[5], &[other, own]), TOKEN_GONE);
        assert_eq!(refused_by_agent_with(&[], &[own]), TOKEN_GONE);
        assert_eq!(refused_by_agent_with(&[5], &[other]), KEY_MISSING);
        let message = refused_by_agent_with(&[5], &[]);
        assert!(message.starts_with(KEY_MISSING) && message.ends_with("ssh-add -X"), "{message}");
    }

    #[test]
    fn a_public_key_is_one_line_of_its_own_type() {
        let key = SecretKey::from_seed(&[1; 32]).public();
        let line = public_key_line(key);
        assert_eq!(parse_public_key(&line), Some(key));
        assert_eq!(parse_public_key(&format!("\r\n {} replica key \r\n", line.trim())), Some(key));
        for other in [line.repeat(2), line.replace("ssh-ed25519", "ssh-rsa"), line[..40].to_owned(), String::new()] {
            assert_eq!(parse_public_key(&other), None, "{other}");
        }
    }
}
