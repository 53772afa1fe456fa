//! Keeps the result of a lookup whose caller has timed out, for the next connection to that host.

use std::collections::BTreeMap;
use std::io;
use std::net::{SocketAddr, ToSocketAddrs};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tokio::sync::oneshot;
use tokio::time::timeout;

use crate::lookup::OUTAGE_WAIT_MAX;

/// How long a late result is kept. The next attempt may come with the next scrape or health check.
const KEPT_FOR: Duration = Duration::from_mins(5);

/// The hosts whose latest lookup has succeeded after its caller had stopped waiting. The keys have no port, because
/// HTTP clients resolve a host without it.
static LATE_RESULTS: Mutex<BTreeMap<String, LateResult>> = Mutex::new(BTreeMap::new());

struct LateResult {
    addresses: Vec<SocketAddr>,
    arrived_at: Instant,
}

/// Resolves `host:port` on the runtime's blocking pool, for a caller that has a timeout of its own.
///
/// If the previous lookup of this name was too slow for its caller, and this one is slow too, the result of the
/// previous one is returned.
///
/// # Errors
/// The lookup has failed.
pub async fn look_up_for_connection(name: &str) -> io::Result<Vec<SocketAddr>> {
    if let Ok(address) = name.parse() {
        return Ok(vec![address]);
    }
    look_up_with(name, |name| Ok(name.to_socket_addrs()?.collect())).await
}

async fn look_up_with(
    name: &str,
    lookup: impl FnOnce(&str) -> io::Result<Vec<SocketAddr>> + Send + 'static,
) -> io::Result<Vec<SocketAddr>> {
    let late_addresses = recall(name);
    let (sender, receiver) = oneshot::channel();
    let name = name.to_owned();
    tokio::task::spawn_blocking(move || {
        // The caller has timed out while all threads of the pool were busy.
        if sender.is_closed() {
            return;
        }
        let result = lookup(&name);
        // The caller's next lookup must already see the outcome of this one.
        let mut late_results = LATE_RESULTS.lock();
        let (host, _) = host_and_port(&name);
        late_results.remove(host);
        if let Err(Ok(addresses)) = sender.send(result) {
            let result = LateResult {
                addresses,
                arrived_at: Instant::now(),
            };
            late_results.insert(host.to_owned(), result);
        }
    });

    let result = async { receiver.await.map_err(io::Error::other)? };
    match late_addresses {
        Some(addresses) => timeout(OUTAGE_WAIT_MAX, result)
            .await
            .unwrap_or(Ok(addresses)),
        None => result.await,
    }
}

fn recall(name: &str) -> Option<Vec<SocketAddr>> {
    let mut late_results = LATE_RESULTS.lock();
    late_results.retain(|_, result| result.arrived_at.elapsed() < KEPT_FOR);

    let (host, port) = host_and_port(name);
    let port = port?;
    let mut addresses = late_results.get(host)?.addresses.clone();
    for address in &mut addresses {
        address.set_port(port);
    }
    Some(addresses)
}

fn host_and_port(name: &str) -> (&str, Option<u16>) {
    name.rsplit_once(':')
        .map_or((name, None), |(host, port)| (host, port.parse().ok()))
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use super::*;

    const NAME: &str = "slow.test:1";
    const LONG: Duration = Duration::from_secs(60);

    fn address(host: u8) -> Vec<SocketAddr> {
        vec![SocketAddr::from(([10, 0, 0, host], 1))]
    }

    /// Runs a lookup that ends with `result` only after its caller has returned or timed out. Returns what the
    /// caller got.
    async fn slow_lookup(result: io::Result<Vec<SocketAddr>>) -> Option<Vec<SocketAddr>> {
        let recalled_before = recall(NAME);
        let (release, released) = mpsc::channel::<()>();
        let lookup = look_up_with(NAME, move |_| {
            released.recv().unwrap_err();
            result
        });
        let response = timeout(10 * OUTAGE_WAIT_MAX, lookup).await;
        drop(release);

        let recorded = async {
            while recall(NAME) == recalled_before {
                tokio::time::sleep(Duration::from_millis(1)).await;
            }
        };
        timeout(LONG, recorded).await.unwrap();
        response.ok().map(Result::unwrap)
    }

    #[tokio::test]
    async fn a_late_result_serves_the_next_attempt_until_a_lookup_fails_or_is_quick() {
        assert_eq!(slow_lookup(Ok(address(1))).await, None);
        let other_port = SocketAddr::from(([10, 0, 0, 1], 2));
        assert_eq!(recall("slow.test:2"), Some(vec![other_port]));
        assert_eq!(slow_lookup(Ok(address(2))).await, Some(address(1)));

        let failure = Err(io::ErrorKind::NotFound.into());
        assert_eq!(slow_lookup(failure).await, Some(address(2)));
        assert_eq!(slow_lookup(Ok(address(3))).await, None);

        let quick_lookups = async {
            while recall(NAME).is_some() {
                look_up_with(NAME, |_| Ok(address(4))).await.unwrap();
            }
        };
        timeout(LONG, quick_lookups).await.unwrap();
        assert_eq!(slow_lookup(Ok(address(5))).await, None);
    }
}
