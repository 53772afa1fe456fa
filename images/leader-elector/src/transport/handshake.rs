//! Opens a connection: both sides prove who they are, and agree on a version of the peer protocol.
//!
//! Each side sends a greeting:
//!
//! ```text
//! "lelector" | oldest version u16 | authentication u8 |
//!     process, 8 bytes | random, 16 bytes | "newest" | newest version u16
//! ```
//!
//! The connection uses the newest version that both sides speak, so a group can be upgraded member by member.
//!
//! With a shared secret, each side then proves by HMAC-SHA256 that it knows the secret. The proof covers both greetings
//! and the role of the side, so it fits no other connection and cannot be sent back. The keys of the two directions
//! come from the same greetings. The dialer proves first, so an unauthenticated client gets no data with which it could
//! guess the secret. The hellos are the first packets, and are signed like all others.

use std::sync::Arc;
use std::{fmt, io};

use hmac::{Hmac, KeyInit, Mac};
use raft_leases::bootstrap::Hello;
use raft_leases::wire::{PROTOCOL_VERSION, PROTOCOL_VERSION_OLDEST};
use sha2::Sha256;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};

use super::packet::{Key, Kind, PacketSplitter, PacketVerifier};
use super::{Credentials, Refused};

const MAGIC: &[u8; 8] = b"lelector";
/// Magic, oldest version, authentication.
const HEAD_BYTES: usize = MAGIC.len() + 2 + 1;
/// The process and fresh random bytes.
const RANDOM_BYTES: usize = 8 + 16;
/// Marks the newest version in a greeting.
const NEWEST: &[u8; 6] = b"newest";
const GREETING_BYTES: usize = HEAD_BYTES + RANDOM_BYTES + NEWEST.len() + 2;
/// Maximum size of a hello. It has up to 99 founders with names of up to 253 bytes.
const HELLO_BYTES_MAX: usize = 32 * 1024;

/// A connection with or without TLS.
pub(super) trait Socket: AsyncRead + AsyncWrite + Send + Unpin {}

impl<S: AsyncRead + AsyncWrite + Send + Unpin> Socket for S {}

/// Sends all bytes, including those in the buffer of TLS.
pub(super) async fn send(stream: &mut (impl Socket + ?Sized), bytes: &[u8]) -> io::Result<()> {
    stream.write_all(bytes).await?;
    stream.flush().await
}

/// The versions of the peer protocol that a member speaks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Versions {
    pub(super) oldest: u16,
    pub(super) newest: u16,
}

/// The two sides of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Role {
    Dialer,
    Acceptor,
}

/// Why a connection did not open, or has ended.
#[derive(Debug, thiserror::Error)]
pub(super) enum Failure {
    #[error("{}", tls::describe_error(.0.to_string()))]
    Io(#[from] io::Error),
    /// One side has refused the certificate of the other. The message says why.
    #[error("{}", tls::describe_error(.0.to_string()))]
    Tls(io::Error),
    #[error(
        "the other member speaks {theirs} of the peer protocol, and this one {ours}; upgrade the older one of the two"
    )]
    Version { ours: Versions, theirs: Versions },
    #[error(
        "the other member belongs to the group {theirs:?}, and this one to {ours:?}; check the peer list, or give both the same --group"
    )]
    GroupName { ours: Arc<str>, theirs: Arc<str> },
    /// The other side has closed the connection instead of proving that it knows the secret.
    #[error(
        "the other side closed the connection during authentication, perhaps because --peer-secret-file differs: {0}"
    )]
    Rejected(io::Error),
    /// The host name has no address.
    #[error(transparent)]
    Lookup(io::Error),
    #[error(transparent)]
    Refused(#[from] Refused),
}

/// An open connection after the handshake.
pub(super) struct Session {
    /// The hello of the other member.
    pub(super) hello: Hello,
    /// The process of the other member. The same member id in another process means that a data directory
    /// was copied.
    pub(super) process: Process,
    /// Signs the packets that are sent. The hello had sequence 0.
    pub(super) key: Key,
    pub(super) verifier: PacketVerifier,
    pub(super) splitter: PacketSplitter,
}

// === impl Versions ===

impl Versions {
    /// The versions that this release supports.
    pub(super) const OWN: Self = Self {
        oldest: PROTOCOL_VERSION_OLDEST,
        newest: PROTOCOL_VERSION,
    };

    /// The newest version that both sides speak.
    fn common(self, other: Self) -> Option<u16> {
        let newest = self.newest.min(other.newest);
        (newest >= self.oldest.max(other.oldest)).then_some(newest)
    }
}

impl fmt::Display for Versions {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.oldest == self.newest {
            write!(formatter, "version {}", self.newest)
        } else {
            write!(formatter, "versions {} to {}", self.oldest, self.newest)
        }
    }
}

// === impl Failure ===

impl Failure {
    /// Wraps an error of the TLS handshake.
    pub(super) fn tls(error: io::Error) -> Self {
        if is_tls_error(&error) {
            Self::Tls(error)
        } else {
            Self::Io(error)
        }
    }

    /// The reason under which the failure is counted, or `None` if the connection just broke.
    pub(super) fn reason(&self) -> Option<Refused> {
        match self {
            Self::Io(_) | Self::Rejected(_) | Self::Lookup(_) => None,
            Self::Tls(_) => Some(Refused::Auth),
            Self::Version { .. } => Some(Refused::Version),
            Self::GroupName { .. } => Some(Refused::Foreign),
            Self::Refused(reason) => Some(*reason),
        }
    }

    /// Whether the two sides do not accept each other's secret or certificate.
    pub(super) fn is_authentication_failure(&self) -> bool {
        match self {
            // In TLS 1.3, a client learns only after the handshake that its certificate was refused.
            Self::Io(error) => is_tls_error(error),
            Self::Rejected(_) => true,
            _ => self.reason() == Some(Refused::Auth),
        }
    }
}

fn is_tls_error(error: &io::Error) -> bool {
    let inner = error.get_ref();
    inner.is_some_and(|inner| inner.is::<rustls::Error>())
}

/// A random number that identifies a process.
pub(super) type Process = [u8; 8];

type Greeting = [u8; GREETING_BYTES];

/// Opens a connection.
pub(super) async fn open(
    stream: &mut (impl Socket + ?Sized),
    role: Role,
    credentials: &Credentials,
    process: Process,
    versions: Versions,
    own: &Hello,
) -> Result<Session, Failure> {
    let ours = greeting(credentials, process, versions)?;
    let mut theirs: Greeting = [0; GREETING_BYTES];
    if role == Role::Dialer {
        send(stream, &ours).await?;
    }
    stream.read_exact(&mut theirs).await?;
    if !theirs.starts_with(MAGIC) {
        return Err(Refused::Garbage.into());
    }
    if role == Role::Acceptor {
        // The greeting is sent before further checks, so that the dialer can also report why the two sides do not
        // fit.
        send(stream, &ours).await?;
    }
    let version = agree_on_version(versions, &ours, &theirs)?;
    let mut process = Process::default();
    process.copy_from_slice(&theirs[HEAD_BYTES..HEAD_BYTES + 8]);

    let (dialers, acceptors) = match role {
        Role::Dialer => (&ours, &theirs),
        Role::Acceptor => (&theirs, &ours),
    };
    let secret = credentials.secret();
    let derive = |label: &[u8]| {
        let secret = secret.as_ref()?.expose().as_bytes();
        prove(secret, label, dialers, acceptors)
    };
    let key = |label| Key::new(version, derive(label).map(finish).as_ref());
    let dialer_proof = derive(b"dialer proves");
    let acceptor_proof = derive(b"acceptor proves");
    let dialer_key = key(b"dialer sends");
    let acceptor_key = key(b"acceptor sends");

    if role == Role::Dialer {
        let mut bytes = dialer_proof.map_or_default(|proof| finish(proof).to_vec());
        append_hello(&dialer_key, own, 0, &mut bytes);
        send(stream, &bytes).await?;
        verify(stream, acceptor_proof).await?;
        let verifier = PacketVerifier::new(acceptor_key);
        let session = hello(stream, process, dialer_key, verifier).await?;
        check_group_names(own, &session.hello)?;
        return Ok(session);
    }
    verify(stream, dialer_proof).await?;
    let verifier = PacketVerifier::new(dialer_key);
    let session = hello(stream, process, acceptor_key, verifier).await?;
    let mut bytes = acceptor_proof.map_or_default(|proof| finish(proof).to_vec());
    append_hello(&session.key, own, 0, &mut bytes);
    send(stream, &bytes).await?;
    check_group_names(own, &session.hello)?;
    Ok(session)
}

/// Refuses a member with another `--group`. Members whose disks have the same group are only being renamed.
fn check_group_names(own: &Hello, other: &Hello) -> Result<(), Failure> {
    let is_same_group = own.group.is_some() && own.group_id() == other.group_id();
    match (own.group_name(), other.group_name()) {
        (Some(ours), Some(theirs)) if ours != theirs && !is_same_group => Err(Failure::GroupName {
            ours: Arc::clone(ours),
            theirs: Arc::clone(theirs),
        }),
        _ => Ok(()),
    }
}

/// Appends a signed hello.
pub(super) fn append_hello(key: &Key, own: &Hello, sequence: u64, bytes: &mut Vec<u8>) {
    let start = bytes.len();
    let hello = own.to_bytes();
    key.append(bytes, Kind::Hello, own.group_id(), sequence, |bytes| {
        bytes.extend(hello)
    });
    key.seal(&mut bytes[start..]);
}

/// Reads the hello of the other member.
async fn hello(
    stream: &mut (impl Socket + ?Sized),
    process: Process,
    key: Key,
    mut verifier: PacketVerifier,
) -> Result<Session, Failure> {
    let mut splitter = PacketSplitter::default();
    loop {
        if let Some(bytes) = splitter.take(HELLO_BYTES_MAX)? {
            return Ok(Session {
                hello: verifier.check(bytes)?.hello()?,
                process,
                key,
                verifier,
                splitter,
            });
        }
        if splitter.fill(stream).await? == 0 {
            return Err(io::Error::from(io::ErrorKind::UnexpectedEof).into());
        }
    }
}

fn greeting(
    credentials: &Credentials,
    process: Process,
    versions: Versions,
) -> io::Result<Greeting> {
    let authentication = match credentials {
        Credentials::Insecure => 0,
        Credentials::Secret(_) => 1,
        Credentials::Tls(_) => 2,
    };
    let mut random = [0; RANDOM_BYTES - 8];
    getrandom::fill(&mut random).map_err(io::Error::other)?;

    let mut greeting = Vec::with_capacity(GREETING_BYTES);
    greeting.extend(MAGIC);
    greeting.extend(versions.oldest.to_be_bytes());
    greeting.push(authentication);
    greeting.extend(process);
    greeting.extend(random);
    greeting.extend(NEWEST);
    greeting.extend(versions.newest.to_be_bytes());
    greeting
        .try_into()
        .map_err(|_| io::Error::other("a greeting has a wrong length"))
}

/// Chooses the version of the peer protocol for a connection, and compares how the two sides authenticate.
fn agree_on_version(
    versions: Versions,
    ours: &Greeting,
    theirs: &Greeting,
) -> Result<u16, Failure> {
    let [.., n0, n1] = *theirs;
    let oldest = u16::from_be_bytes([theirs[MAGIC.len()], theirs[MAGIC.len() + 1]]);
    let their_versions = Versions {
        oldest,
        newest: u16::from_be_bytes([n0, n1]),
    };
    let version = versions.common(their_versions).ok_or(Failure::Version {
        ours: versions,
        theirs: their_versions,
    })?;
    if ours[HEAD_BYTES - 1] != theirs[HEAD_BYTES - 1] {
        return Err(Refused::Auth.into());
    }
    Ok(version)
}

fn prove(
    secret: &[u8],
    label: &[u8],
    dialers: &Greeting,
    acceptors: &Greeting,
) -> Option<Hmac<Sha256>> {
    // HMAC accepts keys of any length, so this does not fail.
    let mac = Hmac::<Sha256>::new_from_slice(secret).ok()?;
    Some(
        mac.chain_update(label)
            .chain_update(dialers)
            .chain_update(acceptors),
    )
}

fn finish(mac: Hmac<Sha256>) -> [u8; 32] {
    mac.finalize().into_bytes().into()
}

/// Reads and checks the proof of the other side, if there is a shared secret.
async fn verify(
    stream: &mut (impl Socket + ?Sized),
    expected: Option<Hmac<Sha256>>,
) -> Result<(), Failure> {
    let Some(expected) = expected else {
        return Ok(());
    };
    let mut proof = [0; 32];
    stream
        .read_exact(&mut proof)
        .await
        .map_err(Failure::Rejected)?;
    Ok(expected.verify_slice(&proof).map_err(|_| Refused::Auth)?)
}
