//! Deprecated names of released items.

#![allow(deprecated)]

use super::{EventsQuestion, Login, Range};
use pbft_message::codec;
use serde::{Deserialize, Serialize};

/// The first two variants of [`FetchQuestion`](super::FetchQuestion), with the same encoding.
#[deprecated(note = "use `FetchQuestion`")]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum PageQuestion {
    /// Asks for a page of a range in key order.
    Range(Option<Login>, Range),
    /// Asks for the past events of a range.
    Events(EventsQuestion),
}

impl PageQuestion {
    /// The canonical bytes.
    pub fn encode(&self) -> Vec<u8> {
        codec::encode(self)
    }
}
