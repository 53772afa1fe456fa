//! A DNS server for tests, and a way to start programs that use it instead of the machine's.

use std::io::{Read, Write};
use std::net::{Ipv4Addr, TcpListener, TcpStream, UdpSocket};
use std::process::Command;
use std::sync::Arc;

use parking_lot::Mutex;
use tempfile::TempDir;

use crate::{Rng, child, skip};

/// Record type of an IPv4 address (RFC 1035).
const A: u8 = 1;
/// Record type of the hosts and ports of a service (RFC 2782).
const SRV: u8 = 33;

/// A DNS server that answers every query for an address with the same addresses, and every query for a
/// service with the same hosts.
pub struct NameServer {
    dir: TempDir,
    answers: Arc<Mutex<Answers>>,
}

#[derive(Default)]
struct Answers {
    addresses: Vec<Ipv4Addr>,
    hosts: Vec<(String, u16)>,
    /// If set, only these names get a response.
    records: Option<Vec<(String, Ipv4Addr)>>,
    /// Number of queries so far.
    queries: u64,
}

// === impl NameServer ===

impl NameServer {
    /// Starts a server on port 53 of a random loopback address, because `resolv.conf` cannot name
    /// another port. Returns `None` if this user may not use the port or create a mount namespace; the
    /// test is then skipped.
    ///
    /// # Panics
    /// The user lacks these permissions, and the test must not be skipped; see [`skip::because`].
    pub fn start(rng: &mut Rng) -> Option<Self> {
        let [a, b, c] = std::array::from_fn(|_| 1 + rng.below(250) as u8);
        let address = Ipv4Addr::new(127, a, b, c);
        let bound = UdpSocket::bind((address, 53)).and_then(|udp| {
            let tcp = TcpListener::bind((address, 53))?;
            Ok((udp, tcp))
        });
        crate::needs::namespaces(&["--mount"]);
        let Ok((udp, tcp)) = bound else {
            skip::because("this user may not listen on port 53");
            return None;
        };

        let dir = tempfile::tempdir().unwrap();
        std::fs::write(
            dir.path().join("resolv.conf"),
            format!("nameserver {address}\n"),
        )
        .unwrap();

        let answers = Arc::<Mutex<Answers>>::default();
        let udp_answers = Arc::clone(&answers);
        std::thread::spawn(move || {
            let mut query = [0; 512];
            while let Ok((length, client)) = udp.recv_from(&mut query) {
                let response = udp_answers.lock().response(&query[..length]);
                if !response.is_empty() {
                    // The client may have timed out.
                    let _ = udp.send_to(&response, client);
                }
            }
        });
        let tcp_answers = Arc::clone(&answers);
        std::thread::spawn(move || {
            for stream in tcp.incoming() {
                // The client may have timed out.
                let _ = stream.and_then(|stream| answer_over_tcp(stream, &tcp_answers));
            }
        });
        Some(Self { dir, answers })
    }

    /// Sets the addresses of every name.
    ///
    /// # Panics
    /// A thread of the server has panicked.
    pub fn set_addresses(&self, addresses: &[Ipv4Addr]) {
        self.answers.lock().addresses = addresses.to_vec();
    }

    /// Gives each of these names its own address. Queries for other names time out, as those for a stopped container
    /// do.
    ///
    /// # Panics
    /// A thread of the server has panicked.
    pub fn set_records(&self, records: &[(&str, Ipv4Addr)]) {
        let records = records.iter().map(|&(name, it)| (name.to_owned(), it));
        self.answers.lock().records = Some(records.collect());
    }

    /// Sets the hosts and ports of every service.
    ///
    /// # Panics
    /// A thread of the server has panicked.
    pub fn set_hosts(&self, hosts: &[(&str, u16)]) {
        let hosts = hosts.iter().map(|(name, port)| ((*name).to_owned(), *port));
        self.answers.lock().hosts = hosts.collect();
    }

    /// Number of queries that the server has received.
    ///
    /// # Panics
    /// A thread of the server has panicked.
    pub fn questions(&self) -> u64 {
        self.answers.lock().queries
    }

    /// Creates a command that uses this server. It runs in a mount namespace with its own
    /// `/etc/resolv.conf`. The caller may add further arguments.
    ///
    /// # Panics
    /// The path of the directory for temporary files is not UTF-8.
    #[must_use]
    pub fn used_by(&self, command: &Command) -> Command {
        let script = r#"mount --bind "$0" /etc/resolv.conf && exec "$@""#;
        let file = self.dir.path().join("resolv.conf");
        let wrapper = ["unshare", "-m", "sh", "-c", script, file.to_str().unwrap()];
        child::through(&wrapper, command)
    }
}

/// Answers one query over TCP, where each message follows its length (RFC 1035, section 4.2.2).
fn answer_over_tcp(mut stream: TcpStream, answers: &Mutex<Answers>) -> std::io::Result<()> {
    let mut length = [0; 2];
    stream.read_exact(&mut length)?;
    let mut query = vec![0; usize::from(u16::from_be_bytes(length))];
    stream.read_exact(&mut query)?;
    let response = answers.lock().response(&query);
    stream.write_all(&[&(response.len() as u16).to_be_bytes(), &response[..]].concat())
}

// === impl Answers ===

impl Answers {
    /// Builds the response to a query: its question again, then a record for each answer (RFC 1035,
    /// section 4.1). Empty if the query gets no response.
    fn response(&mut self, query: &[u8]) -> Vec<u8> {
        self.queries += 1;
        // The name follows the header of 12 bytes. Each of its labels follows its length, and the last
        // label is empty.
        let mut end = 12;
        let mut labels = Vec::new();
        while query[end] != 0 {
            let start = end + 1;
            end = start + usize::from(query[end]);
            labels.push(String::from_utf8_lossy(&query[start..end]));
        }
        let addresses = match &self.records {
            None => self.addresses.clone(),
            Some(records) => match records.iter().find(|(name, _)| *name == labels.join(".")) {
                Some((_, address)) => vec![*address],
                None => return Vec::new(),
            },
        };

        let kind = query[end + 2];
        let records: Vec<Vec<u8>> = match kind {
            A => addresses
                .iter()
                .map(|address| address.octets().to_vec())
                .collect(),
            SRV => self
                .hosts
                .iter()
                .map(|(name, port)| service(name, *port))
                .collect(),
            _ => Vec::new(),
        };
        let mut message = query[..2].to_vec();
        message.extend([0x81, 0x80, 0, 1, 0, records.len() as u8, 0, 0, 0, 0]);
        message.extend(&query[12..end + 5]);
        for record in records {
            // A reference to the name in the question, the type, class IN, and a time to live of 0.
            message.extend([0xc0, 12, 0, kind, 0, 1, 0, 0, 0, 0, 0, record.len() as u8]);
            message.extend(record);
        }
        message
    }
}

/// Builds an SRV record: priority and weight are 0, then follow the port and the host's name.
fn service(name: &str, port: u16) -> Vec<u8> {
    let mut record = [&[0; 4], &port.to_be_bytes()[..]].concat();
    for label in name.split('.') {
        record.push(label.len() as u8);
        record.extend(label.as_bytes());
    }
    record.push(0);
    record
}
