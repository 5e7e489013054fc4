//! Tests the live view's server with real processes: its guards, its traces and its controls.

use crate::harness::{Shell, assert_contains, assert_error, command, eventually, path, pbft, pbft_json};
use pbft_localnet::{Process, Signal};
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};
use tempfile::TempDir;

const TIMEOUT: Duration = Duration::from_secs(60);

/// A process that serves the live view.
struct Server {
    process: Process,
    address: String,
    token: String,
}

impl Server {
    /// Runs `pbft`, and reads the URL from this field of its `ready` event.
    fn start(arguments: &[&str], field: &str, log: PathBuf) -> Self {
        let mut process = Process::spawn(command().args(arguments).args(["-o", "json"]), log).unwrap();
        let ready: Value = eventually("the live view to be ready", || {
            assert_eq!(process.exit_status(), None, "{}", process.log());
            process.log().lines().find_map(|line| serde_json::from_str(line).ok())
        });
        let (address, token) = ready[field].as_str().unwrap().strip_prefix("http://").unwrap().split_once("/#token=").unwrap();
        Self { process, address: address.to_owned(), token: token.to_owned() }
    }

    /// The headers that the page sends.
    fn headers(&self) -> String {
        format!("Host: {0}\r\nOrigin: http://{0}\r\nAuthorization: Bearer {1}\r\n", self.address, self.token)
    }

    /// Sends a request with HTTP/1.0, so that the body has no chunks. Returns the status, and a reader at the body.
    fn send(&self, call: &str, headers: &str, body: &str) -> (u16, BufReader<TcpStream>) {
        let mut socket = TcpStream::connect(&self.address).unwrap();
        socket.set_read_timeout(Some(TIMEOUT)).unwrap();
        socket.write_all(format!("{call} HTTP/1.0\r\n{headers}Content-Length: {}\r\n\r\n{body}", body.len()).as_bytes()).unwrap();
        let mut reader = BufReader::new(socket);
        let head: Vec<String> = reader.by_ref().lines().map(Result::unwrap).take_while(|line| !line.is_empty()).collect();
        (head[0].split(' ').nth(1).unwrap().parse().unwrap(), reader)
    }

    fn try_control(&self, action: &Value) -> (u16, Value) {
        let (status, body) = self.send("POST /api/control", &self.headers(), &action.to_string());
        (status, serde_json::from_reader(body).unwrap())
    }

    #[track_caller]
    fn control(&self, action: Value) -> Value {
        let (status, answer) = self.try_control(&action);
        assert_eq!(status, 200, "{action}: {answer}");
        answer
    }

    /// Repeats a put until it is answered, because the page's timeout is short for a busy machine.
    fn put(&self) -> Value {
        self.retry(&json!({ "action": "put", "key": "colour", "value": "blue" }))
    }

    /// The page gives up on a request sooner than a slow machine may answer.
    fn retry(&self, request: &Value) -> Value {
        eventually("a request to succeed", || Some(self.try_control(request)).filter(|(status, _)| *status == 200)).1
    }

    fn stream(&self) -> Stream {
        let (status, reader) = self.send("GET /api/stream", &self.headers(), "");
        assert_eq!(status, 200);
        Stream { reader, state: Value::Null, messages: BTreeMap::new(), events: Vec::new() }
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        let _ = self.process.signal(Signal::TERM);
        let _ = self.process.wait();
    }
}

/// Everything that a stream has delivered.
struct Stream {
    reader: BufReader<TcpStream>,
    state: Value,
    messages: BTreeMap<u64, Value>,
    events: Vec<Value>,
}

impl Stream {
    #[track_caller]
    fn wait_for(&mut self, name: &str, condition: impl Fn(&Self) -> bool) {
        let began = Instant::now();
        while !condition(self) {
            assert!(began.elapsed() < TIMEOUT, "timed out waiting for {name}: {} {:?}", self.state, self.events);
            let line: Value = serde_json::from_str(&self.reader.by_ref().lines().next().unwrap().unwrap()).unwrap();
            match line["type"].as_str().unwrap() {
                "state" => self.state = line,
                "event" => self.events.push(line),
                _ => self.messages.extend(list(&line["messages"]).iter().map(|one| (one["id"].as_u64().unwrap(), one.clone()))),
            }
        }
    }

    /// Waits until there are `count` replicas, and `field` is true of each.
    #[track_caller]
    fn wait_for_all(&mut self, count: usize, field: &str) {
        self.wait_for(field, |stream| list(&stream.state["replicas"]).iter().filter(|one| one[field] == true).count() == count);
    }

    /// Waits until `count` parties have sent a message of this kind, and it has arrived if the receiver is traced.
    #[track_caller]
    fn wait_for_senders(&mut self, kind: &str, sequence: &Value, count: usize) {
        let is_wanted = |one: &&Value| {
            one["kind"] == kind
                && one["sequence"] == *sequence
                && (one["received"].is_u64() || ["request", "reply"].contains(&kind))
        };
        self.wait_for(kind, |stream| {
            stream.messages.values().filter(is_wanted).map(|one| one["from"].to_string()).collect::<BTreeSet<_>>().len() >= count
        });
    }
}

fn list(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}

/// Starts a devnet in `net`. Its long timers keep a slow machine from causing view changes.
fn devnet() -> (TempDir, Server) {
    let folder = tempfile::tempdir().unwrap();
    let home = folder.path().join("net");
    let arguments =
        ["devnet", "--home", path(&home), "--base-port", "0", "--profile", "wan", "--web", "--web-listen", "127.0.0.1:0"];
    let server = Server::start(&arguments, "web", folder.path().join("devnet.log"));
    (folder, server)
}

fn read_only(folder: &Path) -> Server {
    let home = folder.join("net/client-1");
    Server::start(&["web", "--home", path(&home), "--listen", "127.0.0.1:0"], "url", folder.join("web.log"))
}

#[test]
fn the_server_leaves_loopback_only_if_that_is_allowed() {
    let folder = tempfile::tempdir().unwrap();
    let shell = Shell::new(folder.path());
    shell.succeed("testnet --replicas 4 --output net");
    for line in ["web --home net/client-0 --listen", "devnet --home new --base-port 0 --web --web-listen"] {
        assert_contains(shell.fail(&format!("{line} 0.0.0.0:0"), 2, "Usage"), "SSH tunnel, or give --allow-unencrypted");
    }
    assert!(!shell.path("new").exists());

    let home = shell.path("net/client-0");
    let arguments = ["web", "--home", path(&home), "--listen", "0.0.0.0:0", "--allow-unencrypted"];
    let server = Server::start(&arguments, "url", shell.path("web.log"));
    assert!(server.address.starts_with("127.0.0.1:"), "{}", server.address);
}

#[test]
fn the_server_refuses_strangers_and_bad_controls() {
    let (folder, devnet) = devnet();
    let viewer = read_only(folder.path());
    let kill = r#"{"action":"kill","replica":0}"#;
    for server in [&devnet, &viewer] {
        let own = server.headers();
        let wrong_token = own.replace(&server.token, &"0".repeat(32));
        for (headers, status) in [
            (format!("Host: {}\r\n", server.address), 401),
            (wrong_token.clone(), 401),
            (own.replace("127.0.0.1", "site.example"), 403),
            (own.replace("http://127.0.0.1", "http://site.example"), 403),
        ] {
            for (call, body) in [("POST /api/control", kill), ("GET /api/stream", ""), ("GET /api/evidence/0", "")] {
                assert_eq!(server.send(call, &headers, body).0, status, "{call} {headers}");
            }
        }
        assert_eq!(server.send("POST /api/control", &own, &" ".repeat((16 << 10) + 1)).0, 413);
        assert_eq!(server.send("GET /", &wrong_token, "").0, 200);
        assert_eq!(server.send("GET /../genesis.toml", &own, "").0, 404);
    }
    assert_eq!(viewer.send("POST /api/control", &viewer.headers(), kill).0, 403);
    for action in [
        json!({ "action": "kill" }),
        json!({ "action": "kill", "replica": 4 }),
        json!({ "action": "cut", "a": 1, "b": 1 }),
        json!({ "action": "lie", "replica": 0, "strategy": "fib" }),
    ] {
        assert_eq!(devnet.try_control(&action).0, 400, "{action}");
    }
    let mut stream = viewer.stream();
    stream.wait_for_all(4, "reachable");
    assert_eq!((&stream.state["mode"], &stream.state["replicas"][0]["process"]), (&json!("cluster"), &Value::Null));
    assert_error(pbft_json(&["devnet", "--web", "--replicas", "11"]), 2, "Usage");

    let shell = Shell::new(folder.path());
    let keys = shell.succeed("key show --home net/client-1");
    shell.succeed(&format!("client revoke {} --home net/operator", keys["signing_key"].as_str().unwrap()));
    stream.wait_for("the page to blame only its own client", |stream| {
        let [only] = list(&stream.state["findings"]) else { return false };
        only["code"] == "RefusesClient" && only["severity"] == "critical"
    });
}

#[test]
#[ignore = "a long scenario"]
fn r36_the_page_shows_a_proposal_until_it_is_withdrawn() {
    let (folder, server) = devnet();
    let shell = Shell::new(folder.path()).with("PBFT_HOME", "net/operator");
    shell.write("second.toml", shell.line("keygen --output second").text());
    shell.succeed("operator add second.toml --threshold 2");
    let posted = shell.succeed("change quota 4GiB --post");
    let id = posted["digest"].as_str().unwrap();
    let is_shown = |stream: &Stream| stream.state["findings"].to_string().contains(id);
    let mut stream = server.stream();
    stream.wait_for("the proposal", is_shown);
    shell.succeed(&format!("proposal withdraw {id}"));
    stream.wait_for("its withdrawal", |stream| !is_shown(stream));
}

#[test]
fn a_put_is_traced_and_an_equivocating_primary_leaves_evidence() {
    let (folder, server) = devnet();
    let mut stream = server.stream();
    stream.wait_for_all(4, "traced");
    let sequence = &server.put()["sequence"];
    for (kind, senders) in [("request", 1), ("pre-prepare", 1), ("prepare", 2), ("commit", 3), ("reply", 2)] {
        stream.wait_for_senders(kind, sequence, senders);
    }
    assert!(stream.messages.values().any(|one| one["kind"] == "request" && one["fields"]["operation"] == "put colour = blue"));
    assert_eq!(server.retry(&json!({ "action": "get", "key": "colour" }))["value"], "blue");

    let primary = list(&stream.state["replicas"]).iter().find(|one| one["role"] == "primary").unwrap()["id"].clone();
    server.control(json!({ "action": "lie", "replica": primary, "strategy": "equivocate" }));
    server.put();
    let find = |stream: &Stream| list(&stream.state["evidence"]).iter().find(|one| one["kind"] == "two_pre_prepares").cloned();
    let recipients = |evidence: Value| list(&evidence["statements"]).iter().map(|one| list(&one["sent_to"]).len()).collect();
    stream.wait_for("evidence with its recipients", |stream| find(stream).map(recipients) == Some(BTreeSet::from([1, 2])));
    stream.wait_for("the reason", |stream| stream.events.iter().any(|event| event["kind"] == "view_change"));
    let evidence = find(&stream).unwrap();
    let [one, other] = list(&evidence["statements"]) else { panic!("{evidence}") };
    assert!(evidence["accused"] == primary && one["digest"] != other["digest"], "{evidence}");

    let (file, mut bytes) = (folder.path().join("proof.evidence"), Vec::new());
    let call = format!("GET /api/evidence/{}", evidence["id"].as_str().unwrap());
    server.send(&call, &server.headers(), "").1.read_to_end(&mut bytes).unwrap();
    fs::write(&file, bytes).unwrap();
    let verified = pbft(&["evidence", "verify", path(&file), "--genesis", path(&folder.path().join("net/genesis.toml"))]);
    assert_eq!(verified.code, 0, "{verified:?}");
}

#[test]
#[ignore = "a long scenario"]
fn members_are_added_and_replaced_and_reset_repairs_too_many_faults() {
    let (_folder, server) = devnet();
    let mut stream = server.stream();
    stream.wait_for_all(4, "traced");
    let old_key = stream.state["members"][2]["key"].clone();
    server.control(json!({ "action": "add" }));
    server.control(json!({ "action": "replace", "replica": 2 }));
    stream.wait_for("the second epoch", |stream| stream.state["epoch"] == 2);
    stream.wait_for_all(5, "traced");
    assert_ne!(stream.state["members"][2]["key"], old_key);

    for (action, replica) in [("kill", 1), ("pause", 3), ("isolate", 4)] {
        server.control(json!({ "action": action, "replica": replica }));
    }
    stream.wait_for("three faults", |stream| stream.state["faults"] == 3);
    server.control(json!({ "action": "reset" }));
    stream.wait_for("no faults", |stream| stream.state["faults"] == 0);
    stream.wait_for_senders("reply", &server.put()["sequence"], 2);
}

#[test]
#[ignore = "a long scenario"]
fn a_cluster_that_is_down_never_looks_healthy() {
    let mut network = crate::harness::Network::start(None);
    network.kill_all();
    let viewer = read_only(network.folder());
    viewer.stream().wait_for("the diagnosis", |stream| {
        assert_ne!(stream.state["findings"], json!([]));
        stream.state["findings"][0]["code"] == "NoQuorum"
    });
}

#[test]
fn the_page_calls_a_program_and_a_new_member_runs_it() {
    let folder = tempfile::tempdir().unwrap();
    let (home, ledger) = (folder.path().join("net"), crate::program::ledger());
    let devnet =
        ["devnet", "--home", path(&home), "--base-port", "0", "--web", "--web-listen", "127.0.0.1:0", "--service", &ledger];
    let server = Server::start(&devnet, "web", folder.path().join("devnet.log"));
    let send = |action: &str, operation: &str| server.retry(&json!({ "action": action, "operation": operation }));
    assert_eq!(send("call", "open")["value"], "1000");
    assert_contains(send("call", "pay bob 1001")["text"].as_str().unwrap(), "The service refused it: insufficient funds");
    assert_eq!(server.try_control(&json!({ "action": "put", "key": "a", "value": "b" })).0, 400);
    server.control(json!({ "action": "add" }));
    assert_eq!(send("read", "balance")["value"], "1000");
}
