//! Looks up host names in the background, again and again, so that callers never wait for DNS.
//!
//! If a lookup fails, the addresses of the last successful one stay in use. The system's lookup does not say how
//! long its answer is valid, so the caller sets the interval. This crate does not check whether a server accepts
//! connections at an address, and does not close connections to addresses that have disappeared.

use std::fmt::Display;
use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use tokio::sync::Notify;
use tokio::time::{sleep, timeout};
use tracing::warn;

mod sources;
#[cfg(test)]
mod tests;

pub use sources::use_built_in_sources;

/// Longest time for a lookup.
const LOOKUP_WITHIN: Duration = Duration::from_secs(5);
/// Shortest pause between two lookups of a name.
const PAUSE_MIN: Duration = Duration::from_secs(1);

/// Looks up a name once. The name has the form `host:port`, and an IPv6 address is in brackets.
///
/// # Errors
/// The lookup failed, took longer than 5 seconds, or found no address.
pub async fn look_up(name: &str) -> io::Result<Vec<SocketAddr>> {
    let Ok(found) = timeout(LOOKUP_WITHIN, tokio::net::lookup_host(name)).await else {
        let message = "looking up the host name took longer than 5 seconds";
        return Err(io::Error::new(io::ErrorKind::TimedOut, message));
    };
    let addresses: Vec<SocketAddr> = found?.collect();
    if addresses.is_empty() {
        let message = "the host name has no address";
        return Err(io::Error::new(io::ErrorKind::NotFound, message));
    }
    Ok(addresses)
}

/// Looks up a name every `interval`, and passes the addresses to `found` after each successful lookup. Never returns.
///
/// The name is looked up sooner when `wanted` is notified, for example after a failed connection. Until the first
/// lookup has succeeded, the name is looked up every second. There is never more than one lookup a second.
pub async fn follow(
    name: &str,
    interval: Duration,
    wanted: &Notify,
    found: impl FnMut(Vec<SocketAddr>),
) {
    follow_by(|| look_up(name), name, interval, wanted, found).await;
}

/// Does the same as [`follow`] with another way to look up the name, such as SRV records.
pub async fn follow_by<E: Display, F: Future<Output = Result<Vec<SocketAddr>, E>>>(
    look_up: impl Fn() -> F,
    name: &str,
    interval: Duration,
    wanted: &Notify,
    mut found: impl FnMut(Vec<SocketAddr>),
) {
    let mut has_succeeded = false;
    // The same error is logged once, and not again with each lookup.
    let mut logged_error = String::new();
    loop {
        match look_up().await {
            Ok(addresses) => {
                has_succeeded = true;
                logged_error.clear();
                found(addresses);
            }
            Err(error) => {
                let error = error.to_string();
                if error != logged_error {
                    warn!(name, error, "looking up a host name failed; trying again");
                    logged_error = error;
                }
            }
        }

        sleep(PAUSE_MIN).await;
        if has_succeeded {
            // Many processes may start at the same time. With random pauses, they do not all ask the DNS server at
            // once.
            let pause = interval.saturating_sub(PAUSE_MIN);
            let pause = pause.mul_f64(1.0 - random_share() / 10.0);
            // The next lookup is due after the pause or after a notification, whichever comes first.
            let _ = timeout(pause, wanted.notified()).await;
        }
    }
}

/// A random number from 0 to 1.
fn random_share() -> f64 {
    f64::from(getrandom::u32().unwrap_or(0)) / f64::from(u32::MAX)
}
