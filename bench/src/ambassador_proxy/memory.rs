//! Measures the memory of a proxy: idle, with many idle clients, and while a large value passes
//! through.

use std::io::{Read, Write};
use std::net::{Ipv4Addr, SocketAddrV4, TcpStream};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use rustix::net::{AddressFamily, SocketType, bind, connect, socket};
use rustix::process::{Pid, Signal, kill_process};
use testing::Rng;
use testing::cache::request;

use super::servers::{Proxy, Servers};
use crate::load::quote;
use crate::machine::pause;
use crate::report::{Report, Section, megabytes};
use crate::{Bench, Program, usage};

/// Number of idle clients.
const IDLE_CLIENTS: u64 = 10_000;
/// File descriptors that are kept free for everything but idle clients.
const OTHER_FILES: u64 = 500;
/// Number of local addresses that clients connect from. One address may not have enough ports.
const SOURCES: u64 = 4;
/// Size of the large value in bytes.
const LARGE: usize = 100_000_000;
/// The large value is created, sent and checked in pieces of this size.
const PIECE: usize = 64 * 1024;
/// How long the receiver of a large value stops reading in the middle.
const STALL: Duration = Duration::from_secs(1);
/// Time for a proxy to become idle before its memory is read.
pub(super) const SETTLE: Duration = Duration::from_secs(1);
/// Timeout of each read and write; longer than any stall.
const MOVES_WITHIN: Duration = Duration::from_secs(30);
/// The key of the large value.
const KEY: &str = "large:000000";

/// Limit of an idle proxy's memory in megabytes.
const IDLE_MAX: f64 = 8.0;
/// Limit of memory with idle clients in megabytes.
const IDLE_CLIENTS_MAX: f64 = 100.0;
/// Limit of peak memory in megabytes while a large value passes. This is a third of the value, so a
/// proxy that buffers the whole value cannot meet it.
const LARGE_MAX: f64 = 32.0;

/// How a large value passes through the proxy: label, whether it is written (not read), and whether
/// its receiver stalls.
const PASSAGES: [(&str, bool, bool); 4] = [
    ("100 MB SET, peak", true, false),
    ("100 MB SET, server stalls 1 s, peak", true, true),
    ("100 MB GET, peak", false, false),
    ("100 MB GET, client stalls 1 s, peak", false, true),
];

/// Measures both proxies.
pub(super) fn run(bench: &Bench, report: &mut Report) -> Result<()> {
    let [image, peer] = &bench.programs;
    let columns = ["resident memory, MB", image.name, peer.name, "limit"];
    let mut section = Section::new("Memory, one worker", &columns);
    section
        .note("One MB is 1,000,000 bytes. The receiver of a large value compares it byte by byte.");
    let servers = Servers::real(bench, true, 2)?;
    let count = IDLE_CLIENTS.min(bench.open_files.saturating_sub(OTHER_FILES));

    let image_idle = idle(bench, &servers, image, count)?;
    let peer_idle = idle(bench, &servers, peer, count)?;
    let rows = [
        ("idle after start".to_owned(), IDLE_MAX),
        (format!("{count} idle clients"), IDLE_CLIENTS_MAX),
        (
            format!("{count} idle clients, after one request each"),
            IDLE_CLIENTS_MAX,
        ),
    ];

    for (index, (what, limit)) in rows.iter().enumerate() {
        let figures = [image_idle[index], peer_idle[index]];
        report.limited(&mut section, what, &figures, Some(*limit), " MB");
    }

    for (what, write, stall) in PASSAGES {
        let figures = [
            peak_with_large_value(bench, &servers, image, what, write, stall)?,
            peak_with_large_value(bench, &servers, peer, what, write, stall)?,
        ];
        report.limited(&mut section, what, &figures, Some(LARGE_MAX), " MB");
    }

    report.add(section);
    Ok(())
}

/// Returns resident memory in megabytes: idle, with idle clients, and after each client has sent
/// one request.
fn idle(bench: &Bench, servers: &Servers, program: &Program, count: u64) -> Result<[f64; 3]> {
    let proxy = Proxy::start(bench, program, servers, 1, &bench.layout.tested)?;
    let resident = || {
        pause(SETTLE);
        usage::resident(proxy.child.pid()).map(megabytes)
    };
    let at_rest = resident()?;
    let clients = (0..count).map(|index| client_from(index, proxy.port));
    let clients = clients.collect::<Result<Vec<_>>>();
    let mut clients = clients.with_context(|| proxy.failed_at("connecting idle clients"))?;
    let connected = resident()?;
    for client in &mut clients {
        client.write_all(&request(&["GET", "none"]))?;
    }
    clients
        .iter_mut()
        .try_for_each(|client| expect(client, b"$-1\r\n"))?;
    Ok([at_rest, connected, resident()?])
}

/// Connects a client from one of several loopback addresses.
fn client_from(index: u64, port: u16) -> Result<TcpStream> {
    let source = Ipv4Addr::new(127, 0, 0, u8::try_from(index % SOURCES + 1)?);
    let client = socket(AddressFamily::INET, SocketType::STREAM, None)?;
    bind(&client, &SocketAddrV4::new(source, 0))?;
    connect(&client, &SocketAddrV4::new(Ipv4Addr::LOCALHOST, port))?;
    let client = TcpStream::from(client);
    client.set_read_timeout(Some(MOVES_WITHIN))?;
    Ok(client)
}

/// Returns the peak memory of a proxy, in megabytes, while a large value passes through it.
fn peak_with_large_value(
    bench: &Bench,
    servers: &Servers,
    program: &Program,
    what: &str,
    write: bool,
    stall: bool,
) -> Result<f64> {
    let proxy = Proxy::start(bench, program, servers, 1, &bench.layout.tested)?;
    pass(&proxy, servers, write, stall).with_context(|| proxy.failed_at(what))?;
    usage::resident_peak(proxy.child.pid()).map(megabytes)
}

/// Sends a large value through a proxy, in one direction, and checks it.
fn pass(proxy: &Proxy, servers: &Servers, write: bool, stall: bool) -> Result<()> {
    if write {
        return write_large(proxy.port, || {
            if stall {
                stall_servers(servers)
            } else {
                Ok(())
            }
        });
    }

    // Write the value to every server, because the proxy decides which of them has the key.
    servers
        .ports
        .iter()
        .try_for_each(|server| write_large(*server, || Ok(())))?;
    let mut stream = stream_to(proxy.port)?;
    stream.write_all(&request(&["GET", KEY]))?;
    expect(&mut stream, format!("${LARGE}\r\n").as_bytes())?;
    for (offset, piece) in pieces() {
        if stall && offset == LARGE / 2 / PIECE * PIECE {
            pause(STALL);
        }
        expect(&mut stream, &piece).with_context(|| format!("read at {offset}"))?;
    }

    expect(&mut stream, b"\r\n")
}

/// Pauses all servers, and lets them continue after the stall. The caller keeps writing in the
/// meantime.
fn stall_servers(servers: &Servers) -> Result<()> {
    let pids = servers
        .running
        .iter()
        .filter_map(|server| Pid::from_raw(server.pid().as_raw()));
    let pids: Vec<Pid> = pids.collect();
    pids.iter()
        .try_for_each(|pid| kill_process(*pid, Signal::STOP))?;
    std::thread::spawn(move || {
        pause(STALL);
        for pid in pids {
            // The signal can only fail if the server has ended, which the caller notices.
            let _ = kill_process(pid, Signal::CONT);
        }
    });

    Ok(())
}

/// Writes the large value. `half_way` is called once, in the middle.
fn write_large(port: u16, half_way: impl Fn() -> Result<()>) -> Result<()> {
    let mut stream = stream_to(port)?;
    let head = format!("*3\r\n$3\r\nSET\r\n${}\r\n{KEY}\r\n${LARGE}\r\n", KEY.len());
    stream.write_all(head.as_bytes())?;
    for (offset, piece) in pieces() {
        if offset == LARGE / 2 / PIECE * PIECE {
            half_way()?;
        }
        stream
            .write_all(&piece)
            .with_context(|| format!("write at {offset}"))?;
    }

    stream.write_all(b"\r\n")?;
    expect(&mut stream, b"+OK\r\n")
}

/// Reads as many bytes as `wanted` has, and fails if they differ.
pub(super) fn expect(stream: &mut TcpStream, wanted: &[u8]) -> Result<()> {
    let mut found = vec![0; wanted.len()];
    stream.read_exact(&mut found)?;
    ensure!(
        found == wanted,
        "expected {}, found {}",
        quote(wanted),
        quote(&found)
    );

    Ok(())
}

/// Connects to a loopback port, with timeouts for reading and writing.
pub(super) fn stream_to(port: u16) -> Result<TcpStream> {
    let stream = TcpStream::connect((Ipv4Addr::LOCALHOST, port))?;
    stream.set_read_timeout(Some(MOVES_WITHIN))?;
    stream.set_write_timeout(Some(MOVES_WITHIN))?;
    Ok(stream)
}

/// The pieces of the large value with their offsets. Their bytes are random, so that no piece can
/// be mistaken for another.
fn pieces() -> impl Iterator<Item = (usize, Vec<u8>)> {
    let mut rng = Rng::new(2);
    (0..LARGE).step_by(PIECE).map(move |offset| {
        let words = (0..PIECE / 8).flat_map(|_| rng.draw().to_le_bytes());
        (offset, words.take(LARGE - offset).collect())
    })
}
