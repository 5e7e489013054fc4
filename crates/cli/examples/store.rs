//! A write, a lock, a transaction, a read and a watch. Run it as `store net/client-0` against a cluster created by `pbft testnet`.

use pbft_client::Client;
use pbft_kv::{Lease, Lock, Store, Watch};
use pbft_services::kv::{Action, Command, KeyRange, Put, Transaction};
use std::error::Error;
use std::path::Path;
use std::time::Duration;

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let home = std::env::args().nth(1).ok_or("usage: store CLIENT-FOLDER")?;
    run(Path::new(&home), |line| println!("{line}")).await
}

/// Takes a job from "waiting" to "done" under a lock, and prints its current state and its history.
pub async fn run(home: &Path, mut print: impl FnMut(String)) -> Result<(), Box<dyn Error>> {
    let client = Client::open(home)?;
    client.wait_for_quorum(Duration::from_secs(30)).await?;
    let store = Store::new(client.clone());
    let created = store.put("jobs/1", "waiting").await?;

    // A holder can be paused for longer than its lease, so the write is conditional on the lock.
    let lock = Lock::acquire(Lease::grant(&store, 60).await?, "worker").await?;
    let success = vec![Action::Put(Put::new("jobs/1", "done"))];
    let finish = Transaction { conditions: vec![lock.guard()], success, failure: Vec::new() };
    store.execute(&Command::Transaction(vec![finish])).await?;
    lock.release().await?;

    let current = store.get("jobs/1").await?.ok_or("the job was deleted")?;
    print(format!("jobs/1 is {}", String::from_utf8_lossy(&current.value)));

    // A watch can start in the past. This one replays the job's history up to its last change.
    let mut watch = Watch::new(&store, KeyRange::prefix("jobs/"), created);
    while watch.position() <= current.mod_revision {
        for job in watch.next().await?.events.into_iter().filter_map(|event| event.entry) {
            print(format!("revision {}: {}", job.mod_revision, String::from_utf8_lossy(&job.value)));
        }
    }
    client.close().await;
    Ok(())
}
