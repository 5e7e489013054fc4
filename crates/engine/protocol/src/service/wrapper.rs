//! A service that adds to another one, and passes on every call that it does not change.

use super::{
    Clients, ClockReading, Context, FetchProgress, FetchStep, PolicySummary, Readout, RestoreError, ResultFilter, Service,
    Snapshot, Usage,
};
use pbft_chunkmap::{Chunk, ChunkStore, Error as StorageError};
use pbft_message::{AccessEvent, Blobs, ClientId, PolicyRefusal};
use std::sync::Arc;

/// Defines [`Wrapper`], and its implementation of [`Service`], from the list of methods.
macro_rules! wrapper {
    (
        $(#[$documentation:meta])*
        shared { $(fn $read:ident($($read_argument:ident: $read_type:ty),*) -> $read_result:ty;)* }
        exclusive { $(fn $write:ident($($argument:ident: $type:ty),*) $(-> $result:ty)?;)* }
    ) => {
        $(#[$documentation])*
        pub trait Wrapper: Send + 'static {
            /// The wrapped service.
            type Inner: Service + ?Sized;

            /// The wrapped service.
            fn inner(&self) -> &Self::Inner;

            /// The wrapped service, for calls that may change it.
            fn inner_mut(&mut self) -> &mut Self::Inner;

            $(
                #[doc = concat!("Passes on [`Service::", stringify!($read), "`].")]
                fn $read(&self, $($read_argument: $read_type),*) -> $read_result {
                    Service::$read(self.inner(), $($read_argument),*)
                }
            )*
            $(
                #[doc = concat!("Passes on [`Service::", stringify!($write), "`].")]
                fn $write(&mut self, $($argument: $type),*) $(-> $result)? {
                    Service::$write(self.inner_mut(), $($argument),*)
                }
            )*
        }

        // A method that is missing from the list would silently get the default of `Service`.
        #[deny(clippy::missing_trait_methods)]
        impl<W: Wrapper> Service for W {
            $(
                fn $read(&self, $($read_argument: $read_type),*) -> $read_result {
                    Wrapper::$read(self, $($read_argument),*)
                }
            )*
            $(
                fn $write(&mut self, $($argument: $type),*) $(-> $result)? {
                    Wrapper::$write(self, $($argument),*)
                }
            )*
        }
    };
}

wrapper! {
    /// A [`Service`] that is built on another one, for example to count or check its operations.
    ///
    /// Implement this trait instead of `Service`, and override only the methods that differ. All others go to the wrapped service,
    /// including those that later releases add. Each method is passed on separately: a wrapper that changes `restore` usually must
    /// also change `restore_stored`, and likewise `change_policy` and `handle_access_event`.
    ///
    /// ```
    /// use pbft_protocol::service::{Context, Service, Wrapper};
    ///
    /// /// Counts the operations that a service runs.
    /// struct Counted<S> {
    ///     service: S,
    ///     operations: u64,
    /// }
    ///
    /// impl<S: Service> Wrapper for Counted<S> {
    ///     type Inner = S;
    ///
    ///     fn inner(&self) -> &S {
    ///         &self.service
    ///     }
    ///
    ///     fn inner_mut(&mut self) -> &mut S {
    ///         &mut self.service
    ///     }
    ///
    ///     fn execute(&mut self, context: &Context, operation: &[u8]) -> Vec<u8> {
    ///         self.operations += 1;
    ///         self.service.execute(context, operation)
    ///     }
    /// }
    /// ```
    shared {
        fn is_read(operation: &[u8]) -> bool;
        fn snapshot() -> Arc<dyn Snapshot>;
        fn max_version() -> u32;
        fn starts_at_genesis_version() -> bool;
        fn usage() -> Option<Usage>;
        fn unmigrated_entries() -> u64;
        fn uses_clock() -> bool;
        fn next_deadline() -> Option<u64>;
        fn corrects_clock() -> bool;
        fn query(client: Option<ClientId>, question: &[u8], bookmark: &mut u64) -> Option<Vec<u8>>;
        fn fetch(client: ClientId, question: &[u8], progress: &mut FetchProgress) -> FetchStep;
        fn extra_replay_bytes() -> u64;
        fn is_status_query(question: &[u8]) -> bool;
        fn prefetch(client: ClientId, operations: &Blobs) -> ();
        fn read(client: ClientId, operations: &Blobs, max_result_bytes: usize) -> Readout;
        fn policy() -> Option<PolicySummary>;
        fn may_suspend(signer: ClientId, client: ClientId) -> bool;
        fn is_open_to_operators(question: &[u8]) -> bool;
        fn storage_failure() -> Option<StorageError>;
    }
    exclusive {
        fn execute(context: &Context, operation: &[u8]) -> Vec<u8>;
        fn changed_chunks() -> Vec<u32>;
        fn set_version(version: u32);
        fn set_quota(bytes: u64);
        fn advance_clock(clock: u64, time: u64);
        fn observe_clock(reading: ClockReading);
        fn close_policy();
        fn change_policy(context: &Context, edits: &[u8], clients: &mut dyn Clients) -> Result<(), PolicyRefusal>;
        fn handle_access_event(context: &Context, event: AccessEvent, clients: &mut dyn Clients) -> Result<(), PolicyRefusal>;
        fn take_purged_results() -> Option<ResultFilter>;
        fn restore(chunks: Vec<Vec<u8>>) -> Result<(), RestoreError>;
        fn attach_storage(store: Arc<dyn ChunkStore>) -> bool;
        fn restore_stored(chunks: Vec<Chunk>) -> Result<(), RestoreError>;
    }
}

impl Wrapper for Box<dyn Service> {
    type Inner = dyn Service;

    fn inner(&self) -> &Self::Inner {
        &**self
    }

    fn inner_mut(&mut self) -> &mut Self::Inner {
        &mut **self
    }
}
