//! etcd's Watch service.
//!
//! One feed serves all watchers, and carries only their keys. Its `follower` keeps the latest events in a ring, and the `registry`
//! notes which watchers they concern. Each `stream` pulls a `batch` of a watcher's events when its client can take them, so nothing
//! queues up for a slow client. Events that the ring lacks are fetched in a `catch_up`.
//!
//! Because the feed is shared, the gateway itself checks each user's right to watch. For other calls, the replicas check the
//! rights.

mod batch;
mod block;
mod catch_up;
mod follower;
mod hub;
mod index;
mod key_watch;
mod registry;
mod segment;
mod state;
mod stream;
mod watcher;

pub use hub::Hub;
pub use key_watch::KeyWatch;
pub use registry::Obstacle;
pub use stream::serve;
