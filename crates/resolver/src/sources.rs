//! Keeps glibc from loading the modules that `/etc/nsswitch.conf` names.
//!
//! Our binaries contain their own glibc. A module of the system, such as `myhostname` or `resolve`, brings the
//! system's glibc into the process as a second one, and the first lookup then crashes.

/// Makes all lookups of this process use only what glibc has built in: the files in `/etc`, and DNS.
///
/// Call this before the first lookup, and before the process has a second thread.
#[cfg(target_env = "gnu")]
#[expect(unsafe_code, reason = "no crate wraps this function of glibc")]
pub fn use_built_in_sources() {
    use std::ffi::{c_char, c_int};

    unsafe extern "C" {
        fn __nss_configure_lookup(database: *const c_char, sources: *const c_char) -> c_int;
    }

    // Libraries look up the user to find a home directory.
    for (database, sources) in [(c"hosts", c"files dns"), (c"passwd", c"files")] {
        // SAFETY: Both arguments are constant texts that end with a zero byte, and glibc only reads them.
        // The call fails only for an unknown database or without memory.
        unsafe { __nss_configure_lookup(database.as_ptr(), sources.as_ptr()) };
    }
}

/// Does nothing, because other C libraries load no modules.
#[cfg(not(target_env = "gnu"))]
pub fn use_built_in_sources() {}
