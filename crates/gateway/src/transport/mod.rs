//! Carries messages in HTTP bodies, as gRPC or as JSON.
//!
//! The gateway frames gRPC itself instead of using tonic's server, whose buffers grow with the number of streams. Here every
//! large message is charged to a budget from its first byte until the socket has taken its last.

mod encoding;
mod gathering;
mod inbound;
mod json;
mod outbound;
mod range_spool;
mod send_budget;
mod splitter;

pub use encoding::{Encoding, RequestMessage, ResponseMessage, malformed};
pub use gathering::Gathering;
pub use inbound::Inbound;
pub use outbound::{Body, Encoded, Outbound, StreamResponse, error_response, page_response, spooled_response, unary_response};
pub use range_spool::RangeSpool;
pub use send_budget::SendBudget;
