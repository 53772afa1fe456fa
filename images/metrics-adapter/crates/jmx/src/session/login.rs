//! Connects to a JVM and logs in: registry, server object, `newClient`.

use std::time::{Duration, Instant};

use tls::{distrusts, speaks_no_tls};

use crate::rmi::{Connection, LOOKUP, ObjectId, REGISTRY, Remote, SocketFactory};
use crate::serialization::{self, Graph, JavaError, Limits, NodeId, Problem};

use super::pipeline::{Pipeline, ServerConnection};
use super::stream::Stream;
use super::{SessionError, Target, methods};

/// Longest wait for the greeting of an RMI server, however late the deadline is. A port that stays silent may belong to
/// another program, and no call has been sent that could hold a thread there.
const GREETING_MAX: Duration = Duration::from_secs(30);

/// Connects and logs in; returns the route to the connection object.
pub(super) fn login(target: &Target, deadline: Instant) -> Result<Pipeline, SessionError> {
    let mut graph = Graph::default();
    let (server, reached) = match &target.stub {
        Some(stub) => (from_bytes(stub)?, None),
        None => {
            let host = target.host.clone();
            let port = target.port;
            let mut reached = dial(target, host, port, target.registry_tls, deadline)?;
            let bound = |out: &mut Vec<u8>| serialization::push_string(&target.bound, out);
            let server = remote(&mut reached, &REGISTRY, LOOKUP, bound, &mut graph)?;
            (server, Some(reached))
        }
    };
    // An attacker may run a registry without TLS. Its replies must not make this client send the password.
    if target.tls.is_some()
        && target.credentials.is_some()
        && server.factory == SocketFactory::Plain
    {
        return Err(SessionError::Protocol(
            "the password is not sent: TLS is configured, but the JVM accepts logins without TLS only"
                .to_owned(),
        ));
    }
    let mut reached = follow(target, &server, reached, deadline)?;
    let credentials = |out: &mut Vec<u8>| match &target.credentials {
        Some((user, password)) => {
            serialization::push_strings(&[user.as_str(), password.expose()], out)
        }
        None => serialization::push_null(out),
    };
    let session = remote(
        &mut reached,
        &server.object,
        methods::NEW_CLIENT,
        credentials,
        &mut graph,
    )?;
    let reached = follow(target, &session, Some(reached), deadline)?;
    Ok(Pipeline::new(reached, session.object))
}

fn from_bytes(stub: &[u8]) -> Result<Remote, SessionError> {
    let (graph, root) = serialization::read_object(stub, &Limits::default()).map_err(|error| {
        SessionError::Protocol(format!("the stub in the address cannot be read: {error}"))
    })?;
    of_graph(&graph, root)
}

fn of_graph(graph: &Graph, root: NodeId) -> Result<Remote, SessionError> {
    Remote::from_stub(graph, root).map_err(SessionError::Protocol)
}

/// Calls a method that gives a remote object.
fn remote(
    reached: &mut ServerConnection,
    object: &ObjectId,
    method: crate::rmi::Method,
    arguments: impl FnOnce(&mut Vec<u8>),
    graph: &mut Graph,
) -> Result<Remote, SessionError> {
    let name = reached.name();
    let failed = |error: JavaError| SessionError::of_stream(error, &name);
    let connection = &mut reached.connection;
    arguments(connection.call(object, method));
    connection.flush().map_err(failed)?;
    let reply = connection.reply(graph, false).map_err(failed)?;
    let root = reply
        .result
        .map_err(|thrown| SessionError::remote(graph.throwable(thrown)))?;
    connection.acknowledge(&reply.id);
    of_graph(graph, root)
}

/// Opens another connection to the server that `like` is connected to.
pub(super) fn connect_again(
    target: &Target,
    like: &mut Pipeline,
    deadline: Instant,
) -> Result<Pipeline, SessionError> {
    let reached = &mut like.reached;
    let tls = reached.connection.stream().is_tls();
    let reached = dial(target, reached.host.clone(), reached.port, tls, deadline)?;
    Ok(Pipeline::new(reached, like.object))
}

/// Reuses the existing connection if it leads to the object, and otherwise opens a new one.
fn follow(
    target: &Target,
    remote: &Remote,
    reached: Option<ServerConnection>,
    deadline: Instant,
) -> Result<ServerConnection, SessionError> {
    let tls = match &remote.factory {
        SocketFactory::Plain => false,
        SocketFactory::Tls => true,
        SocketFactory::Unknown(class) => {
            return Err(SessionError::Protocol(format!(
                "the JVM accepts only clients that connect with its own Java class {class}, which is not \
                 supported"
            )));
        }
    };
    let host = if target.advertised_host {
        &remote.host
    } else {
        &target.host
    };
    if let Some(mut reached) = reached {
        let connected = reached.connection.stream().is_tls();
        if reached.port == remote.port && reached.host == *host && connected == tls {
            return Ok(reached);
        }
        // The acknowledgement is sent at the same time.
        let _ = reached.connection.flush();
    }
    dial(target, host.clone(), remote.port, tls, deadline)
}

fn dial(
    target: &Target,
    host: String,
    port: u16,
    tls: bool,
    deadline: Instant,
) -> Result<ServerConnection, SessionError> {
    let name = format!("{host}:{port}");
    let config = match (tls, &target.tls) {
        (false, _) => None,
        (true, Some(config)) => Some(config),
        (true, None) => {
            return Err(SessionError::Protocol(format!(
                "{name} wants TLS, but no trusted certificates are configured for it"
            )));
        }
    };
    let greeting_deadline = deadline.min(Instant::now() + GREETING_MAX);
    let stream = Stream::connect(&host, port, config, greeting_deadline).map_err(|source| {
        match source.kind() {
            std::io::ErrorKind::TimedOut | std::io::ErrorKind::WouldBlock => SessionError::Deadline,
            _ => SessionError::Io {
                target: name.clone(),
                source,
            },
        }
    })?;
    let mut connection =
        Connection::open(stream, Limits::default()).map_err(|error| greeting(error, &name, tls))?;
    connection.stream().set_deadline(deadline);
    Ok(ServerConnection {
        connection,
        host,
        port,
    })
}

/// Explains a failed handshake, and names the setting to change if that would help.
fn greeting(error: JavaError, name: &str, tls: bool) -> SessionError {
    // First byte of a TLS alert.
    const ALERT: u8 = 0x15;
    let what = match &error.problem {
        Problem::Unexpected { found: ALERT, .. } if !tls => {
            "speaks TLS; turn TLS on for this connection in the configuration"
        }
        Problem::Unexpected { found: b'H', .. } => {
            "speaks HTTP, not JMX; check the port in the configuration"
        }
        Problem::Unexpected { .. } => "does not speak JMX; check the port in the configuration",
        Problem::Io(error) if tls && speaks_no_tls(error) => {
            "does not appear to speak TLS; turn TLS off for this connection in the configuration"
        }
        Problem::Io(error) if distrusts(error) => {
            let what = format!(
                "{error}; set the trusted certificates with ssl.trustStore, or with \
                 -Djavax.net.ssl.trustStore=FILE in JAVA_TOOL_OPTIONS"
            );
            let source = std::io::Error::new(error.kind(), what);
            return SessionError::Io {
                target: name.to_owned(),
                source,
            };
        }
        _ => return SessionError::of_stream(error, name),
    };
    SessionError::Protocol(format!("{name} {what}"))
}
