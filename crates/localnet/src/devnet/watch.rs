//! Prints what happens in a running devnet: exits, proven lies, a program's output and the replicas' status.

use super::display::StatusDisplay;
use super::events::{self, Event, Rates};
use super::program_output::ProgramOutput;
use crate::control::Testbed;
use crate::{Cluster, ClusterStatus, QUERY_TIMEOUT};
use pbft_admin::diagnosis::evidence::describe_kind;
use pbft_client::Client;
use pbft_os::ExitCode;
use pbft_os::command::failure::Failure;
use pbft_os::command::output::{Format, print_json};
use pbft_text::escape;
use std::cell::RefCell;
use std::collections::BTreeSet;
use std::time::Duration;

const STATUS_INTERVAL: Duration = Duration::from_secs(1);
const OUTPUT_INTERVAL: Duration = Duration::from_millis(100);

/// Never returns.
pub async fn watch(
    cluster: &RefCell<&mut Cluster>,
    client: &Client,
    testbed: &Testbed<'_, '_>,
    mut output: ProgramOutput,
    format: Format,
) -> Result<ExitCode, Failure> {
    let mut display = StatusDisplay::new();
    let mut rates = Rates::default();
    let mut interval = tokio::time::interval(STATUS_INTERVAL);
    let mut known_evidence = 0;
    let mut announced = BTreeSet::new();
    loop {
        for said in output.read() {
            match format {
                Format::Json => print_json(&Event::Program(said)),
                Format::Table => display.print(&said.to_string()),
            }
        }
        if tokio::time::timeout(OUTPUT_INTERVAL, interval.tick()).await.is_err() {
            continue;
        }
        while let Some((replica, reason)) = cluster.borrow_mut().take_exited() {
            match format {
                Format::Json => print_json(&Event::ReplicaExited { replica, reason }),
                Format::Table => display.print(&format!("replica {replica} {}", escape(&reason))),
            }
        }
        let status = ClusterStatus::query(client, QUERY_TIMEOUT).await;
        let evidence = status.reports.values().map(|report| report.evidence).fold(0, u64::saturating_add);
        if evidence != known_evidence {
            known_evidence = evidence;
            let offences = testbed.offences().await;
            for &(replica, kind) in offences.difference(&announced) {
                match format {
                    Format::Json => print_json(&Event::Evidence { replica, kind }),
                    Format::Table => {
                        display.print(&format!("replica {replica} is proven to have lied: it signed {}", describe_kind(kind)));
                    }
                }
            }
            announced.extend(offences);
        }
        let status = events::status(client.chain().head().amended(), &status, &testbed.liars(), &mut rates);
        match format {
            Format::Json => print_json(&Event::Status { replicas: status }),
            Format::Table => display.show(&status),
        }
    }
}
