use std::io::Write as _;
use std::net::TcpStream as Peer;

use mio::{Poll, Waker};

use super::super::Ingest;
use super::super::tests::{config, samples};
use super::*;

/// Streams without a reader thread, so that the test controls the time.
struct Fixture {
    poll: Poll,
    streams: Streams,
    relay: Relay,
    ingest: Arc<Ingest>,
}

impl Fixture {
    fn new() -> Self {
        let poll = Poll::new().unwrap();
        let waker = Arc::new(Waker::new(poll.registry(), Token(0)).unwrap());
        let registry = poll.registry().try_clone().unwrap();
        let relay = Relay::new(&[], 1400, registry, waker, 1).unwrap();
        let listener = Connections::tcp("127.0.0.1:0", Protocol::Statsd).unwrap();
        let ingest = Ingest::bind(config()).unwrap();
        Self {
            poll,
            streams: Streams::new(vec![listener], 1 << 24),
            relay,
            ingest,
        }
    }

    fn connect(&mut self) -> Peer {
        let peer = Peer::connect(self.streams.listeners[0].socket.local_addr().unwrap()).unwrap();
        while self.streams.accept(0, self.poll.registry()) == Turn::More {}
        self.read();
        peer
    }

    /// Reads everything there is.
    fn read(&mut self) {
        while self.streams.are_ready() {
            self.streams.turn(&self.ingest, &mut self.relay, &|| {});
        }
    }

    fn wait(&mut self, ticks: u32) {
        (0..ticks).for_each(|_| self.streams.tick());
    }

    /// Connections closed for being idle, refused, and cut.
    fn closed(&self) -> [u64; 3] {
        let reading = &self.streams.listeners[0].counts;
        [
            reading.connections_idle.get(),
            reading.connections_refused.get(),
            reading.connections_cut.get(),
        ]
    }
}

#[test]
fn the_longest_idle_connection_is_closed_for_a_new_one() {
    let mut bench = Fixture::new();
    let mut peers: Vec<Peer> = (0..CONNECTIONS_MAX).map(|_| bench.connect()).collect();
    peers[3].write_all(b"first:1|c\nhalf:1|c|@0.2").unwrap();
    bench.streams.queue_all();
    bench.read();
    bench.wait(IDLE_TICKS - 1);
    for (index, peer) in peers.iter_mut().enumerate() {
        if index != 3 {
            peer.write_all(b"again:1|c\n").unwrap();
        }
    }
    bench.streams.queue_all();
    bench.read();
    peers.push(bench.connect());
    assert_eq!(bench.closed(), [0, 1, 0], "no connection is idle for long");
    bench.wait(1);
    peers.push(bench.connect());
    assert_eq!(bench.closed(), [1, 1, 1]);
    peers.push(bench.connect());
    assert_eq!(bench.closed(), [1, 2, 1], "the others have spoken");
    let page = samples(&bench.ingest.registry().lock(), 0);
    assert_eq!(page, ["again 7", "first 1"]);
}

#[test]
fn a_connection_with_unread_data_is_not_closed_as_idle() {
    let mut bench = Fixture::new();
    let mut peers: Vec<Peer> = (0..CONNECTIONS_MAX).map(|_| bench.connect()).collect();
    bench.wait(IDLE_TICKS);
    for peer in &mut peers {
        peer.write_all(b"a:1|c\n").unwrap();
    }
    // No poll event has announced these lines yet.
    peers.push(bench.connect());
    assert_eq!(bench.closed(), [0, 1, 0]);
    let page = samples(&bench.ingest.registry().lock(), 0);
    assert_eq!(page, ["a 1"]);
}
