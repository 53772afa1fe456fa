//! Tests of invalid connections and packets. They are refused and counted.

use raft_leases::bootstrap::GroupId;
use raft_leases::codec::Writer;
use raft_leases::wire::{self, FRAME_BYTES_MAX};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::super::handshake::{Role, Session, Versions, open};
use super::super::packet::{HEADER_BYTES, Key, Kind};
use super::*;

const SECRET: &str = "a secret of sixteen";

/// A member that sends whatever a test wants.
struct RawMember {
    stream: TcpStream,
    session: Session,
}

impl RawMember {
    /// Connects like a valid member with the id 7.
    async fn dial(node: &Node) -> Self {
        Self::open(
            TcpStream::connect(node.address).await.unwrap(),
            Role::Dialer,
        )
        .await
    }

    async fn open(mut stream: TcpStream, role: Role) -> Self {
        let credentials = Credentials::read(secret(SECRET)).unwrap();
        let own = hello(7, "raw", Some(group(1)));
        let session = open(&mut stream, role, &credentials, [7; 8], Versions::OWN, &own)
            .await
            .unwrap();
        Self { stream, session }
    }

    /// A valid packet.
    fn packet(&self, sequence: u64, frame: &Frame) -> Vec<u8> {
        let mut writer = Writer::default();
        wire::encode(frame, &mut writer);
        self.of(Kind::Frame, group(1).id, sequence, &writer.bytes)
    }

    fn of(&self, kind: Kind, group: GroupId, sequence: u64, payload: &[u8]) -> Vec<u8> {
        let mut bytes = Vec::new();
        let key: &Key = &self.session.key;
        key.append(&mut bytes, kind, group, sequence, |bytes| {
            bytes.extend(payload)
        });
        key.seal(&mut bytes);
        bytes
    }

    async fn write(&mut self, bytes: &[u8]) {
        self.stream.write_all(bytes).await.unwrap();
    }

    /// Waits until the other side has closed.
    async fn closed(&mut self) {
        let mut rest = Vec::new();
        // The connection may end with a reset, because the other side has not read all bytes.
        let _ = timeout(WAIT_MAX, self.stream.read_to_end(&mut rest))
            .await
            .expect("still open");
    }
}

fn remove(text: &str) -> Frame {
    Frame::Remove(text.into())
}

async fn node() -> Node {
    Node::start(1, "a", secret(SECRET)).await
}

/// Sends these bytes after a valid frame, and checks that the connection is closed.
async fn refused(make: impl FnOnce(&RawMember) -> Vec<u8>, reason: Refused) {
    let mut node = node().await;
    let mut raw = RawMember::dial(&node).await;
    let first = raw.packet(1, &remove("first"));
    raw.write(&first).await;
    node.receives(7, "first").await;
    let bytes = make(&raw);
    raw.write(&bytes).await;
    node.refuses(reason).await;
    raw.closed().await;
    node.knows(|known| known.hellos.is_empty()).await;
    assert!(
        node.frames.try_recv().is_err(),
        "nothing of it was passed on"
    );
    let all: u64 = Refused::ALL
        .iter()
        .map(|reason| node.counters.refused(*reason))
        .sum();
    assert_eq!(all, 1, "counted once");
}

#[tokio::test]
async fn a_replayed_frame_is_refused() {
    refused(|raw| raw.packet(1, &remove("first")), Refused::Replayed).await;
    refused(
        |raw| raw.packet(3, &remove("one was left out")),
        Refused::Replayed,
    )
    .await;
}

#[tokio::test]
async fn a_frame_of_another_connection_is_refused() {
    let mut other_node = node().await;
    let other = RawMember::dial(&other_node).await;
    other_node.knows(|known| !known.hellos.is_empty()).await;
    refused(|_| other.packet(2, &remove("second")), Refused::Forged).await;
}

#[tokio::test]
async fn a_flipped_bit_is_refused() {
    // Positions in the group, the sequence, the payload and the code.
    for place in [8, 29, HEADER_BYTES, HEADER_BYTES + 10] {
        let flip = |raw: &RawMember| {
            let mut bytes = raw.packet(2, &remove("second"));
            bytes[place] ^= 0x10;
            bytes
        };
        refused(flip, Refused::Forged).await;
    }
}

#[tokio::test]
async fn another_version_in_a_frame_is_refused() {
    let other = |raw: &RawMember| {
        let mut bytes = raw.packet(2, &remove("second"));
        bytes[5] += 1;
        bytes
    };
    refused(other, Refused::Version).await;
}

#[tokio::test]
async fn an_oversized_frame_is_refused_by_its_header() {
    refused(
        |_| (FRAME_BYTES_MAX as u32).to_be_bytes().to_vec(),
        Refused::Oversized,
    )
    .await;
    refused(|_| vec![0xff; 64], Refused::Oversized).await;
    refused(|_| vec![0; 64], Refused::Garbage).await;
}

#[tokio::test]
async fn a_frame_of_another_group_is_refused() {
    let foreign = |group| move |raw: &RawMember| raw.of(Kind::Frame, group, 2, &[3, 1, b'x']);
    refused(foreign(group(2).id), Refused::Foreign).await;
    refused(foreign(GroupId::NONE), Refused::Foreign).await;
}

#[tokio::test]
async fn a_malformed_frame_is_refused() {
    refused(
        |raw| raw.of(Kind::Frame, group(1).id, 2, &[9]),
        Refused::Malformed,
    )
    .await;
    refused(
        |raw| raw.of(Kind::Hello, group(1).id, 2, &[9]),
        Refused::Malformed,
    )
    .await;
    let impostor = hello(8, "raw", None).to_bytes();
    refused(
        |raw| raw.of(Kind::Hello, group(1).id, 2, &impostor),
        Refused::Malformed,
    )
    .await;
}

#[tokio::test]
async fn a_frame_for_another_member_is_refused() {
    let mut message = raft::eraftpb::Message {
        to: 2,
        from: 7,
        ..Default::default()
    };
    message.set_msg_type(raft::eraftpb::MessageType::MsgHeartbeat);
    refused(
        |raw| raw.packet(2, &Frame::Raft(message)),
        Refused::Misdirected,
    )
    .await;
}

#[tokio::test]
async fn garbage_is_refused() {
    let node = node().await;
    let mut stream = TcpStream::connect(node.address).await.unwrap();
    stream
        .write_all(b"GET / HTTP/1.1\r\nHost: a-member-of-nothing\r\n\r\n")
        .await
        .unwrap();
    node.refuses(Refused::Garbage).await;
}

#[tokio::test]
async fn another_version_is_refused() {
    let node = node().await;
    let mut stream = TcpStream::connect(node.address).await.unwrap();
    let mut greeting = [0; 43];
    greeting[..11].copy_from_slice(b"lelector\x00\x63\x01");
    greeting[35..].copy_from_slice(b"newest\x00\x63");
    stream.write_all(&greeting).await.unwrap();
    node.refuses(Refused::Version).await;
}

#[tokio::test]
async fn a_proof_that_is_sent_back_is_refused() {
    let node = node().await;
    let mut stream = TcpStream::connect(node.address).await.unwrap();
    let mut greeting = [1; 43];
    greeting[..11].copy_from_slice(b"lelector\x00\x01\x01");
    stream.write_all(&greeting).await.unwrap();
    stream.read_exact(&mut greeting).await.unwrap();
    // So far the member has sent only random bytes, so they cannot be used as a proof.
    stream.write_all(&greeting).await.unwrap();
    node.refuses(Refused::Auth).await;
    let mut rest = Vec::new();
    let _ = timeout(WAIT_MAX, stream.read_to_end(&mut rest))
        .await
        .expect("still open");
    assert!(rest.is_empty(), "no proof for who proved nothing");
}

#[tokio::test]
async fn a_slow_handshake_is_cut_off() {
    let node = node().await;
    let mut stream = TcpStream::connect(node.address).await.unwrap();
    stream.write_all(b"lelector").await.unwrap();
    node.refuses(Refused::Slow).await;
    let mut rest = Vec::new();
    let _ = timeout(WAIT_MAX, stream.read_to_end(&mut rest))
        .await
        .expect("still open");
}

#[tokio::test]
async fn members_can_connect_beside_many_unauthenticated_connections() {
    let node = node().await;
    let mut crowd = Vec::new();
    for _ in 0..2 * CONNECTIONS_MAX {
        crowd.push(TcpStream::connect(node.address).await.unwrap());
    }
    // The member is let in.
    RawMember::dial(&node).await;
}

#[tokio::test]
async fn the_queue_of_a_stalled_member_is_bounded() {
    let node = node().await;
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    node.find(&[listener.local_addr().unwrap()]);
    let (stream, _) = timeout(WAIT_MAX, listener.accept()).await.unwrap().unwrap();
    let raw = RawMember::open(stream, Role::Acceptor).await;
    node.send(7, "first").await;
    // The other side reads nothing from now on. First the buffers of the system fill up, and then the
    // queue.
    let large = "x".repeat(100_000);
    let filling = async {
        while node.outbox.send(MemberId(7), remove(&large)) {
            tokio::task::yield_now().await;
        }
    };
    timeout(WAIT_MAX, filling)
        .await
        .expect("it takes everything");
    let mut small = 0;
    while node.outbox.send(MemberId(7), remove("small")) {
        small += 1;
    }
    assert!(small <= QUEUE_FRAMES_MAX, "{small} more were taken");
    assert_eq!(raw.session.hello.id, MemberId(1));
}

#[tokio::test]
async fn frames_before_there_is_a_group_are_ignored() {
    let mut node = Node::with(hello(1, "a", None), "a", secret(SECRET)).await;
    let mut raw = RawMember::dial(&node).await;
    let early = raw.packet(1, &remove("early"));
    let later = raw.packet(2, &remove("later"));
    raw.write(&early).await;
    let waiting = async {
        while node.counters.early.load(Ordering::Relaxed) == 0 {
            tokio::task::yield_now().await;
        }
    };
    timeout(WAIT_MAX, waiting)
        .await
        .expect("it was not noticed");
    node.outbox.set_hello(hello(1, "a", Some(group(1))));
    raw.write(&later).await;
    node.receives(7, "later").await;
}

proptest::proptest! {
    #[test]
    fn arbitrary_bytes_cause_no_panic(bytes in proptest::collection::vec(proptest::num::u8::ANY, 0..200)) {
        use super::super::packet::{PacketVerifier, PacketSplitter};
        let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
        runtime.block_on(async {
            let mut splitter = PacketSplitter::default();
            let mut stream = &bytes[..];
            let mut verifier = PacketVerifier::new(Key::new(1, None));
            while splitter.fill(&mut stream).await.unwrap() > 0 {}
            while let Ok(Some(packet)) = splitter.take(FRAME_BYTES_MAX) {
                let _ = verifier.check(packet);
            }
        });
    }
}
