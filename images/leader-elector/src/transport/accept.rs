//! Receives frames on the connections that other members have opened.

use std::net::SocketAddr;
use std::pin::pin;
use std::sync::Arc;

use management::Slot;
use raft_leases::bootstrap::GroupId;
use raft_leases::wire::{self, FRAME_BYTES_MAX, Frame};
use tokio::net::TcpStream;
use tokio_rustls::TlsAcceptor;

use super::counters::{Gauge, add};
use super::handshake::{Failure, Role, Session, Socket, append_hello, send};
use super::packet::Kind;
use super::table::{Entry, Shared};
use super::{Credentials, Refused, open_session, set_socket_options};

/// Serves a connection until it closes.
pub(super) async fn serve(shared: Arc<Shared>, stream: TcpStream, slot: Slot) {
    let Ok(mut from) = stream.peer_addr() else {
        // The other side has already closed the connection.
        return;
    };
    // A dual-stack socket shows IPv4 peers as `::ffff:a.b.c.d`, which members without IPv6 could not connect to.
    from.set_ip(from.ip().to_canonical());
    let Err(failure) = connection(&shared, stream, from, &slot).await else {
        return;
    };
    if failure
        .reason()
        .is_some_and(|reason| shared.counters.refuse(reason))
    {
        tracing::warn!(
            target: "transport",
            %from,
            error = %failure,
            "refused a connection to the peer port"
        );
    } else {
        tracing::debug!(
            target: "transport",
            %from,
            error = %failure,
            "a connection to the peer port broke; members connect again by themselves"
        );
    }
}

async fn connection(
    shared: &Arc<Shared>,
    stream: TcpStream,
    from: SocketAddr,
    slot: &Slot,
) -> Result<(), Failure> {
    set_socket_options(&stream)?;
    let mut changes = shared.own_hello.subscribe();
    let own_hello = changes.borrow_and_update().clone();
    let mut secret_expiry = pin!(shared.credentials.expiry());
    let secure = secure(&shared.credentials, stream);
    let (mut stream, mut session) =
        open_session(shared, Role::Acceptor, &own_hello, secure).await?;

    // When there are too many connections, those of authenticated members are kept.
    let _busy = slot.busy();
    if shared.is_own(&session)? {
        return Ok(());
    }

    let counters = &shared.counters;
    add(&counters.accepted, 1);
    let _open = Gauge::up(&counters.open_in);
    let entry = shared.add(session.hello.clone(), from, None);
    let mut sequence = 1;
    loop {
        // Packets may have arrived together with the handshake, so they are handled before more is read.
        handle_packets(shared, &entry, &mut session)?;
        tokio::select! {
            result = session.splitter.fill(&mut *stream) => match result? {
                0 => return Ok(()),
                count => add(&counters.bytes_in, count),
            },
            () = &mut secret_expiry => return Ok(()),
            Ok(()) = changes.changed() => {
                let new_hello = changes.borrow_and_update().clone();
                if new_hello.id != own_hello.id {
                    return Ok(());
                }
                let mut bytes = Vec::new();
                append_hello(&session.key, &new_hello, sequence, &mut bytes);
                sequence += 1;
                send(&mut *stream, &bytes).await?;
                add(&counters.bytes_out, bytes.len());
            }
        }
    }
}

/// Accepts a TLS connection, if members use TLS.
async fn secure(credentials: &Credentials, stream: TcpStream) -> Result<Box<dyn Socket>, Failure> {
    let Credentials::Tls(certificates) = credentials else {
        return Ok(Box::new(stream));
    };
    let acceptor = TlsAcceptor::from(certificates.configs().server);
    let stream = acceptor.accept(stream).await.map_err(Failure::tls)?;
    Ok(Box::new(stream))
}

/// Handles all packets that have arrived completely.
fn handle_packets(shared: &Shared, entry: &Entry, session: &mut Session) -> Result<(), Refused> {
    while let Some(bytes) = session.splitter.take(FRAME_BYTES_MAX)? {
        let packet = session.verifier.check(bytes)?;
        if packet.kind == Kind::Hello {
            entry.set_hello(packet.hello()?)?;
            continue;
        }
        let own = shared.own_hello.borrow().clone();
        let group = own.group_id();
        if group == GroupId::NONE {
            add(&shared.counters.early, 1);
            continue;
        }
        if packet.group != group {
            return Err(Refused::Foreign);
        }
        let frame = wire::decode(packet.payload).map_err(|_| Refused::Malformed)?;
        if matches!(&frame, Frame::Raft(message) if message.to != own.id.0) {
            return Err(Refused::Misdirected);
        }
        add(&shared.counters.frames_in, 1);
        shared.inbox.frame(entry.id, frame);
    }
    Ok(())
}
