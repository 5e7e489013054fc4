//! Uses strace to check that replicas sync their journals. Crash tests cannot show this: unsynced writes survive SIGKILL.

use pbft_tests::{Network, Plan, put_command};
use std::io::{BufRead, BufReader};
use std::process::{Command, Stdio};

/// The number of puts. They are sequential, so no two share a sync.
const PUTS: usize = 20;

/// A replica syncs its vote before the client gets an answer (R15). One replica is killed, so every put needs all the others.
#[tokio::test(flavor = "multi_thread")]
async fn r15_a_quorum_syncs_its_journals_for_every_answer() {
    let mut network = Network::started(&Plan::of(4)).await;
    let client = network.client(0);
    let put = async || client.request(vec![put_command("a key", "value")]).await.unwrap();
    put().await;
    let mut voters = network.ids();
    network.kill(voters.pop().unwrap());

    let file = tempfile::NamedTempFile::new().unwrap();
    let processes = voters.iter().flat_map(|id| ["-p".to_owned(), network.process_id(*id).to_string()]);
    let mut tracer = Command::new("strace");
    tracer.args(["-f", "-y", "-e", "trace=fdatasync,fsync", "-o"]).arg(file.path()).args(processes).stderr(Stdio::piped());
    let Ok(mut tracer) = tracer.spawn() else { return println!("SKIPPED: no strace, so nothing was tested") };
    // Keep the pipe open until the end: strace also reports threads that start later.
    let mut output = BufReader::new(tracer.stderr.take().unwrap()).lines().map_while(Result::ok);
    if output.by_ref().filter(|line| line.contains("attached")).take(voters.len()).count() < voters.len() {
        return println!("SKIPPED: strace may not attach to other processes, so nothing was tested");
    }
    for _ in 0..PUTS {
        put().await;
    }
    tracer.kill().unwrap();
    tracer.wait().unwrap();
    let calls = std::fs::read_to_string(file.path()).unwrap();
    let journals = voters.iter().map(|id| network.home(*id).canonicalize().unwrap().join("data/journal-"));
    let synced: Vec<usize> = journals.map(|journal| calls.matches(journal.to_str().unwrap()).count()).collect();
    // Each put needs two prepares and three commits.
    assert!(synced.iter().all(|count| *count >= PUTS) && synced.iter().sum::<usize>() >= 5 * PUTS, "{synced:?}:\n{calls}");
}
