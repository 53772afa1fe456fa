//! Tests of the connections between members.

mod hostile;
mod tls;
mod versions;

use std::path::Path;
use std::sync::atomic::Ordering;
use std::time::Duration;

use management::{Secret, WatchedFile};
use raft_leases::bootstrap::{Founder, Group};
use raft_leases::wire::PROTOCOL_VERSION;
use tokio::sync::mpsc;
use tokio::time::timeout;

use super::handshake::Versions;
use super::*;

/// Time limit for every condition, long enough for a busy machine.
const WAIT_MAX: Duration = Duration::from_secs(30);

/// A member that stores received frames.
struct Node {
    id: u64,
    name: &'static str,
    address: SocketAddr,
    outbox: Outbox,
    known: watch::Receiver<KnownPeers>,
    counters: Arc<Counters>,
    targets: watch::Sender<Vec<Target>>,
    frames: mpsc::UnboundedReceiver<(u64, Frame)>,
    gone: mpsc::UnboundedReceiver<u64>,
    /// The member ends when this is dropped.
    _running: JoinSet<()>,
}

struct Channels(
    mpsc::UnboundedSender<(u64, Frame)>,
    mpsc::UnboundedSender<u64>,
);

impl Inbox for Channels {
    fn frame(&self, from: MemberId, frame: Frame) {
        let _ = self.0.send((from.0, frame));
    }

    fn unreachable(&self, id: MemberId) {
        let _ = self.1.send(id.0);
    }
}

/// A secret that never changes.
fn secret(text: &str) -> PeerAuth {
    let text = text.to_owned();
    let read = move |_: &Path| Ok::<_, String>(Secret::from(text.clone()));
    PeerAuth::Secret(WatchedFile::open(Path::new("/dev/null"), read).unwrap())
}

fn group(number: u64) -> Group {
    Group::of(vec![Founder {
        id: MemberId(number),
        name: "founder".into(),
        witness: false,
    }])
}

fn hello(id: u64, name: &str, group: Option<Group>) -> Hello {
    Hello {
        id: MemberId(id),
        name: name.into(),
        witness: false,
        advertise: "".into(),
        expected: 3,
        group,
        pod: None,
        log: None,
        fencing: Default::default(),
    }
}

impl Node {
    /// A member of group 1.
    async fn start(id: u64, name: &'static str, auth: PeerAuth) -> Self {
        Self::with(hello(id, name, Some(group(1))), name, auth).await
    }

    async fn with(hello: Hello, name: &'static str, auth: PeerAuth) -> Self {
        Self::speaking(Versions::OWN, hello, name, auth).await
    }

    /// A member that speaks these versions of the peer protocol.
    async fn speaking(
        versions: Versions,
        mut hello: Hello,
        name: &'static str,
        auth: PeerAuth,
    ) -> Self {
        let (frame, frames) = mpsc::unbounded_channel();
        let (lost, gone) = mpsc::unbounded_channel();
        let id = hello.id;
        let listen = "127.0.0.1:0".parse().unwrap();
        let inbox = Arc::new(Channels(frame, lost));
        let mut transport = Transport::bind(Some(listen), auth, hello.clone(), inbox)
            .await
            .unwrap();
        Arc::get_mut(&mut transport.shared).unwrap().versions = versions;
        let address = transport.addr().unwrap();
        hello.advertise = format!(":{}", address.port()).into();
        transport.outbox().set_hello(hello);
        let outbox = transport.outbox();
        let known = transport.known();
        let counters = transport.counters();
        let targets = watch::Sender::default();
        let mut running = JoinSet::new();
        running.spawn(transport.run(targets.subscribe()));
        let _running = running;
        Self {
            id: id.0,
            name,
            address,
            outbox,
            known,
            counters,
            targets,
            frames,
            gone,
            _running,
        }
    }

    fn find(&self, addresses: &[SocketAddr]) {
        let target = |address: &SocketAddr| Target {
            name: None,
            address: address.to_string(),
        };
        self.targets
            .send_replace(addresses.iter().map(target).collect());
    }

    async fn knows(&mut self, condition: impl Fn(&KnownPeers) -> bool) {
        let known = timeout(WAIT_MAX, self.known.wait_for(|known| condition(known))).await;
        known
            .unwrap_or_else(|_| {
                panic!(
                    "the known members of {} do not fulfil the condition",
                    self.name
                )
            })
            .unwrap();
    }

    /// Waits for a connection to a member, and sends it a frame with this text.
    async fn send(&self, to: u64, text: &str) {
        let sending = async {
            while !self.outbox.send(MemberId(to), Frame::Remove(text.into())) {
                tokio::task::yield_now().await;
            }
        };
        timeout(WAIT_MAX, sending)
            .await
            .unwrap_or_else(|_| panic!("{to} is not reached"));
    }

    async fn receives(&mut self, from: u64, text: &str) {
        let frame = timeout(WAIT_MAX, self.frames.recv())
            .await
            .expect("nothing is received");
        assert_eq!(frame, Some((from, Frame::Remove(text.into()))));
    }

    /// Waits until something was refused for this reason.
    async fn refuses(&self, reason: Refused) {
        let waiting = async {
            while self.counters.refused(reason) == 0 {
                tokio::task::yield_now().await;
            }
        };
        timeout(WAIT_MAX, waiting)
            .await
            .unwrap_or_else(|_| panic!("no {reason:?}"));
    }
}

/// Lets all members connect to each other and exchange frames.
async fn all_talk(nodes: &mut [Node]) {
    let addresses: Vec<_> = nodes.iter().map(|node| node.address).collect();
    let count = nodes.len();
    for node in &mut *nodes {
        node.find(&addresses);
    }
    for node in &mut *nodes {
        node.knows(|known| known.hellos.len() == count - 1 && known.unreachable.is_empty())
            .await;
    }
    for from in 0..count {
        for to in (0..count).filter(|to| *to != from) {
            let sender = nodes[from].id;
            let receiver = nodes[to].id;
            for number in 0..20 {
                nodes[from]
                    .send(receiver, &format!("{sender}/{number}"))
                    .await;
            }
            for number in 0..20 {
                nodes[to]
                    .receives(sender, &format!("{sender}/{number}"))
                    .await;
            }
        }
    }
    for node in nodes {
        assert!(
            Refused::ALL
                .iter()
                .all(|reason| node.counters.refused(*reason) == 0)
        );
    }
}

#[tokio::test]
async fn members_talk_with_a_secret() {
    let auth = || secret("a secret of sixteen");
    let nodes = [Node::start(1, "a", auth()), Node::start(2, "b", auth())];
    let [a, b] = nodes;
    all_talk(&mut [a.await, b.await, Node::start(3, "c", auth()).await]).await;
}

#[tokio::test]
async fn members_talk_without_authentication() {
    let auth = || PeerAuth::None;
    all_talk(&mut [
        Node::start(1, "a", auth()).await,
        Node::start(2, "b", auth()).await,
    ])
    .await;
}

#[tokio::test]
async fn large_frames_arrive() {
    let auth = || secret("a secret of sixteen");
    let a = Node::start(1, "a", auth()).await;
    let mut b = Node::start(2, "b", auth()).await;
    a.find(&[b.address]);
    let mut message = raft::eraftpb::Message {
        to: 2,
        from: 1,
        ..Default::default()
    };
    message.set_msg_type(raft::eraftpb::MessageType::MsgSnapshot);
    message.mut_snapshot().data = vec![7; 12 * 1024 * 1024].into();
    a.send(2, "small").await;
    assert!(a.outbox.send(MemberId(2), Frame::Raft(message.clone())));
    a.send(2, "after").await;
    b.receives(1, "small").await;
    assert!(
        timeout(WAIT_MAX, b.frames.recv()).await.unwrap()
            == Some((1, Frame::Raft(message.clone())))
    );
    b.receives(1, "after").await;
    message.mut_snapshot().data = vec![7; 17 * 1024 * 1024].into();
    assert!(
        !a.outbox.send(MemberId(2), Frame::Raft(message)),
        "the frame is too long"
    );
    a.send(2, "later").await;
    b.receives(1, "later").await;
}

#[tokio::test]
async fn a_member_that_is_not_discovered_is_reached_at_the_address_from_which_it_connects() {
    let auth = || secret("a secret of sixteen");
    let mut a = Node::start(1, "a", auth()).await;
    let b = Node::start(2, "b", auth()).await;
    b.find(&[a.address]);
    b.send(1, "to a").await;
    a.receives(2, "to a").await;
    a.send(2, "to b").await;
}

#[tokio::test]
async fn a_member_that_returns_at_another_address_is_found() {
    let auth = || secret("a secret of sixteen");
    let mut a = Node::start(1, "a", auth()).await;
    let b = Node::start(2, "b", auth()).await;
    a.find(&[b.address]);
    a.send(2, "one").await;
    // While the first one listens, the kernel cannot give its port to this one.
    let returned = Node::start(2, "b", auth()).await;
    drop(b);
    let gone = timeout(WAIT_MAX, a.gone.recv())
        .await
        .expect("the end of the member is not noticed");
    assert_eq!(gone, Some(2));
    a.knows(|known| known.hellos.is_empty() && known.unreachable.len() == 1)
        .await;
    assert!(!a.outbox.send(MemberId(2), Frame::Remove("lost".into())));
    assert!(a.counters.dropped.load(Ordering::Relaxed) > 0);
    let mut b = returned;
    a.find(&[b.address]);
    a.send(2, "two").await;
    b.receives(1, "two").await;
    // A member that has lost its disk has the same name and another id.
    drop(b);
    let mut c = Node::start(9, "b", auth()).await;
    a.find(&[c.address]);
    a.knows(|known| known.hellos.keys().eq([&MemberId(9)]))
        .await;
    assert!(!a.outbox.send(MemberId(2), Frame::Remove("lost".into())));
    a.send(9, "three").await;
    c.receives(1, "three").await;
}

#[tokio::test]
async fn changes_are_sent_on_open_connections() {
    let auth = || secret("a secret of sixteen");
    let mut a = Node::with(hello(1, "a", None), "a", auth()).await;
    let mut b = Node::with(hello(2, "b", None), "b", auth()).await;
    a.find(&[a.address, b.address]);
    b.find(&[a.address, b.address]);
    a.knows(|known| known.hellos.contains_key(&MemberId(2)) && known.unreachable.is_empty())
        .await;
    b.knows(|known| known.hellos.contains_key(&MemberId(1)) && known.unreachable.is_empty())
        .await;
    assert!(
        !a.outbox.send(MemberId(2), Frame::Remove("early".into())),
        "a member without a group sends no frames"
    );
    a.outbox.set_hello(hello(1, "a", Some(group(1))));
    b.knows(|known| known.hellos[&MemberId(1)].group == Some(group(1)))
        .await;
    assert!(
        !a.outbox.send(MemberId(2), Frame::Remove("early".into())),
        "the receiver has no group yet"
    );
    b.outbox.set_hello(hello(2, "b", Some(group(1))));
    a.knows(|known| known.hellos[&MemberId(2)].group == Some(group(1)))
        .await;
    a.send(2, "now").await;
    b.receives(1, "now").await;
    b.send(1, "and back").await;
    a.receives(2, "and back").await;
    let dialed_count = |node: &Node| node.counters.dialed.load(Ordering::Relaxed);
    assert_eq!(
        (dialed_count(&a), dialed_count(&b)),
        (1, 1),
        "on the same connections"
    );
}

#[tokio::test]
async fn members_of_different_groups_know_each_other_but_do_not_talk() {
    let auth = || PeerAuth::None;
    let mut a = Node::start(1, "a", auth()).await;
    let mut b = Node::with(hello(2, "b", Some(group(2))), "b", auth()).await;
    a.find(&[b.address]);
    b.find(&[a.address]);
    a.knows(|known| known.hellos.contains_key(&MemberId(2)) && known.unreachable.is_empty())
        .await;
    b.knows(|known| known.hellos.contains_key(&MemberId(1)) && known.unreachable.is_empty())
        .await;
    assert!(!a.outbox.send(MemberId(2), Frame::Remove("x".into())));
    assert_eq!(b.counters.refused(Refused::Foreign), 0, "nothing was sent");
}

#[tokio::test]
async fn members_with_different_secrets_never_connect() {
    let a = secret("a secret of sixteen");
    let b = secret("another of sixteen");
    let mut a = Node::start(1, "a", a).await;
    let b = Node::start(2, "b", b).await;
    a.find(&[b.address]);
    b.refuses(Refused::Auth).await;
    a.knows(|known| known.unreachable.len() == 1).await;
    assert!(a.known.borrow().hellos.is_empty() && b.known.borrow().hellos.is_empty());
}

#[tokio::test]
async fn a_member_with_a_secret_refuses_one_without() {
    let b = secret("a secret of sixteen");
    let a = PeerAuth::None;
    let a = Node::start(1, "a", a).await;
    let b = Node::start(2, "b", b).await;
    a.find(&[b.address]);
    b.refuses(Refused::Auth).await;
    b.find(&[a.address]);
    a.refuses(Refused::Auth).await;
    assert!(a.known.borrow().hellos.is_empty() && b.known.borrow().hellos.is_empty());
}

#[tokio::test]
async fn a_copied_disk_is_noticed() {
    let auth = || secret("a secret of sixteen");
    let b = Node::start(1, "a", auth()).await;
    let mut a = Node::start(1, "a", auth()).await;
    a.find(&[a.address, b.address]);
    a.refuses(Refused::Copied).await;
    b.refuses(Refused::Copied).await;
    assert!(a.known.borrow().hellos.is_empty() && b.known.borrow().hellos.is_empty());
    // The member's own address counts as reachable. The address of its copy does not.
    a.knows(|known| known.unreachable.len() == 1).await;
}

#[tokio::test]
async fn a_dual_stack_port_knows_each_member_by_an_address_of_its_own_family() {
    for host in ["127.0.0.1", "[::1]"] {
        if std::net::TcpListener::bind(format!("{host}:0")).is_err() {
            return testing::skip::because("this machine has no IPv6");
        }
        let auth = secret("only known to this test");
        let inbox = Arc::new(Channels(
            mpsc::unbounded_channel().0,
            mpsc::unbounded_channel().0,
        ));
        let listen = "[::]:0".parse().unwrap();
        let own_hello = hello(1, "a", Some(group(1)));
        let transport = Transport::bind(Some(listen), auth.clone(), own_hello, inbox)
            .await
            .unwrap();
        let address = format!("{host}:{}", transport.addr().unwrap().port());
        let shared = Arc::clone(&transport.shared);
        let mut running = JoinSet::new();
        running.spawn(transport.run(watch::channel(Vec::new()).1));

        let node = Node::start(2, "b", auth).await;
        node.find(&[address.parse().unwrap()]);
        let expected = format!("{host}:{}", node.address.port());
        let connects_back = async {
            while !shared.target_addresses().contains(&expected) {
                tokio::task::yield_now().await;
            }
        };
        timeout(WAIT_MAX, connects_back).await.expect(host);
    }
}
