//! A replica whose signer refuses, hangs, lies or is slow. The signer is a mock of `ssh-agent` that holds the replica's key.

use crate::{finish_and_audit, replica, start_under_load};
use pbft_crypto::{Digest, SecretKey};
use pbft_message::TimeoutCause;
use pbft_os::agent::public_key_line;
use pbft_tests::{Network, Plan, eventually, pbftd};
use std::io::{Read, Write};
use std::os::unix::net::{UnixListener, UnixStream};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use std::{fs, thread};

#[derive(Clone, Copy, Debug)]
enum Behaviour {
    Correct,
    Slow,
    Refuses,
    Hangs,
    Lies,
}

struct MockAgent {
    socket: String,
    behaviour: Arc<Mutex<Behaviour>>,
}

impl MockAgent {
    /// Moves the signing key of replica 0 into a new agent.
    fn start(network: &Network) -> Self {
        let key = network.replica_keys(replica(0)).signing.clone();
        let home = network.home(replica(0));
        fs::write(home.join("keys/signing.key"), public_key_line(key.public())).unwrap();
        let agent = Self { socket: home.join("agent").display().to_string(), behaviour: Arc::new(Mutex::new(Behaviour::Correct)) };
        let (listener, behaviour) = (UnixListener::bind(&agent.socket).unwrap(), agent.behaviour.clone());
        thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                let (key, behaviour) = (key.clone(), *behaviour.lock().unwrap());
                thread::spawn(move || serve(stream, &key, behaviour));
            }
        });
        agent
    }

    fn set(&self, behaviour: Behaviour) {
        *self.behaviour.lock().unwrap() = behaviour;
    }
}

fn with_length(bytes: &[u8]) -> Vec<u8> {
    [&(bytes.len() as u32).to_be_bytes(), bytes].concat()
}

fn serve(mut stream: UnixStream, key: &SecretKey, behaviour: Behaviour) -> std::io::Result<()> {
    let mut length = [0; 4];
    stream.read_exact(&mut length)?;
    let mut request = vec![0; u32::from_be_bytes(length) as usize];
    stream.read_exact(&mut request)?;
    let typed = |bytes: &[u8]| with_length(&[with_length(b"ssh-ed25519"), with_length(bytes)].concat());
    // A request to sign ends with the message and four bytes of flags.
    let Some(tail) = request.last_chunk::<36>() else {
        return stream.write_all(&with_length(&[vec![12, 0, 0, 0, 1], typed(key.public().as_bytes()), with_length(b"")].concat()));
    };
    let mut digest = Digest::from_bytes(*tail.first_chunk().unwrap());
    match behaviour {
        Behaviour::Correct => {}
        Behaviour::Slow => thread::sleep(Duration::from_millis(114)),
        Behaviour::Refuses => return stream.write_all(&with_length(&[5])),
        Behaviour::Hangs => return stream.read_exact(&mut length),
        Behaviour::Lies => digest = Digest::ZERO,
    }
    stream.write_all(&with_length(&[vec![14], typed(key.sign(&digest).as_bytes())].concat()))
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "a long scenario"]
async fn a_signer_that_refuses_hangs_or_lies_stops_its_replica_like_a_crash() {
    let (mut network, observer, mut load) = start_under_load(&Plan::of(4), 71, 10).await;
    let id = replica(0);
    network.kill(id);
    let agent = MockAgent::start(&network);
    for (behaviour, cause) in
        [(Behaviour::Lies, "a wrong signature"), (Behaviour::Refuses, "refused to sign"), (Behaviour::Hangs, "took more than 5 s")]
    {
        network.start_with(id, &[("SSH_AUTH_SOCK", &agent.socket)]);
        network.wait_for_connections().await;
        load.wait_for_answers(10).await;
        agent.set(behaviour);
        eventually("the replica stops", async || (!network.is_running(id)).then_some(())).await;
        let log = network.log(id);
        assert!(log.contains("event=\"signer_failed\"") && log.contains(cause), "{behaviour:?}: {log}");
        assert_eq!(network.exit_code(id), Some(6));
        agent.set(Behaviour::Correct);
    }
    network.start_with(id, &[("SSH_AUTH_SOCK", &agent.socket)]);
    load.wait_for_answers(10).await;
    finish_and_audit(&mut network, &observer, load).await;
}

#[tokio::test]
async fn the_check_refuses_a_signer_that_is_absent_or_too_slow_for_a_view_change() {
    let mut plan = Plan::of(4);
    // This allows a signature 97 ms: enough for a busy machine, and too little for the slow agent.
    plan.timing.base_timeout = Duration::from_secs(50);
    plan.timing.max_timeout = Duration::from_secs(80);
    let network = Network::new(&plan).await;
    let agent = MockAgent::start(&network);
    let run = |command: &str, socket: &str| {
        let output = pbftd().args([command, "--home"]).arg(network.home(replica(0))).env("SSH_AUTH_SOCK", socket).output().unwrap();
        (output.status.code().unwrap(), String::from_utf8(output.stderr).unwrap())
    };
    assert_eq!(run("check", &agent.socket).0, 0);
    agent.set(Behaviour::Slow);
    // systemd restarts the replica after exit code 6, by when the agent may be back.
    for (command, socket, code, cause) in [
        ("check", agent.socket.as_str(), 3, "too slow for a view change"),
        ("check", "", 6, "SSH_AUTH_SOCK"),
        ("start", "", 6, "SSH_AUTH_SOCK"),
    ] {
        let (found, message) = run(command, socket);
        assert!(found == code && message.contains(cause), "{command} exited with {found}: {message}");
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "a long scenario"]
async fn a_signer_that_becomes_slow_is_named_in_the_log_the_metrics_and_the_timeout_report() {
    let (mut network, observer, mut load) = start_under_load(&Plan::of(4), 72, 10).await;
    let id = replica(0);
    network.kill(id);
    let agent = MockAgent::start(&network);
    network.start_with(id, &[("SSH_AUTH_SOCK", &agent.socket)]);
    network.wait_for_connections().await;
    load.wait_for_answers(10).await;

    agent.set(Behaviour::Slow);
    eventually("the log names the signer", async || network.log(id).contains("event=\"signer_slow\"").then_some(())).await;
    let is_flagged = async || network.page(id, "/metrics").await.unwrap().body.contains("\npbft_signer_slow 1");
    eventually("the metrics name the signer", async || is_flagged().await.then_some(())).await;
    eventually("the report names the signer", async || {
        let causes = observer.timeout_reports(Duration::from_secs(5)).await.remove(&id)?.causes;
        matches!(causes.first(), Some(TimeoutCause::SlowSigner(114..))).then_some(())
    })
    .await;

    agent.set(Behaviour::Correct);
    eventually("the signer recovers", async || network.log(id).contains("event=\"signer_recovered\"").then_some(())).await;
    finish_and_audit(&mut network, &observer, load).await;
}
