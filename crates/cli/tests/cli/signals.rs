//! Tests that a signal leaves no temporary file behind, and ends a command as it would without one.

use crate::harness::{Shell, command, consecutive_ports, eventually};
use std::net::UdpSocket;
use std::os::unix::process::ExitStatusExt;
use std::process::{Child, Command, Stdio};
use tempfile::TempDir;

/// A request to these replicas waits, because they never answer.
struct SilentCluster {
    shell: Shell,
    sockets: Vec<UdpSocket>,
    folder: TempDir,
}

impl SilentCluster {
    fn new() -> Self {
        let folder = tempfile::tempdir().unwrap();
        let shell = Shell::new(folder.path());
        let addresses = consecutive_ports(4);
        shell.succeed(&format!("testnet --replicas 4 --output net --base-port {}", addresses[0].port()));
        shell.script("mkdir receipts");
        let sockets = addresses.iter().map(|address| UdpSocket::bind(address).unwrap()).collect();
        Self { shell, sockets, folder }
    }

    /// Starts a request with a receipt, and waits until it connects.
    fn request(&self, mut pbft: Command) -> Child {
        pbft.args(["put", "key", "value", "--home", "net/client-0", "--timeout", "60s", "--receipt", "receipts/put"]);
        let child = pbft.current_dir(self.folder.path()).stdout(Stdio::null()).stderr(Stdio::null()).spawn().unwrap();
        self.sockets[0].set_nonblocking(true).unwrap();
        eventually("the first packet", || self.sockets[0].recv(&mut [0; 2048]).ok());
        assert!(self.shell.script("ls -A receipts").starts_with("pbft-temporary-"));
        child
    }
}

#[test]
fn a_signal_removes_the_unfinished_file_and_keeps_its_exit_status() {
    for (name, code, signal) in [("INT", Some(130), None), ("TERM", None, Some(15)), ("HUP", None, Some(1))] {
        let cluster = SilentCluster::new();
        // The test itself may run under nohup.
        let mut pbft = Command::new("env");
        pbft.arg("--default-signal").arg(command().get_program());
        let mut request = cluster.request(pbft);
        cluster.shell.script(&format!("kill -{name} {}", request.id()));
        let status = request.wait().unwrap();
        assert_eq!((status.code(), status.signal()), (code, signal), "SIG{name}");
        assert_eq!(cluster.shell.script("ls -A receipts"), "", "SIG{name}");
    }
}

#[test]
fn a_command_under_nohup_survives_sighup() {
    let cluster = SilentCluster::new();
    let mut pbft = Command::new("nohup");
    pbft.arg(command().get_program());
    let mut request = cluster.request(pbft);
    cluster.shell.script(&format!("kill -HUP {0}; sleep 0.2; kill -TERM {0}", request.id()));
    assert_eq!(request.wait().unwrap().signal(), Some(15));
    assert_eq!(cluster.shell.script("ls -A receipts"), "");
}
