//! Hides the fields of a gRPC service from the compiler's checks for `Send` and `Sync`.
//!
//! The compiler repeats these checks many times for each method of a service that has streams, and each
//! time visits all types of the node. That took most of the time to compile this crate.

use core::borrow::Borrow;
use core::ops::Deref;
use std::sync::Arc;

/// A shared `T` that is known to be `Send` and `Sync` without a look at its fields.
pub struct Opaque<T>(Arc<dyn Borrow<T> + Send + Sync>);

impl<T: Send + Sync + 'static> Opaque<T> {
    /// Wraps a service.
    pub fn new(value: T) -> Self {
        Self(Arc::new(value))
    }
}

impl<T> Clone for Opaque<T> {
    fn clone(&self) -> Self {
        Self(Arc::clone(&self.0))
    }
}

impl<T> Deref for Opaque<T> {
    type Target = T;

    fn deref(&self) -> &T {
        (*self.0).borrow()
    }
}
