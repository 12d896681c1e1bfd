//! Options that take memory only if they differ from their default. A device uses the options of
//! one driver, and a node holds several copies of each device. Most tags have no display options
//! (ADR 0073).

use super::{LineOptions, MqttOptions, ServerOptions, TagDisplay};
use std::fmt;
use std::ops::{Deref, DerefMut};
use std::sync::LazyLock;

/// A type whose default value exists once in the process.
pub trait SharedDefault: Default + PartialEq + 'static {
    fn shared_default() -> &'static Self;
}

macro_rules! shared_default {
    ($($options:ty),*) => {$(
        impl SharedDefault for $options {
            fn shared_default() -> &'static Self {
                static DEFAULT: LazyLock<$options> = LazyLock::new(<$options>::default);
                &DEFAULT
            }
        }
    )*};
}

shared_default!(LineOptions, MqttOptions, ServerOptions, TagDisplay);

/// Behaves like a `Box<T>`, but allocates nothing for the default value.
#[derive(Clone, Default)]
pub struct Sparse<T>(Option<Box<T>>);

impl<T: SharedDefault> From<T> for Sparse<T> {
    fn from(value: T) -> Self {
        Self((value != *T::shared_default()).then(|| Box::new(value)))
    }
}

impl<T: SharedDefault> Deref for Sparse<T> {
    type Target = T;
    fn deref(&self) -> &T {
        self.0.as_deref().unwrap_or(T::shared_default())
    }
}

impl<T: SharedDefault> DerefMut for Sparse<T> {
    fn deref_mut(&mut self) -> &mut T {
        self.0.get_or_insert_default().as_mut()
    }
}

impl<T: SharedDefault> PartialEq for Sparse<T> {
    fn eq(&self, other: &Self) -> bool {
        **self == **other
    }
}

impl<T: SharedDefault + fmt::Debug> fmt::Debug for Sparse<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(&**self, f)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn default_is_not_allocated_and_equals_an_allocated_default() {
        let default: Sparse<MqttOptions> = MqttOptions::default().into();
        assert!(default.0.is_none());
        let mut changed = default.clone();
        changed.is_partial = true;
        assert_ne!(changed, default);
        changed.is_partial = false;
        assert_eq!(changed, default);
    }
}
