//! Connects to a JVM and logs in: registry, server object, `newClient`.

use std::time::{Duration, Instant};

use tls::{distrusts, speaks_no_tls};

use crate::rmi::{Connection, LOOKUP, Method, ObjectId, REGISTRY, Remote, Returns, SocketFactory};
use crate::serialization::{self, Graph, JavaError, Limits, Problem};

use super::pipeline::Pipeline;
use super::stream::Stream;
use super::{SessionError, Target, methods};

/// Longest wait for the greeting of an RMI server, however late the deadline is. A port that stays silent may belong to
/// another program, and no call has been sent that could hold a thread there.
const GREETING_MAX: Duration = Duration::from_secs(30);

/// Connects and logs in; returns the route to the connection object.
pub(super) fn login(target: &Target, deadline: Instant) -> Result<Pipeline, SessionError> {
    let mut registry = None;
    let server = match &target.stub {
        Some(stub) => {
            Remote::from_serialized(stub).map_err(|error| SessionError::Protocol(error.0))?
        }
        None => {
            let tls = target.registry_tls;
            let pipeline = dial(target, &target.host, target.port, tls, REGISTRY, deadline)?;
            let bound = |out: &mut Vec<u8>| serialization::push_string(&target.bound, out);
            remote(registry.insert(pipeline), LOOKUP, bound)?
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
    let mut pipeline = follow(target, &server, registry, deadline)?;
    let credentials = |out: &mut Vec<u8>| match &target.credentials {
        Some((user, password)) => {
            serialization::push_strings(&[user.as_str(), password.expose()], out)
        }
        None => serialization::push_null(out),
    };
    let session = remote(&mut pipeline, methods::NEW_CLIENT, credentials)?;
    follow(target, &session, Some(pipeline), deadline)
}

/// Calls a method that gives a remote object.
fn remote(
    pipeline: &mut Pipeline,
    method: Method,
    arguments: impl FnOnce(&mut Vec<u8>),
) -> Result<Remote, SessionError> {
    let name = pipeline.name();
    let failed = |error: JavaError| SessionError::of_stream(error, &name);
    let connection = &mut pipeline.connection;
    let graph = &mut pipeline.graph;
    arguments(connection.call(&pipeline.object, method));
    connection.flush().map_err(failed)?;
    let reply = connection.reply(graph, Returns::Object).map_err(failed)?;
    let root = reply
        .result
        .map_err(|thrown| SessionError::remote(graph.throwable(thrown)))?;
    connection.acknowledge(&reply.id);
    Remote::from_stub(graph, root).map_err(|error| SessionError::Protocol(error.0))
}

/// Opens another connection to the server that `like` is connected to.
pub(super) fn connect_again(
    target: &Target,
    like: &mut Pipeline,
    deadline: Instant,
) -> Result<Pipeline, SessionError> {
    let tls = like.connection.stream().is_tls();
    dial(target, &like.host, like.port, tls, like.object, deadline)
}

/// Reuses the existing connection if it leads to the object, and otherwise opens a new one.
fn follow(
    target: &Target,
    remote: &Remote,
    existing: Option<Pipeline>,
    deadline: Instant,
) -> Result<Pipeline, SessionError> {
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
    if let Some(mut existing) = existing {
        let connected = existing.connection.stream().is_tls();
        if existing.port == remote.port && existing.host == *host && connected == tls {
            existing.object = remote.object;
            return Ok(existing);
        }
        // The acknowledgement is sent at the same time.
        let _ = existing.connection.flush();
    }
    dial(target, host, remote.port, tls, remote.object, deadline)
}

fn dial(
    target: &Target,
    host: &str,
    port: u16,
    tls: bool,
    object: ObjectId,
    deadline: Instant,
) -> Result<Pipeline, SessionError> {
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
    let stream = Stream::connect(host, port, config, greeting_deadline)
        .map_err(|source| SessionError::of_io(source, &name))?;
    let mut connection =
        Connection::open(stream, Limits::default()).map_err(|error| greeting(error, &name, tls))?;
    connection.stream().set_deadline(deadline);
    Ok(Pipeline {
        connection,
        host: host.to_owned(),
        port,
        object,
        graph: Graph::default(),
        broken: false,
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
            return SessionError::of_io(source, name);
        }
        _ => return SessionError::of_stream(error, name),
    };
    SessionError::Protocol(format!("{name} {what}"))
}
