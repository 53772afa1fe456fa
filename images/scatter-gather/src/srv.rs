//! Looks up SRV records (RFC 2782), which list the hosts and ports of a service.
//!
//! The system's own lookup does not support SRV records. So this module queries the DNS servers of `/etc/resolv.conf`
//! itself, over TCP, because responses over UDP may be truncated.

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, anyhow, bail};
use futures_util::future::try_join_all;
use simple_dns::rdata::RData;
use simple_dns::{CLASS, Name, Packet, PacketFlag, QCLASS, QTYPE, Question, TYPE};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;

const CONFIGURATION: &str = "/etc/resolv.conf";
const DNS_PORT: u16 = 53;
/// Longest time to wait for the response of a DNS server.
const QUERY_TIMEOUT: Duration = Duration::from_secs(5);

/// The addresses and ports of a service, such as `_http._tcp.leaf`.
///
/// # Errors
/// No DNS server has SRV records for this name.
async fn look_up(name: &str) -> Result<Vec<SocketAddr>> {
    // The file is read for each lookup, because it may have changed.
    let configuration = std::fs::read_to_string(CONFIGURATION)
        .with_context(|| format!("cannot read the list of DNS servers in {CONFIGURATION}"))?;

    let mut names = vec![name.to_owned()];
    for domain in settings(&configuration, "search") {
        names.push(format!("{name}.{domain}"));
    }

    let mut last_error = anyhow!("{CONFIGURATION} names no DNS server");
    for server in settings(&configuration, "nameserver") {
        let Ok(server) = server.parse::<IpAddr>() else {
            continue;
        };
        for name in &names {
            let result = timeout(QUERY_TIMEOUT, query((server, DNS_PORT).into(), name)).await;
            let seconds = QUERY_TIMEOUT.as_secs();
            match result.unwrap_or_else(|_| bail!("no DNS response within {seconds} seconds")) {
                Ok(hosts) if hosts.is_empty() => {
                    last_error = anyhow!("the DNS server {server} has no SRV record for {name}");
                }
                Ok(hosts) => return look_up_hosts(&hosts).await,
                Err(error) => {
                    last_error =
                        error.context(format!("asking the DNS server {server} for {name} failed"));
                }
            }
        }
    }
    Err(last_error)
}

/// The values of a key in `resolv.conf`, from all lines that begin with it.
fn settings<'c>(configuration: &'c str, key: &'static str) -> impl Iterator<Item = &'c str> {
    configuration
        .lines()
        .filter_map(move |line| line.trim().strip_prefix(key))
        .flat_map(str::split_whitespace)
}

/// Queries one DNS server for the SRV records of a name. Returns `host:port` for each record.
async fn query(server: SocketAddr, name: &str) -> Result<Vec<String>> {
    let id = getrandom::u32()? as u16;
    let mut query = Packet::new_query(id);
    query.set_flags(PacketFlag::RECURSION_DESIRED);
    query.questions.push(Question::new(
        Name::new(name)?,
        QTYPE::TYPE(TYPE::SRV),
        QCLASS::CLASS(CLASS::IN),
        false,
    ));
    let query = query.build_bytes_vec()?;

    // Over TCP, the length comes before each message (RFC 1035, 4.2.2).
    let length = (query.len() as u16).to_be_bytes();
    let mut stream = TcpStream::connect(server).await?;
    stream.write_all(&[&length[..], &query].concat()).await?;
    let response_length = stream.read_u16().await?;
    let mut response = vec![0; response_length.into()];
    stream.read_exact(&mut response).await?;

    let response = Packet::parse(&response)?;
    if response.id() != id {
        bail!("the id in the DNS server's response is not the id of the SRV query");
    }
    let mut hosts = Vec::new();
    for record in &response.answers {
        if let RData::SRV(service) = &record.rdata {
            hosts.push(format!("{}:{}", service.target, service.port));
        }
    }
    Ok(hosts)
}

/// The addresses of all hosts that SRV records list.
async fn look_up_hosts(hosts: &[String]) -> Result<Vec<SocketAddr>> {
    let lookups = hosts.iter().map(|host| async move {
        resolver::look_up(host)
            .await
            .with_context(|| format!("looking up {host}, which an SRV record names, failed"))
    });
    Ok(try_join_all(lookups).await?.concat())
}

/// The name of a leaf. A name that begins with `_` is resolved by its SRV records.
pub(crate) fn name(authority: &str) -> Arc<resolver::Name> {
    if !authority.starts_with('_') {
        return resolver::Name::new(authority);
    }
    resolver::Name::with_lookup(authority, |name| {
        Box::pin(async move {
            look_up(&name)
                .await
                .map_err(|error| std::io::Error::other(format!("{error:#}")))
        })
    })
}
