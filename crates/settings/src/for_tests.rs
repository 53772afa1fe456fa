//! Lets tests change values that users cannot configure. Only debug builds read the variables, so release binaries
//! always have the built-in values.

use std::time::Duration;

/// A built-in duration. A test changes it with the variable `TEST_<name>`, such as `TEST_LIVE_STALL=3s`.
#[must_use]
pub fn fixed_time(name: &str, built_in: Duration) -> Duration {
    variable(name)
        .and_then(|text| crate::duration::parse(&text).ok())
        .unwrap_or(built_in)
}

/// Whether a test has set the variable `TEST_<name>`.
#[must_use]
pub fn is_set(name: &str) -> bool {
    variable(name).is_some()
}

/// The value of the variable `TEST_<name>`.
pub fn variable(name: &str) -> Option<String> {
    if !cfg!(debug_assertions) {
        return None;
    }
    std::env::var_os(format!("TEST_{name}"))?.into_string().ok()
}
