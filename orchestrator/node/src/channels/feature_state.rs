//! Lets a feature keep its own state with a channel, so that both end together.

use std::any::Any;
use std::sync::OnceLock;

/// One value of each type that has been asked for. Values are never removed, so no lock is needed.
#[derive(Default)]
pub struct FeatureState(OnceLock<Box<Entry>>);

struct Entry {
    value: Box<dyn Any + Send + Sync>,
    rest: FeatureState,
}

impl FeatureState {
    /// Returns the value of this type. The first call creates it.
    pub fn get<T: Any + Default + Send + Sync>(&self) -> &T {
        let first = self.0.get_or_init(|| {
            Box::new(Entry { value: Box::new(T::default()), rest: Self::default() })
        });
        first.value.downcast_ref().unwrap_or_else(|| first.rest.get())
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicU8, AtomicU16, Ordering};

    use super::*;

    #[test]
    fn each_type_keeps_its_own_value() {
        let state = FeatureState::default();
        state.get::<AtomicU8>().store(1, Ordering::Relaxed);
        state.get::<AtomicU16>().store(2, Ordering::Relaxed);
        assert_eq!(state.get::<AtomicU8>().load(Ordering::Relaxed), 1);
        assert_eq!(state.get::<AtomicU16>().load(Ordering::Relaxed), 2);
    }
}
