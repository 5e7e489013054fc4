//! Follows the events of replicas before wire version 8, which cannot select keys.

mod feed;
mod past_events;

pub(crate) use feed::FeedOfAllKeys;
