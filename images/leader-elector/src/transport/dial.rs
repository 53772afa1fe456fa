//! Connects to other members, and sends frames to them.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use management::LoggedReasons;
use raft_leases::bootstrap::Hello;
use raft_leases::wire::FRAME_BYTES_MAX;
use resolver::{LOOKUP_WITHIN, Name};
use retry_policy::RetryPolicy;
use rustls::pki_types::ServerName;
use tokio::net::TcpStream;
use tokio::time::{Instant, sleep, timeout};
use tokio_rustls::TlsConnector;

use super::counters::{Gauge, add};
use super::handshake::{Failure, Role, Session, Socket, send};
use super::route::Route;
use super::table::{DialFailure, Shared, Target};
use super::{Credentials, HANDSHAKE_TIMEOUT, open_session, set_socket_options};

/// Longest wait for a connection to one address.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
/// Pauses after failures. A restarted member is found after the longest one, unless it connects first.
const RETRY: RetryPolicy = RetryPolicy {
    first_pause: Duration::from_millis(50),
    pause_max: Duration::from_secs(2),
};
/// How long an address counts as this member's own before it is tried again.
const OWN_ADDRESS_PAUSE: Duration = Duration::from_secs(10);

/// Why a connection has ended without an error.
enum End {
    /// This member has connected to itself.
    Own,
    /// The other side has closed it, its secret has expired, or this member has a new id.
    Closed,
}

/// Keeps a connection to the member that listens at `address`.
pub(super) async fn stay_connected(shared: Arc<Shared>, address: String) {
    let name = Name::new(&address);
    let mut backoff = RETRY.backoff();
    let mut logged_reasons = LoggedReasons::default();
    loop {
        let start = Instant::now();
        let result = connect(&shared, &address, &name).await;
        shared.set_dial_failure(&address, result.as_ref().err().and_then(dial_failure));
        let wait = match result {
            Ok(End::Own) => OWN_ADDRESS_PAUSE,
            Ok(End::Closed) => {
                logged_reasons.clear();
                backoff.reset();
                jitter(RETRY.first_pause)
            }
            Err(failure) => {
                if let Some(reason) = failure.reason() {
                    shared.counters.refuse(reason);
                }
                let error = failure.to_string();
                if logged_reasons.is_new(&error) {
                    tracing::warn!(
                        target: "transport",
                        address,
                        error,
                        "connecting to another member failed; trying again"
                    );
                }
                // After a connection that has lasted for a while, the pauses begin anew.
                if start.elapsed() > RETRY.pause_max + HANDSHAKE_TIMEOUT {
                    backoff.reset();
                }
                jitter(backoff.next_pause())
            }
        };
        tokio::select! {
            () = sleep(wait) => {}
            () = shared.new_connection.notified() => {
                // Several members may have been woken at the same time.
                sleep(jitter(RETRY.first_pause / 10)).await;
            }
        }
    }
}

/// The cause of a failure, if it is more specific than a member that is down.
fn dial_failure(failure: &Failure) -> Option<DialFailure> {
    if matches!(failure, Failure::Lookup(_)) {
        return Some(DialFailure::UnknownHost);
    }
    failure
        .is_authentication_failure()
        .then_some(DialFailure::Authentication)
}

/// A random time between half and all of a pause, so that members do not connect at the same time.
fn jitter(pause: Duration) -> Duration {
    let random = getrandom::u32().unwrap_or(u32::MAX);
    pause / 2 + (pause / 2).mul_f64(f64::from(random) / f64::from(u32::MAX))
}

async fn connect(shared: &Arc<Shared>, address: &str, name: &Arc<Name>) -> Result<End, Failure> {
    let stream = connect_to_any(name).await?;
    set_socket_options(&stream)?;
    let peer = stream.peer_addr()?;
    let secret_expiry = shared.credentials.expiry();
    let own_hello = shared.own_hello.borrow().clone();
    let secure = secure(&shared.credentials, address, stream);
    let (stream, session) = open_session(shared, Role::Dialer, &own_hello, secure).await?;

    let is_own_address = shared.is_own(&session)?;
    shared.set_own(address, is_own_address);
    if is_own_address {
        return Ok(End::Own);
    }
    tokio::select! {
        result = serve(shared, address, peer, stream, session, &own_hello) => result,
        () = secret_expiry => Ok(End::Closed),
    }
}

/// Starts TLS with the host of `address`, if members use TLS.
async fn secure(
    credentials: &Credentials,
    address: &str,
    stream: TcpStream,
) -> Result<Box<dyn Socket>, Failure> {
    let Credentials::Tls(certificates) = credentials else {
        return Ok(Box::new(stream));
    };
    let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
    let host = host.trim_start_matches('[').trim_end_matches(']');
    let name = ServerName::try_from(host.to_owned()).map_err(io::Error::other)?;
    let connector = TlsConnector::from(certificates.configs().client);
    let handshake = connector.connect(name, stream);
    Ok(Box::new(handshake.await.map_err(Failure::tls)?))
}

/// Opens a TCP connection to the first address of a host that accepts it.
async fn connect_to_any(name: &Arc<Name>) -> Result<TcpStream, Failure> {
    let mut last_error = io::ErrorKind::NotFound.into();
    for address in name.resolve(LOOKUP_WITHIN).await.map_err(Failure::Lookup)? {
        let connecting = async {
            let result = timeout(CONNECT_TIMEOUT, TcpStream::connect(address)).await;
            let message = "the connection was not accepted within 2 seconds";
            result.map_err(|_| io::Error::new(io::ErrorKind::TimedOut, message))?
        };
        match name.connect(address, CONNECT_TIMEOUT, connecting).await {
            Ok(stream) => return Ok(stream),
            Err(error) => last_error = error,
        }
    }
    Err(Failure::Io(last_error))
}

/// Sends queued frames and reads changes of the other member, until the connection closes.
async fn serve(
    shared: &Arc<Shared>,
    address: &str,
    peer: SocketAddr,
    mut stream: Box<dyn Socket>,
    mut session: Session,
    sent_hello: &Arc<Hello>,
) -> Result<End, Failure> {
    let name = session.hello.name.clone();
    tracing::info!(target: "transport", address, %name, "connected to another member");
    let counters = &shared.counters;
    add(&counters.dialed, 1);
    let _open = Gauge::up(&counters.open_out);
    let route = Arc::new(Route::new(session.key, session.hello.group_id()));
    let target = Target {
        address: address.to_owned(),
        route: Arc::clone(&route),
    };
    let entry = shared.add(session.hello, peer, Some(target));
    let mut own_hello = shared.own_hello.subscribe();
    // The hello may have changed since the handshake.
    if *own_hello.borrow_and_update() != *sent_hello {
        let hello = own_hello.borrow().clone();
        route.greet(&hello);
    }
    let mut buffer = Vec::new();
    loop {
        // A new hello may have arrived together with the handshake, so it is handled before more is read.
        while let Some(bytes) = session.splitter.take(FRAME_BYTES_MAX)? {
            let packet = session.verifier.check(bytes)?;
            entry.set_hello(packet.hello()?)?;
        }
        tokio::select! {
            () = route.filled.notified() => {
                route.take(&mut buffer);
                send(&mut *stream, &buffer).await?;
                add(&counters.bytes_out, buffer.len());
            }
            result = session.splitter.fill(&mut *stream) => {
                let count = result?;
                if count == 0 {
                    tracing::info!(
                        target: "transport",
                        address,
                        %name,
                        "another member closed the connection; connecting again"
                    );
                    return Ok(End::Closed);
                }
                add(&counters.bytes_in, count);
            }
            Ok(()) = own_hello.changed() => {
                let hello = own_hello.borrow_and_update().clone();
                if hello.id != sent_hello.id {
                    return Ok(End::Closed);
                }
                route.greet(&hello);
            }
        }
    }
}
