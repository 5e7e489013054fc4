//! The ways in which a request ends.

use pbft_message::{Blob, ClientId, RequestRefusal, SequenceNumber, Timestamp};

/// The final outcome of a request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Completed {
    /// The request's client.
    pub client: ClientId,
    /// Its timestamp.
    pub timestamp: Timestamp,
    /// The result on which `weak_quorum` replicas agree.
    pub result: Result<Accepted, RequestError>,
}

/// A request that took effect, and its results.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Accepted {
    /// The request's timestamp.
    pub timestamp: Timestamp,
    /// The sequence number at which it was ordered.
    pub sequence: SequenceNumber,
    /// One result for each operation.
    pub results: Vec<Blob>,
}

/// The reason why a request completed without results.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RequestError {
    /// The replicas refused the request. With `TooOld`, `TooLarge` or `UnknownClient`, it may nevertheless have taken effect, and
    /// with the last two it still can, so its operations must not be signed again. With any other refusal it never runs.
    #[error("{0}")]
    Refused(RequestRefusal),
    /// It took effect once, but its results are no longer kept (R8).
    #[error("the request took effect at sequence number {0}, but its results are no longer kept")]
    ResultGone(SequenceNumber),
}

/// The reason why a request was not sent.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SubmitError {
    /// W (`requests_in_flight`) requests are in flight, or were sent since the oldest one in flight (R8).
    #[error("a client may send no more than {0} requests until the oldest of them has completed: wait for that one")]
    TooManyInFlight(usize),
    /// A request with the same client and timestamp is in flight.
    #[error("the request with timestamp {0} is already in flight: wait for it to complete or abandon it")]
    AlreadyInFlight(Timestamp),
    /// The request exceeds a limit of the genesis, so no replica would accept it.
    #[error("{0}")]
    Refused(RequestRefusal),
    /// No higher timestamp exists.
    #[error("the client has used the highest possible timestamp: use another client key")]
    NoTimestampLeft,
}
