//! Chooses between two connections with the same replica's key, and tells a restarted replica from a cloned one.
//!
//! A restarted replica's old connection is dead and is replaced. A connection that still acknowledges packets belongs to another
//! running process. It stays, or the two would keep displacing each other. Only a process at the replica's configured address
//! displaces one that is elsewhere.
//!
//! Two replicas may also have dialled each other at once. Both then keep the connection of the one that dials first. No process
//! dials a replica that it is connected to, so this happens once at most: a further attempt comes from a clone.

use crate::contest::KEY_USED_TWICE;
use crate::fault::Fault;
use crate::shared::{Shared, Turn};
use crate::socket::peer_address;
use crate::table::Link;
use quinn::{Connection, VarInt};
use std::net::SocketAddr;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::net::lookup_host;
use tokio::time::{sleep, timeout};

/// Time allowed for an acknowledgement, in addition to four round trips.
const PROBE_TIMEOUT: Duration = Duration::from_millis(300);
/// The same for a connection that a clone has challenged recently. It is longer, because the clone keeps trying.
const CONTESTED_PROBE_TIMEOUT: Duration = Duration::from_secs(5);
/// The longest round trip that extends a probe.
const MAX_ROUND_TRIP: Duration = Duration::from_secs(1);
/// The time after a connection's start in which one in the other direction may have been under way already.
pub(crate) const CROSSING_TIME: Duration = Duration::from_secs(3);
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(1);
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// Fails if `challenger` must be refused in favour of `incumbent`. Records if that shows a clone.
pub(crate) async fn check_challenger(shared: &Shared, incumbent: &Link, challenger: &Connection) -> Result<(), Fault> {
    let (connected, refused) = (peer_address(&incumbent.connection), peer_address(challenger));
    let expected = shared.expected(&incumbent.peer);
    let is_own_dial = challenger.side().is_client();
    let is_crossing = incumbent.connection.side() != challenger.side();
    let dials_first = expected.as_ref().is_some_and(|expected| expected.own_turn == Turn::First);
    let may_be_same_process = is_own_dial || incumbent.opened.elapsed() < CROSSING_TIME;
    if is_crossing && is_own_dial == dials_first && may_be_same_process {
        return Ok(());
    }
    // Two processes cannot share an address.
    if connected == refused && !is_crossing {
        return Ok(());
    }
    let was_contested = incumbent.contest.is_recent();
    let timeout = if was_contested { CONTESTED_PROBE_TIMEOUT } else { PROBE_TIMEOUT };
    if !responds(&incumbent.connection, shared.settings.replicas.window, timeout).await {
        return Ok(());
    }
    if is_crossing && (is_own_dial || !incumbent.was_crossed.swap(true, Ordering::Relaxed)) {
        return Err(Fault::Crossed);
    }
    if let Some(expected) = expected.filter(|expected| expected.route.is_udp())
        && names_only(expected.route.address(), refused, connected).await
    {
        return Ok(());
    }
    incumbent.contest.record();
    if !was_contested {
        let peer = incumbent.peer;
        tracing::error!(event = KEY_USED_TWICE, ?peer, %connected, %refused, "a replica's key is in use twice: stop the copy");
    }
    Err(Fault::KeyUsedTwice)
}

/// Whether the `host:port` in `name` resolves to `one` and not to `other`.
async fn names_only(name: &str, one: SocketAddr, other: SocketAddr) -> bool {
    let Ok(Ok(found)) = timeout(LOOKUP_TIMEOUT, lookup_host(name)).await else { return false };
    let found: Vec<SocketAddr> = found.collect();
    found.contains(&one) && !found.contains(&other)
}

/// Sends a packet and returns whether the peer acknowledges any in time.
async fn responds(connection: &Connection, window: u32, timeout: Duration) -> bool {
    let acknowledgements = || connection.stats().frame_rx.acks;
    let before = acknowledgements();
    // quinn cannot send a PING on request, but it announces a larger window at once, and every peer acknowledges that.
    connection.set_receive_window(VarInt::from_u32(window.saturating_add(1)));
    connection.set_receive_window(VarInt::from_u32(window));
    let timeout = timeout.saturating_add(connection.rtt().min(MAX_ROUND_TRIP).saturating_mul(4));
    // The time is counted in polls, so that a pause of this process is not mistaken for the peer's silence.
    let mut waited = Duration::ZERO;
    while connection.close_reason().is_none() && acknowledgements() == before && waited < timeout {
        sleep(POLL_INTERVAL).await;
        waited = waited.saturating_add(POLL_INTERVAL);
    }
    connection.close_reason().is_none() && acknowledgements() > before
}
