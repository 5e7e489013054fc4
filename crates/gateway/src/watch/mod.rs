//! etcd's Watch service.
//!
//! One feed of verified events serves all watchers. The [`Hub`] keeps the latest events in a ring, and a position for each
//! watcher. Each stream pulls events from that position when its client can take them, so nothing queues up for a slow client.
//! Events that have left the ring are fetched from the replicas again, but only those of the watcher's own keys.

mod hub;
mod key_watch;
mod positions;
mod segment;
mod stream;
mod watcher;

pub use hub::Hub;
pub use key_watch::KeyWatch;
pub use stream::serve;
