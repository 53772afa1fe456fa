//! Calls the system's resolver without blocking the caller.

use std::net::{SocketAddr, ToSocketAddrs};
use std::time::Duration;
use std::{io, thread};

use dns_lookup::{AddrInfoHints, LookupError, LookupErrorKind, SockType};
use tokio::sync::{Semaphore, oneshot};

/// How long callers wait for a lookup at most. A lookup that takes longer is late.
pub const LOOKUP_WITHIN: Duration = Duration::from_secs(5);
/// Maximum wait for a name that has addresses, and whose last lookup has failed or was late. A DNS outage must not
/// fail requests.
pub(crate) const OUTAGE_WAIT_MAX: Duration = Duration::from_millis(100);

/// Maximum number of threads for lookups. The Compose fragments allow 64 processes and threads, among which a health
/// check must find room while all these threads hang.
const THREADS_MAX: usize = 24;

/// Lookups have their own threads, because the lookup of a stopped container can hang for many seconds, and a few of
/// those would fill the small blocking pool of a runtime.
static THREADS: Semaphore = Semaphore::const_new(THREADS_MAX);

/// DNS has responded that a name does not exist or has no address.
#[derive(Debug, thiserror::Error)]
#[error(transparent)]
struct NoSuchName(LookupError);

/// Resolves a name once. The name has the form `host:port`, and an IPv6 address is in brackets.
///
/// # Errors
/// The lookup failed or found no address. Only the system's resolver limits its time.
pub async fn look_up(name: &str) -> io::Result<Vec<SocketAddr>> {
    match name.parse() {
        Ok(address) => Ok(vec![address]),
        Err(_) => look_up_on_thread(name.to_owned()).await,
    }
}

/// Whether a name may start a lookup while its previous one hangs. A few such names must leave threads for the others.
pub(crate) fn has_spare_threads() -> bool {
    THREADS.available_permits() > THREADS_MAX / 2
}

async fn look_up_on_thread(name: String) -> io::Result<Vec<SocketAddr>> {
    let permit = THREADS.acquire().await.map_err(io::Error::other)?;
    let (sender, receiver) = oneshot::channel();
    let thread_name = name.clone();
    let builder = thread::Builder::new().name("resolver".to_owned());
    let spawned = builder.spawn(move || {
        // The caller may have been cancelled.
        let _ = sender.send(look_up_blocking(&thread_name));
        drop(permit);
    });

    match spawned {
        Ok(_) => receiver.await.map_err(io::Error::other)?,
        // The container has reached its limit of processes, but each runtime keeps a thread.
        Err(_) => tokio::task::spawn_blocking(move || look_up_blocking(&name)).await?,
    }
}

pub(crate) fn look_up_blocking(name: &str) -> io::Result<Vec<SocketAddr>> {
    let parts = name.rsplit_once(':').filter(|_| !name.starts_with('['));
    let addresses = match parts.map(|(host, port)| (host, port.parse())) {
        Some((host, Ok(port))) => look_up_host(host, port)?,
        _ => name.to_socket_addrs()?.collect(),
    };
    if addresses.is_empty() {
        let message = "the host name has no address";
        return Err(io::Error::new(io::ErrorKind::NotFound, message));
    }
    Ok(addresses)
}

/// The errors of the standard library do not distinguish a missing name from a DNS outage.
fn look_up_host(host: &str, port: u16) -> io::Result<Vec<SocketAddr>> {
    let hints = AddrInfoHints {
        socktype: SockType::Stream.into(),
        ..AddrInfoHints::default()
    };
    match dns_lookup::getaddrinfo(Some(host), Some(&port.to_string()), Some(hints)) {
        Ok(found) => Ok(found.flatten().map(|info| info.sockaddr).collect()),
        Err(error)
            if matches!(
                error.kind(),
                LookupErrorKind::NoName | LookupErrorKind::NoData
            ) =>
        {
            Err(io::Error::other(NoSuchName(error)))
        }
        Err(error) => Err(error.into()),
    }
}

/// Whether a lookup has failed because DNS says that the name has no address.
pub(crate) fn is_no_such_name(error: &io::Error) -> bool {
    matches!(error.get_ref(), Some(cause) if cause.is::<NoSuchName>())
}
