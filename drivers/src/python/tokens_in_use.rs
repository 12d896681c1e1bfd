//! The tokens of the running Python processes that are clients of the site. A process keeps the
//! token with which it started, so the token file does not show whether it has access.

use labkeeper_model::Name;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

/// The tokens of one node's processes, by device. Clones share them.
#[derive(Clone, Default)]
pub struct TokensInUse(Arc<Mutex<BTreeMap<Name, Weak<str>>>>);

impl TokensInUse {
    /// Lists a token until the result is dropped. The token is empty if the process has none.
    pub(super) fn register(&self, device: &Name, token: &str) -> Arc<str> {
        let token: Arc<str> = Arc::from(token);

        let mut tokens = self.0.lock();
        tokens.retain(|_, token| token.strong_count() > 0);
        tokens.insert(device.clone(), Arc::downgrade(&token));
        token
    }

    /// Returns the token of a device's process, or `None` if no such client runs on this node.
    pub fn of(&self, device: &Name) -> Option<Arc<str>> {
        self.0.lock().get(device)?.upgrade()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn token_is_listed_while_its_process_runs() {
        let tokens = TokensInUse::default();
        let device = Name::new("soak").unwrap();

        let first = tokens.register(&device, "");
        assert_eq!(tokens.of(&device).as_deref(), Some(""));

        let second = tokens.register(&device, "new");
        drop(first);
        assert_eq!(tokens.of(&device).as_deref(), Some("new"));

        drop(second);
        assert_eq!(tokens.of(&device), None);
    }
}
