//! Measures the memory of a proxy: idle, with many idle clients, and while a large value passes
//! through.

use std::io::{Read, Write};
use std::net::{Ipv4Addr, SocketAddrV4, TcpStream};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use rustix::net::{AddressFamily, SocketType, bind, connect, socket, sockopt};
use rustix::process::{Pid, Signal, kill_process};
use testing::Rng;
use testing::cache::request;

use super::servers::{Proxy, Servers};
use crate::comparison::Case;
use crate::figures::{Figures, measure_in_turn};
use crate::load::quote;
use crate::machine::pause;
use crate::table::thousands;
use crate::usage::Memory;
use crate::{Bench, Report};

/// Number of rounds for each case and proxy.
const ROUNDS: usize = 3;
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
const SETTLE: Duration = Duration::from_secs(1);
/// Timeout of each read and write; longer than any stall.
const MOVES_WITHIN: Duration = Duration::from_secs(30);
/// The key of the large value.
const KEY: &str = "large:000000";

/// Sends the large value through a proxy in one direction, and checks it.
type Passage = fn(&Proxy, &Servers) -> Result<()>;

/// Measures both proxies. Each round has a new process.
pub(super) fn run(bench: &Bench, report: &mut Report) -> Result<()> {
    report.note(
        "In the middle of a large value, its receiver stops reading for 1 s. The client checks \
         every byte that it receives.",
    );
    let servers = Servers::start(bench, true, 2)?;
    let rounds = bench.scaled(ROUNDS);

    let count = IDLE_CLIENTS.min(bench.open_files.saturating_sub(OTHER_FILES));
    let results = measure_in_turn(rounds, &mut bench.both(), |program, _, figures| {
        let proxy = Proxy::start(bench, program, &servers)?;
        measure_idle(&proxy, count, figures).with_context(|| proxy.failed_at("idle clients"))
    })?;
    let clients = format!("with {} idle clients", thousands(count as f64));
    for (name, state) in [
        ("started", "without clients".to_owned()),
        ("connected", format!("{clients} that have sent nothing")),
        ("served", format!("{clients} after one request each")),
    ] {
        let case = Case::cost(format!("Resident memory {state}"), "MB");
        report.record(case, &results, name);
    }

    for (command, passage) in [("SET", set_large as Passage), ("GET", get_large)] {
        let label = format!("Peak resident memory for a {command} of 100 MB");
        let results = measure_in_turn(rounds, &mut bench.both(), |program, _, figures| {
            let proxy = Proxy::start(bench, program, &servers)?;
            passage(&proxy, &servers).with_context(|| proxy.failed_at(&label))?;
            figures.add_memory("peak", Memory::peak_of(proxy.child.pid())?);
            Ok(())
        })?;
        report.record(Case::cost(label, "MB"), &results, "peak");
    }
    Ok(())
}

/// Measures resident memory: without clients, with idle clients, and after each client has sent one
/// request.
fn measure_idle(proxy: &Proxy, count: u64, figures: &mut Figures) -> Result<()> {
    let settled_memory = || {
        pause(SETTLE);
        Memory::of(proxy.child.pid())
    };
    figures.add_memory("started", settled_memory()?);

    let mut clients = Vec::new();
    for index in 0..count {
        let client = client_from(index, proxy.port)
            .with_context(|| format!("client {index} cannot connect to port {}", proxy.port))?;
        clients.push(client);
    }
    figures.add_memory("connected", settled_memory()?);

    for client in &mut clients {
        client.write_all(&request(&["GET", "none"]))?;
    }
    for client in &mut clients {
        expect(client, b"$-1\r\n")?;
    }
    figures.add_memory("served", settled_memory()?);
    Ok(())
}

/// Connects a client from one of several loopback addresses.
fn client_from(index: u64, port: u16) -> Result<TcpStream> {
    let source = Ipv4Addr::new(127, 0, 0, u8::try_from(index % SOURCES + 1)?);
    let client = socket(AddressFamily::INET, SocketType::STREAM, None)?;
    // A closed client must not keep its port, because the next round needs as many ports again.
    sockopt::set_socket_linger(&client, Some(Duration::ZERO))?;
    bind(&client, &SocketAddrV4::new(source, 0))?;
    connect(&client, &SocketAddrV4::new(Ipv4Addr::LOCALHOST, port))?;
    let client = TcpStream::from(client);
    client.set_read_timeout(Some(MOVES_WITHIN))?;
    Ok(client)
}

/// Writes the large value through a proxy, while the servers stall in the middle.
fn set_large(proxy: &Proxy, servers: &Servers) -> Result<()> {
    write_large(proxy.port, || stall_servers(servers))
}

/// Reads the large value through a proxy, and stalls in the middle.
fn get_large(proxy: &Proxy, servers: &Servers) -> Result<()> {
    // Write the value to every server, because the proxy decides which of them has the key.
    servers
        .ports
        .iter()
        .try_for_each(|server| write_large(*server, || Ok(())))?;
    let mut stream = stream_to(proxy.port)?;
    stream.write_all(&request(&["GET", KEY]))?;
    expect(&mut stream, format!("${LARGE}\r\n").as_bytes())?;
    for (offset, piece) in pieces() {
        if offset == LARGE / 2 / PIECE * PIECE {
            pause(STALL);
        }
        expect(&mut stream, &piece)
            .with_context(|| format!("reading the large value failed at byte {offset}"))?;
    }

    expect(&mut stream, b"\r\n")
}

/// Pauses all servers, and lets them continue after the stall. The caller keeps writing in the
/// meantime.
fn stall_servers(servers: &Servers) -> Result<()> {
    let pids: Vec<Pid> = servers
        .running
        .iter()
        .filter_map(|server| Pid::from_raw(server.pid().as_raw()))
        .collect();
    pids.iter()
        .try_for_each(|pid| kill_process(*pid, Signal::STOP))?;
    std::thread::spawn(move || {
        pause(STALL);
        for pid in pids {
            // The signal can only fail if the server has exited, which the caller notices.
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
        stream.write_all(&piece).with_context(|| {
            format!("writing the large value to port {port} failed at byte {offset}")
        })?;
    }

    stream.write_all(b"\r\n")?;
    expect(&mut stream, b"+OK\r\n")
}

/// Reads as many bytes as `wanted` has, and fails if they differ.
fn expect(stream: &mut TcpStream, wanted: &[u8]) -> Result<()> {
    let mut found = vec![0; wanted.len()];
    stream
        .read_exact(&mut found)
        .with_context(|| format!("the reply {} did not arrive", quote(wanted)))?;
    ensure!(
        found == wanted,
        "a reply is wrong: expected {}, found {}",
        quote(wanted),
        quote(&found)
    );

    Ok(())
}

/// Connects to a loopback port, with timeouts for reading and writing.
fn stream_to(port: u16) -> Result<TcpStream> {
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
