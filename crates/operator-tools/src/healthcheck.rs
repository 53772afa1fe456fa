//! The subcommand `<image> healthcheck`, which queries a probe of the running process.
//!
//! An image built from scratch has no shell and no curl for the container engine's HEALTHCHECK. The subcommand uses
//! blocking sockets, so that it does not have to start an async runtime.

use std::io::{Read, Write};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, TcpStream};
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{anyhow, bail};
use clap::ValueEnum;
use settings::Image;

use crate::published;

/// Time to connect, and for each read and write.
const TIMEOUT: Duration = Duration::from_secs(3);
const RESPONSE_BYTES_MAX: u64 = 64 * 1024;

/// The probes that `healthcheck` can query: liveness and readiness.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
#[expect(missing_docs, reason = "clap would show them in --help")]
pub enum Kind {
    Live,
    #[default]
    Ready,
}

/// The probe that `healthcheck` queries, and the address at which it does so.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Request {
    /// The configured address of the probe listener. For `0.0.0.0` or `[::]`, the check connects to loopback.
    pub addr: SocketAddr,
    /// Whether the address was given as a flag. It then overrides the address that the running process has published.
    pub typed: bool,
    /// The probe to query.
    pub kind: Kind,
}

/// Queries the probe and prints the response to standard output. The exit code is 0 for status 200, otherwise 1.
pub fn main(image: &Image, request: &Request) -> ExitCode {
    let (text, code) = match check(image, request) {
        Ok(body) => (body, ExitCode::SUCCESS),
        Err(error) => (format!("{error:#}"), ExitCode::FAILURE),
    };
    // The exit code reports the health even if standard output is closed.
    let _ = writeln!(std::io::stdout(), "{text}");
    code
}

fn check(image: &Image, request: &Request) -> anyhow::Result<String> {
    let addr = if request.typed {
        request.addr
    } else {
        let processes = published::candidates(image);
        if published::lack_interface(&processes) && processes.iter().all(|it| it.is_idle) {
            return Ok("idle".to_owned());
        }
        choose(&processes, request.addr)?
    };
    match query(addr, request.kind) {
        Ok((200, body)) => Ok(body),
        Ok((status, body)) => Err(anyhow!("{status} {body}")),
        Err(error) => Err(anyhow!("no health check response from {addr}: {error}")),
    }
}

/// Chooses the probe address of the process that the command means.
fn choose(processes: &[published::Process], configured: SocketAddr) -> anyhow::Result<SocketAddr> {
    if published::lack_interface(processes) {
        bail!(published::INTERFACE_IS_OFF);
    }
    let probes: Vec<SocketAddr> = processes.iter().filter_map(|it| it.probe).collect();
    let is_configured = |probe: &SocketAddr| probe.port() == configured.port();
    match probes[..] {
        [] => Ok(configured),
        [probe] => Ok(probe),
        _ if probes.iter().any(is_configured) => Ok(configured),
        // The configured port belongs to none of them, so it can only be that of a neighbour.
        _ => {
            let probes: Vec<String> = probes.iter().map(ToString::to_string).collect();
            Err(anyhow!(
                "several processes of this image are running, at {}; choose one with --probe-addr",
                probes.join(" and ")
            ))
        }
    }
}

/// Queries the probe and returns the status and the body of the response.
///
/// # Errors
/// Fails if the connection cannot be made, if the response times out, or if the response is not HTTP.
fn query(addr: SocketAddr, kind: Kind) -> std::io::Result<(u16, String)> {
    let path = match kind {
        Kind::Live => "/livez",
        Kind::Ready => "/readyz",
    };
    let (mut stream, addr) = connect(addr)?;
    stream.set_read_timeout(Some(timeout()))?;
    stream.set_write_timeout(Some(timeout()))?;
    write!(
        stream,
        "GET {path} HTTP/1.1\r\nHost: {addr}\r\nConnection: close\r\n\r\n"
    )?;
    let mut response = Vec::new();
    stream.take(RESPONSE_BYTES_MAX).read_to_end(&mut response)?;
    let response = String::from_utf8_lossy(&response);
    let status = response
        .strip_prefix("HTTP/1.1 ")
        .and_then(|rest| rest.get(..3)?.parse().ok());
    let invalid = || {
        let message = "the response is not HTTP; does another program use this port?";
        std::io::Error::new(std::io::ErrorKind::InvalidData, message)
    };
    let body = response.split_once("\r\n\r\n").map_or("", |(_, body)| body);
    Ok((status.ok_or_else(invalid)?, body.trim().to_owned()))
}

fn timeout() -> Duration {
    settings::for_tests::fixed_time("HEALTHCHECK_TIMEOUT", TIMEOUT)
}

/// Connects to `addr`, or to loopback if `addr` is `0.0.0.0` or `[::]`. A listener on `[::]` serves IPv4 and IPv6; IPv4
/// is tried first, because a container may have no IPv6 address.
fn connect(addr: SocketAddr) -> std::io::Result<(TcpStream, SocketAddr)> {
    let to = |ip: IpAddr| {
        let addr = SocketAddr::new(ip, addr.port());
        TcpStream::connect_timeout(&addr, timeout()).map(|stream| (stream, addr))
    };
    match addr.ip() {
        ip if !ip.is_unspecified() => to(ip),
        IpAddr::V4(_) => to(Ipv4Addr::LOCALHOST.into()),
        IpAddr::V6(_) => to(Ipv4Addr::LOCALHOST.into()).or_else(|_| to(Ipv6Addr::LOCALHOST.into())),
    }
}
