//! Receives frames on the connections that other members have opened.

use std::net::SocketAddr;
use std::pin::pin;
use std::sync::Arc;

use management::Slot;
use raft_leases::bootstrap::{GroupId, Hello};
use raft_leases::wire::{self, FRAME_BYTES_MAX, Frame};
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_rustls::TlsAcceptor;

use super::counters::{Gauge, add};
use super::handshake::{Failure, Role, Session, Socket, append_hello, open, send};
use super::packet::{Kind, PacketSplitter, PacketVerifier};
use super::table::{Entry, Shared};
use super::{Credentials, HANDSHAKE_TIMEOUT, Refused, set_socket_options, with_full_address};

/// Serves a connection until it closes.
pub(super) async fn serve(shared: Arc<Shared>, stream: TcpStream, slot: Slot) {
    let Ok(from) = stream.peer_addr() else {
        // The other side has already closed the connection.
        return;
    };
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
    let handshake = async {
        let mut stream: Box<dyn Socket> = match &shared.credentials {
            Credentials::Tls(certificates) => {
                let acceptor = TlsAcceptor::from(certificates.configs().server);
                Box::new(acceptor.accept(stream).await.map_err(Failure::tls)?)
            }
            _ => Box::new(stream),
        };
        let session = open(
            &mut *stream,
            Role::Acceptor,
            &shared.credentials,
            shared.process,
            shared.versions,
            &own_hello,
        )
        .await?;
        Ok::<_, Failure>((stream, session))
    };
    let Ok(result) = timeout(HANDSHAKE_TIMEOUT, handshake).await else {
        return Err(Refused::Slow.into());
    };
    let (mut stream, session) = result?;

    // When there are too many connections, those of authenticated members are kept.
    let _busy = slot.busy();
    if shared.is_own(&session)? {
        return Ok(());
    }
    let Session {
        hello,
        key,
        mut verifier,
        mut splitter,
        ..
    } = session;
    let counters = &shared.counters;
    add(&counters.accepted, 1);
    let _open = Gauge::up(&counters.open_in);
    let id = hello.id;
    let entry = shared.add_accepted(with_full_address(hello, from));
    let mut sequence = 1;
    loop {
        // Packets may have arrived together with the handshake, so they are handled before more is read.
        handle_packets(shared, &entry, id, from, &mut verifier, &mut splitter)?;
        tokio::select! {
            result = splitter.fill(&mut *stream) => match result? {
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
                append_hello(&key, &new_hello, sequence, &mut bytes);
                sequence += 1;
                send(&mut *stream, &bytes).await?;
                add(&counters.bytes_out, bytes.len());
            }
        }
    }
}

/// Handles all packets that have arrived completely.
fn handle_packets(
    shared: &Shared,
    entry: &Entry,
    id: u64,
    from: SocketAddr,
    verifier: &mut PacketVerifier,
    splitter: &mut PacketSplitter,
) -> Result<(), Refused> {
    while let Some(bytes) = splitter.take(FRAME_BYTES_MAX)? {
        let packet = verifier.check(bytes)?;
        if packet.kind == Kind::Hello {
            let hello = Hello::from_bytes(packet.payload).map_err(|_| Refused::Malformed)?;
            if hello.id != id {
                return Err(Refused::Malformed);
            }
            entry.set_hello(with_full_address(hello, from));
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
        if matches!(&frame, Frame::Raft(message) if message.to != own.id) {
            return Err(Refused::Misdirected);
        }
        add(&shared.counters.frames_in, 1);
        shared.inbox.frame(id, frame);
    }
    Ok(())
}
