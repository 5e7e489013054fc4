//! The macro with which a service states its capabilities.

/// States the capabilities of a service, inside its `impl Service`. Each name is that of a trait which the service implements.
///
/// A last entry `..field` adds those of the service in that field. A service that builds on another must pass them on, or it
/// would diverge from replicas that run the inner service alone.
///
/// ```
/// use pbft_protocol::capabilities;
/// use pbft_protocol::service::{Capabilities, Context, Reads, RestoreError, Service, Snapshot};
/// use std::sync::Arc;
///
/// /// Adds the operation `ping` to a service, and lets read-only clients use it.
/// struct Ping<S> {
///     inner: S,
/// }
///
/// impl<S: Service> Reads for Ping<S> {
///     fn is_read(&self, operation: &[u8]) -> bool {
///         operation == b"ping" || self.inner.as_reads().is_some_and(|inner| inner.is_read(operation))
///     }
/// }
///
/// impl<S: Service> Service for Ping<S> {
///     capabilities!(Reads, ..inner);
///
///     fn execute(&mut self, context: &Context, operation: &[u8]) -> Vec<u8> {
///         if operation == b"ping" { b"pong".to_vec() } else { self.inner.execute(context, operation) }
///     }
///
///     // The other five methods call those of `self.inner`.
/// #   fn snapshot(&self) -> Arc<dyn Snapshot> { self.inner.snapshot() }
/// #   fn restore(&mut self, chunks: Vec<Vec<u8>>) -> Result<(), RestoreError> { self.inner.restore(chunks) }
/// #   fn changed_chunks(&mut self) -> Vec<u32> { self.inner.changed_chunks() }
/// #   fn max_version(&self) -> u32 { self.inner.max_version() }
/// #   fn set_version(&mut self, version: u32) { self.inner.set_version(version) }
/// }
/// ```
#[macro_export]
macro_rules! capabilities {
    ($($own:ident),* $(,)? $(..$inner:tt)?) => {
        fn capability(&self, wanted: $crate::service::Capability) -> Option<$crate::service::CapabilityRef<'_>> {
            $(if wanted == $crate::service::Capability::$own {
                return Some($crate::service::CapabilityRef::$own(self));
            })*
            None $(.or($crate::service::Service::capability(&self.$inner, wanted)))?
        }

        fn capability_mut(&mut self, wanted: $crate::service::Capability) -> Option<$crate::service::CapabilityMut<'_>> {
            $(if wanted == $crate::service::Capability::$own {
                return Some($crate::service::CapabilityMut::$own(self));
            })*
            None $(.or($crate::service::Service::capability_mut(&mut self.$inner, wanted)))?
        }
    };
}
