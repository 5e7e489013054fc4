//! Tests a program's confinement, and the environment in which it runs (R40).

use super::python;
use crate::epochs::wait_for_epoch;
use crate::harness::{Network, assert_contains, path};
use pbft_program::landlock_version;
use std::fs;
use std::net::{TcpListener, UdpSocket};
use std::os::unix::fs::symlink;
use std::os::unix::net::UnixListener;
use tempfile::TempDir;

/// Evaluates each operation as Python. It stores the result, so that replicas which differ get no stable checkpoint.
const PROGRAM: &str = r#"
import os, socket, tempfile, time
from pbft import serve

def execute(state, call):
    try:
        result = str(eval(call.operation))
    except PermissionError:
        result = "denied"
    state[call.operation] = result
    return result

serve("probe", execute)
"#;

fn start(options: &[&str]) -> (Network, TempDir) {
    let scripts = tempfile::tempdir().unwrap();
    let script = scripts.path().join("probe.py");
    fs::write(&script, PROGRAM).unwrap();
    (Network::start_with(None, &[&["--service", &python(&script)], options].concat()), scripts)
}

#[track_caller]
fn evaluate(network: &Network, expression: &str) -> String {
    let (_, answer) = network.json(&["call", "--timeout", "60s", expression]);
    answer["result"].as_str().unwrap_or_else(|| panic!("{expression}: {answer}")).to_owned()
}

#[test]
fn r40_a_program_reaches_no_secret_and_writes_only_temporary_files() {
    if landlock_version() == 0 {
        eprintln!("skipped: this system has no Landlock");
        return;
    }
    let (mut network, scripts) = start(&[]);
    let (net, elsewhere) = (network.folder().join("net"), scripts.path());
    network.kill_all();
    for (moved, name) in [("replica-0/keys", "vault"), ("replica-1/keys/signing.key", "key"), ("replica-2/data", "disk")] {
        fs::rename(net.join(moved), elsewhere.join(name)).unwrap();
        symlink(elsewhere.join(name), net.join(moved)).unwrap();
    }
    fs::create_dir(elsewhere.join("credentials")).unwrap();
    for file in [net.join("replica-3/data.json"), elsewhere.join("rates"), elsewhere.join("credentials/token")] {
        fs::write(file, "text").unwrap();
    }
    let shell = network.shell().with("CREDENTIALS_DIRECTORY", elsewhere.join("credentials"));
    (0..4).for_each(|replica| network.restart_in(&shell, replica));
    network.wait_for_connections();

    let _agent = UnixListener::bind(elsewhere.join("agent")).unwrap();
    let tcp = TcpListener::bind("127.0.0.1:0").unwrap();
    let udp = UdpSocket::bind("127.0.0.1:0").unwrap();
    let (tcp_port, udp_port) = (tcp.local_addr().unwrap().port(), udp.local_addr().unwrap().port());
    // Each row has the version of Landlock that it needs.
    for (version, expression, expected) in [
        (1, "open('NET/replica-3/keys/signing.key')", "denied"),
        (1, "open('NET/replica-3/config.toml')", "denied"),
        (1, "open('NET/replica-3/data/LOCK')", "denied"),
        (1, "open('NET/operator/keys/signing.key')", "denied"),
        (1, "open('NET/client-1/keys/transport.key')", "denied"),
        (1, "open('ELSEWHERE/vault/signing.key')", "denied"),
        (1, "open('ELSEWHERE/key')", "denied"),
        (1, "open('ELSEWHERE/disk/LOCK')", "denied"),
        (1, "open('ELSEWHERE/credentials/token')", "denied"),
        (1, "open(f'/proc/{os.getppid()}/environ')", "denied"),
        (1, "open(f'/proc/{os.getppid()}/mem')", "denied"),
        (1, "open('ELSEWHERE/probe.py', 'a')", "denied"),
        (1, "open('NET/replica-3/new', 'x')", "denied"),
        (1, "os.rename('NET/replica-3/data', 'NET/replica-3/moved')", "denied"),
        (3, "os.truncate('NET/replica-3/data.json', 0)", "denied"),
        (4, &format!("socket.socket().connect(('127.0.0.1', {tcp_port}))"), "denied"),
        (6, "os.kill(os.getppid(), 0)", "denied"),
        (9, "socket.socket(socket.AF_UNIX).connect('ELSEWHERE/agent')", "denied"),
        (10, &format!("socket.socket(type=socket.SOCK_DGRAM).connect(('127.0.0.1', {udp_port}))"), "denied"),
        (1, "open('NET/replica-3/data.json').read() + open('ELSEWHERE/rates').read()", "texttext"),
        (1, "tempfile.TemporaryFile().write(b'text') + open('/dev/null', 'w').write('text')", "8"),
    ] {
        if version <= landlock_version() {
            let expression = expression.replace("NET", path(&net)).replace("ELSEWHERE", path(elsewhere));
            assert_eq!(evaluate(&network, &expression), expected, "{expression}");
        }
    }
    network.succeed("status --wait-stable --timeout 60s");
}

#[test]
#[ignore = "a long scenario"]
fn r40_the_fixed_environment_begins_with_protocol_4_also_in_a_replay() {
    const SETTINGS: &str = "(time.localtime(0).tm_hour, os.environ['LC_ALL'], os.environ.get('PYTHONHASHSEED'))";
    let (mut network, _scripts) = start(&["--protocol-version", "3"]);
    let shell = network.shell().with("TZ", "EST5").with("LC_ALL", "C");
    (0..4).for_each(|replica| network.restart_in(&shell, replica));
    network.wait_for_connections();
    network.kill(3);
    assert_eq!(evaluate(&network, SETTINGS), "(19, 'C', None)");
    network.succeed("change version --protocol-version 4 --force --home net/operator");
    assert_eq!(evaluate(&network, &format!("{SETTINGS} # after")), "(0, 'C.UTF-8', '0')");

    // Replica 3 has missed both calls, and the others restart. Without replica 2, a stable checkpoint needs all of them.
    (0..4).for_each(|replica| network.restart_in(&shell, replica));
    wait_for_epoch(&network, 1, 4);
    network.kill(2);
    assert_contains(evaluate(&network, &format!("state['''{SETTINGS}'''], hash('text'), {SETTINGS}")), "(19, 'C', None)");
    network.succeed("status --wait-stable --timeout 60s");
}
