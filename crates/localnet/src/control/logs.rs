//! Follows the replicas' logs for view changes, because only a replica knows why it left a view.

use crate::live_view::hub::Hub;
use crate::live_view::now;
use crate::log_follower::LogFollower;
use pbft_client::Client;
use pbft_message::{ReplicaId, View};
use serde::Deserialize;
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

const POLL_INTERVAL: Duration = Duration::from_millis(80);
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
    let mut followers = BTreeMap::from_iter(logs().into_iter().map(|(_, path)| (path.clone(), LogFollower::at_end(path))));
    let mut entered = None;
    loop {
        tokio::time::sleep(POLL_INTERVAL).await;
        let mut lines = Vec::new();
        for (id, path) in logs() {
            let parsed = followers.entry(path.clone()).or_insert_with(|| LogFollower::at_start(path)).read::<Line>().into_iter();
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
