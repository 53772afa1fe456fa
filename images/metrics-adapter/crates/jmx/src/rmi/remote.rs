//! Where a remote object is: what a stub carries.

use crate::serialization::{Graph, Item, Limits, NodeId, Object, View, read_object};

use super::ObjectId;

/// A remote object.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Remote {
    /// Host as its server advertises it.
    pub host: String,
    /// Port of its server.
    pub port: u16,
    /// Which object of that server.
    pub object: ObjectId,
    /// How to connect.
    pub factory: SocketFactory,
}

/// How clients of a remote object connect.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SocketFactory {
    /// Plain TCP.
    Plain,
    /// TLS: the class that the stub names has `Ssl` in its name.
    Tls,
    /// A custom socket factory, with the name of its class.
    Unknown(String),
}

/// Which part of a stub is missing or damaged.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct StubError(pub(crate) String);

// === impl Remote ===

impl Remote {
    /// Finds the reference in the serialized stub of an address.
    pub(crate) fn from_serialized(stub: &[u8]) -> Result<Self, StubError> {
        let (graph, root) = read_object(stub, &Limits::default()).map_err(|error| {
            StubError(format!("the stub in the address cannot be read: {error}"))
        })?;
        Self::from_stub(&graph, root)
    }

    /// Finds the reference in a stub: a generated stub, or a proxy whose handler has it.
    ///
    /// # Errors
    /// Returns a message that says which part of the stub is missing or damaged.
    pub fn from_stub(graph: &Graph, root: NodeId) -> Result<Self, StubError> {
        let is_remote = |object: &Object<'_>| object.extends("java.rmi.server.RemoteObject");
        let stub = graph
            .object(root)
            .filter(is_remote)
            .or_else(|| graph.objects().find(is_remote))
            .ok_or_else(|| {
                StubError("the server's reply has no reference to a remote object".to_owned())
            })?;
        let mut bytes = Vec::new();
        let mut factory = NodeId::NULL;
        for item in stub.items() {
            match item {
                // The socket factory stands between two blocks; read on as if it did not.
                Item::Bytes(block) => bytes.extend_from_slice(block),
                Item::Node(id) => factory = id,
            }
        }
        let factory = match graph.view(factory) {
            View::Null => SocketFactory::Plain,
            View::Object(object) => match object.class_name() {
                class if class.to_ascii_lowercase().contains("ssl") => SocketFactory::Tls,
                class => SocketFactory::Unknown(class.to_owned()),
            },
            _ => {
                return Err(StubError(
                    "the server's stub is damaged: its socket factory cannot be read".to_owned(),
                ));
            }
        };
        let (host, port, object) = reference(&bytes).ok_or_else(|| {
            StubError("the server's stub does not name a host and a port".to_owned())
        })?;
        Ok(Self {
            host,
            port,
            object,
            factory,
        })
    }
}

/// `UnicastRef` (host and port) or `UnicastRef2` (with a byte that says whether a factory follows), then the object,
/// then an unused boolean.
fn reference(bytes: &[u8]) -> Option<(String, u16, ObjectId)> {
    let (kind, rest) = text(bytes)?;
    let rest = match (kind, rest) {
        (b"UnicastRef", rest) | (b"UnicastRef2", [0 | 1, rest @ ..]) => rest,
        _ => return None,
    };
    let (host, rest) = text(rest)?;
    let (port, rest) = rest.split_first_chunk()?;
    let port = u16::try_from(i32::from_be_bytes(*port)).ok()?;
    let object = rest.first_chunk()?;
    Some((String::from_utf8_lossy(host).into_owned(), port, *object))
}

fn text(bytes: &[u8]) -> Option<(&[u8], &[u8])> {
    let (count, rest) = bytes.split_first_chunk()?;
    rest.split_at_checked(usize::from(u16::from_be_bytes(*count)))
}
