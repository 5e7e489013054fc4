//! Searches for the costliest request of each command, and measures how long it makes another client wait (R19).
//!
//! Each kind of data gets a cluster of four real replicas. For each command, `search` finds the size at which one request takes
//! longest. One client then floods the cluster with that request, and with the smallest, while another puts one key at a time.
//! From store version 3 on, the two are in different accounts, and the first may compact only in the row that measures compactions.
//!
//! Usage: `cargo bench -p pbft-tests --bench costliest -- [WORD...]`. Only the rows whose names hold every word are measured.
//! `PBFT_STORE_VERSION` selects another store version than the newest, and `PBFT_BINARIES` other programs.

// A panic ends the benchmark.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, clippy::indexing_slicing, clippy::arithmetic_side_effects)]

mod bystander;
mod commands;
mod data;
mod flood;
mod search;

use bystander::{Bystander, Waits};
use commands::{COMMANDS, Kind};
use data::{DATA, Data};
use flood::{QUESTIONS, flood_with_questions, flood_with_requests};
use pbft_client::Client;
use pbft_message::{ClientRole, MembershipOperation};
use pbft_services::kv::NEWEST_STORE_VERSION;
use pbft_tests::{Keys, Network, Plan, pbft};
use search::search;
use std::fs::write;
use std::path::PathBuf;
use std::time::Duration;
use tokio::time::sleep;

const SNAPSHOT_TIME: Duration = Duration::from_secs(3);

/// A cluster that holds one kind of data, and its clients.
struct Stage {
    network: Network,
    writer: Client,
    reader: Client,
    bystander: Bystander,
    operator: PathBuf,
    has_accounts: bool,
}

impl Stage {
    async fn start(data: Data, store_version: u32) -> Self {
        let network = Network::started(&Plan { store_version, ..Plan::of(4) }).await;
        let keys = Keys::generate().unwrap();
        let add = MembershipOperation::Add { client: keys.client_entry(), role: ClientRole::Read };
        let operator = network.operator_home();
        Client::open(&operator).unwrap().request(vec![add.encode()]).await.unwrap();
        let (writer, bystander) = (network.client(0), Bystander::connect(&network));
        data.fill(&writer).await;
        // The checkpoint and the snapshot of the new data would count against the first command.
        network.wait_for_agreement(&bystander.client, &network.ids()).await;
        sleep(SNAPSHOT_TIME).await;
        let stage =
            Self { reader: network.client_with(keys), network, writer, bystander, operator, has_accounts: store_version >= 3 };
        stage.separate_accounts();
        stage
    }

    /// The flooding clients stay in the account `default`.
    fn separate_accounts(&self) {
        let home = self.network.client_home(1);
        let keys = home.join("public.toml");
        write(&keys, pbft().args(["key", "show", "--home"]).arg(&home).output().unwrap().stdout).unwrap();
        self.change_policy(&["create", "bystander", "--read-write", "bystander", "--prefix", "--key", keys.to_str().unwrap()]);
        self.change_policy(&["revoke", "default", "--compact", "--write", "bystander", "--prefix"]);
    }

    fn change_policy(&self, words: &[&str]) {
        if self.has_accounts {
            let output = pbft().arg("account").args(words).arg("--home").arg(&self.operator).output().unwrap();
            assert!(output.status.success(), "{output:?}");
        }
    }

    async fn view_changes(&self) -> u64 {
        self.network
            .reports(&self.bystander.client)
            .await
            .values()
            .map(|report| report.view_changes)
            .max()
            .expect("a replica answers")
    }

    /// The columns for a command: the costliest size, the time of that request alone, and the bystander's waits.
    async fn measure(&self, data: Data, kind: &Kind) -> (String, Waits) {
        if kind.is_compaction() {
            self.change_policy(&["grant", "default", "--compact"]);
        }
        let client = if kind.is_read(data) { &self.reader } else { &self.writer };
        let (size, time) = search(client, data, kind).await;
        let mut waits = Waits::default();
        for size in [size, 1] {
            waits = waits.worst(self.bystander.time_puts(flood_with_requests(client, data, kind, size)).await);
        }
        if kind.is_compaction() {
            self.change_policy(&["revoke", "default", "--compact"]);
        }
        (format!("{size} | {} ms", time.as_millis()), waits)
    }
}

#[tokio::main]
async fn main() {
    let words: Vec<String> = std::env::args().skip(1).filter(|word| !word.starts_with("--")).collect();
    let store_version = std::env::var("PBFT_STORE_VERSION").map_or(NEWEST_STORE_VERSION, |text| text.parse().expect("a number"));
    println!("| data | command | costliest size | one request | another client's median put | its slowest | view changes |");
    println!("|---|---|---|---|---|---|---|");
    for data in DATA {
        let is_wanted = |name: &str| words.iter().all(|word| format!("{} {name}", data.name).contains(word));
        let kinds: Vec<&Kind> =
            COMMANDS.iter().filter(|kind| kind.needs_leases == data.has_leases && is_wanted(kind.name)).collect();
        let questions: Vec<_> = QUESTIONS.into_iter().filter(|question| !data.has_leases && is_wanted(question.name())).collect();
        if kinds.is_empty() && questions.is_empty() {
            continue;
        }
        let stage = Stage::start(data, store_version).await;
        let mut changes = stage.view_changes().await;
        let mut print = async |name: &str, (columns, waits): (String, Waits)| {
            let before = std::mem::replace(&mut changes, stage.view_changes().await);
            let waits = format!("{} ms | {} ms", waits.median.as_millis(), waits.slowest.as_millis());
            println!("| {} | {name} | {columns} | {waits} | {} |", data.name, changes - before);
        };
        for question in questions {
            let waits = stage.bystander.time_puts(flood_with_questions(&stage.reader, data, question)).await;
            print(question.name(), ("- | -".to_owned(), waits)).await;
        }
        for kind in kinds {
            print(kind.name, stage.measure(data, kind).await).await;
        }
    }
}
