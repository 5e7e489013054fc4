//! Follows the replicas' logs for view changes, because only a replica knows why it left a view.

use crate::live_view::hub::Hub;
use crate::live_view::now;
use pbft_client::Client;
use pbft_message::{ReplicaId, View};
use serde::Deserialize;
use std::collections::BTreeMap;
use std::fs::File;
use std::io::{Read, Seek, SeekFrom};
use std::path::{Path, PathBuf};
use std::time::Duration;

const POLL_INTERVAL: Duration = Duration::from_millis(80);
/// Maximum number of bytes read from one log at a time.
const MAX_READ: u64 = 256 << 10;
/// A minute in microseconds.
const MINUTE: u64 = 60_000_000;

#[derive(Deserialize)]
struct Line {
    timestamp: String,
    event: String,
    view: View,
    reason: Option<String>,
    primary: Option<ReplicaId>,
}

/// Publishes the view changes that are logged from now on. Never returns.
pub async fn follow_logs(hub: &Hub, client: &Client, logs: impl Fn() -> Vec<(ReplicaId, PathBuf)>) {
    let length = |path: &Path| path.metadata().map_or(0, |metadata| metadata.len());
    let mut offsets: BTreeMap<PathBuf, u64> = logs().into_iter().map(|(_, path)| (path.clone(), length(&path))).collect();
    let mut entered = None;
    loop {
        tokio::time::sleep(POLL_INTERVAL).await;
        let mut lines = Vec::new();
        for (id, path) in logs() {
            let bytes = read_lines(&path, offsets.entry(path.clone()).or_default()).unwrap_or_default();
            let parsed = bytes.split(|byte| *byte == b'\n').filter_map(|line| serde_json::from_slice::<Line>(line).ok());
            lines.extend(parsed.map(|line| (recent_time(&line.timestamp, now()).unwrap_or_else(now), id, line)));
        }
        let epoch = client.chain().epoch(); // views start again in each epoch
        lines.sort_by_key(|(time, _, _)| *time);
        for (time, id, Line { event, view, reason, primary, .. }) in lines {
            match (event.as_str(), reason, primary) {
                ("view_change", Some(reason), _) => {
                    hub.event(time, "view_change", Some(id), Some(view), &format!("Replica {id} asks for view {view}: {reason}."));
                }
                ("view_entered", _, Some(primary)) if Some((epoch, view)) > entered => {
                    entered = Some((epoch, view));
                    hub.event(
                        time,
                        "new_view",
                        Some(primary),
                        Some(view),
                        &format!("View {view} begins: replica {primary} is primary."),
                    );
                }
                _ => {}
            }
        }
    }
}

/// Reads the complete lines after `offset`, and advances it.
fn read_lines(path: &Path, offset: &mut u64) -> Option<Vec<u8>> {
    let (mut file, mut bytes) = (File::open(path).ok()?, Vec::new());
    file.seek(SeekFrom::Start(*offset)).ok()?;
    let is_full = file.take(MAX_READ).read_to_end(&mut bytes).ok()? as u64 == MAX_READ;
    let end = bytes.iter().rposition(|byte| *byte == b'\n').map(|last| last.saturating_add(1));
    bytes.truncate(end.or(is_full.then_some(bytes.len()))?);
    *offset = offset.saturating_add(bytes.len() as u64);
    Some(bytes)
}

/// The time of an RFC 3339 timestamp from the last minute, which its seconds determine.
fn recent_time(timestamp: &str, now: u64) -> Option<u64> {
    let seconds: f64 = timestamp.strip_suffix('Z')?.rsplit(':').next()?.parse().ok()?;
    let age = now.checked_sub((seconds * 1e6).round() as u64)? % MINUTE;
    now.checked_sub(age)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_timestamp_is_placed_in_the_last_minute() {
        let now = 5 * MINUTE + 2_000_000;
        assert_eq!(recent_time("1970-01-01T00:05:01.500000Z", now), Some(now - 500_000));
        assert_eq!(recent_time("1970-01-01T00:04:59.999999Z", now), Some(5 * MINUTE - 1));
    }
}
