//! Finds out which keys a configuration file may have, by watching the code that reads it.
//!
//! `check --keys` turns this on. While the file is checked, every key that the image looks up is recorded, even if
//! the file does not have it.

use std::collections::BTreeSet;
use std::sync::OnceLock;

use parking_lot::Mutex;

/// The recorded keys. This is set when the recording starts.
static KEYS: OnceLock<Mutex<BTreeSet<String>>> = OnceLock::new();

/// Starts to record the keys that the image looks up.
pub fn record() {
    KEYS.get_or_init(Mutex::default);
}

/// Records the full path of a key, such as `pools[2].listen`.
pub(crate) fn note(key: impl FnOnce() -> String) {
    if let Some(keys) = KEYS.get() {
        keys.lock().insert(without_indices(&key()));
    }
}

/// Returns the recorded keys, or `None` if [`record`] was not called.
pub fn keys() -> Option<BTreeSet<String>> {
    KEYS.get().map(|keys| keys.lock().clone())
}

/// Removes the indices from the path of a key: `routes[3].merge` becomes `routes[].merge`.
fn without_indices(key: &str) -> String {
    let mut text = String::with_capacity(key.len());
    let mut in_index = false;
    for character in key.chars() {
        in_index &= character != ']';
        if !in_index {
            text.push(character);
        }
        in_index |= character == '[';
    }
    text
}
