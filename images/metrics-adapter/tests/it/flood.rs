//! A flood of lines: what the kernel gave is on the page, and what it threw away is counted.

use std::net::UdpSocket;

use testing::Signal;
use testing::wait::until;

use crate::support::adapter::Adapter;

/// Lines of a datagram.
const PACKED: u64 = 20;
/// Different names in the flood.
const NAMES: u64 = 30;

/// The sender of the packets.
struct Flood {
    socket: UdpSocket,
    datagrams: Vec<String>,
}

/// The adapter's own counters, as its page shows them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct IngestCounts {
    packets: u64,
    drops: u64,
    lines: u64,
    /// Sum of all series of the flood.
    counted: u64,
}

fn ingest_counts(adapter: &Adapter) -> IngestCounts {
    let page = adapter.metrics();
    let read = |prefix: &str| -> u64 {
        let values = page
            .lines()
            .filter_map(|line| line.strip_prefix(prefix))
            .map(|row| row.rsplit(' ').next().unwrap().parse::<f64>().unwrap());
        values.sum::<f64>() as u64
    };
    IngestCounts {
        packets: read("statsd_exporter_udp_packets_total "),
        drops: read("statsd_exporter_udp_packet_drops_total "),
        lines: read("statsd_exporter_lines_total "),
        counted: read("flood_"),
    }
}

impl Flood {
    fn new(adapter: &Adapter) -> Self {
        let socket = UdpSocket::bind("127.0.0.1:0").unwrap();
        socket.connect(adapter.listener("statsd-udp")).unwrap();
        let line = |at: u64| match at % 3 {
            0 => format!("flood.requests.{}:1|c", at % NAMES),
            1 => format!("flood.requests:1|c|#route:{},code:200", at % NAMES),
            _ => format!("flood.sampled.{}:0.5|c|@0.5", at % NAMES),
        };
        let datagram = |index| {
            (0..PACKED)
                .map(|at| line(index * PACKED + at))
                .collect::<Vec<_>>()
                .join("\n")
        };
        Self {
            socket,
            datagrams: (0..NAMES).map(datagram).collect(),
        }
    }

    fn send(&self, count: usize) {
        for datagram in self.datagrams.iter().cycle().take(count) {
            self.socket.send(datagram.as_bytes()).unwrap();
        }
    }
}

/// Waits until every datagram is accounted for.
fn settled(adapter: &Adapter, sent: u64) -> IngestCounts {
    until("every datagram is accounted for", || {
        let said = ingest_counts(adapter);
        assert!(
            said.packets + said.drops <= sent,
            "{said:?} of {sent} datagrams"
        );
        said.packets + said.drops == sent
    });
    // The counters are rendered before the series, so the page is read once more.
    ingest_counts(adapter)
}

#[test]
fn two_million_lines_are_kept_or_counted_as_dropped() {
    let adapter = Adapter::statsd(&["--statsd.read-buffer=4194304"]);
    let sent = 2_000_000 / PACKED;
    Flood::new(&adapter).send(sent as usize);
    let said = settled(&adapter, sent);
    assert_eq!(said.lines, said.packets * PACKED, "{said:?}");
    assert_eq!(said.counted, said.lines, "{said:?}");
    assert!(said.packets > 0, "{said:?}");
}

#[test]
fn drops_are_exact_when_nobody_reads_for_a_while() {
    let adapter = Adapter::statsd(&["--statsd.read-buffer=65536"]);
    let flood = Flood::new(&adapter);
    flood.send(100);
    settled(&adapter, 100);
    adapter.child.signal(Signal::SIGSTOP);
    flood.send(5_000);
    adapter.child.signal(Signal::SIGCONT);
    let said = settled(&adapter, 5_100);
    assert!(said.drops > 0 && said.packets > 100, "{said:?}");
    assert_eq!(said.counted, said.packets * PACKED, "{said:?}");
}
