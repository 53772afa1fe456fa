//! One connection to a JVM's `RMIConnection`: blocking, pipelined, with a deadline.
//!
//! Blocking, because a reply has no length: it ends where its object graph ends, and a reader that
//! pulls bytes as it needs them is the plainest way to find that end. Sessions live on threads that
//! may block.
//!
//! Where there is much to read, the work is shared out over a few streams to the same connection object: the server is
//! the bottleneck, and it has one thread for each stream.
//!
//! A server that cannot serialize a value breaks off in the middle of its reply and closes the connection, and the
//! later calls are lost. The session then reconnects, continues after that bean, requests the bean's attributes one by
//! one, and remembers which of them must not be requested again.

mod bean_scan;
mod budget;
mod convert;
#[cfg(any(test, feature = "fake"))]
#[expect(missing_docs, clippy::unwrap_used, reason = "for tests alone")]
pub mod fake;
mod info;
mod login;
pub mod methods;
mod operations;
mod pipeline;
mod stream;
#[cfg(test)]
mod tests;
mod unreadable;
mod values;

use std::io::ErrorKind;
use std::time::Instant;

use crate::rmi::Returns;
use crate::serialization::{JavaError, Problem, push_null, push_object_name};

use super::{AttributeInfo, ObjectName, Value};
use bean_scan::BeanScan;
use pipeline::Pipeline;
use unreadable::Unreadable;

pub use convert::value_of;
pub use operations::Parameter;

/// Where and how to connect.
#[derive(Clone, Debug)]
pub struct Target {
    /// Host of the registry.
    pub host: String,
    /// Port of the registry.
    pub port: u16,
    /// Name bound in the registry, usually `jmxrmi`.
    pub bound: String,
    /// User and password.
    pub credentials: Option<(String, settings::Secret)>,
    /// TLS of the registry; that of the objects is as the server advertises.
    pub registry_tls: bool,
    /// Trusted CAs and client certificate; required if any connection uses TLS.
    pub tls: Option<std::sync::Arc<rustls::ClientConfig>>,
    /// Serialised stub of the server's `RMIServer`, as attach mode and some service URLs give it: with a stub, no
    /// registry is queried, and `port` and `bound` are ignored.
    pub stub: Option<Vec<u8>>,
    /// Connect to `host` whatever host the server advertises (default), or to what it advertises.
    pub advertised_host: bool,
}

/// Why a call failed.
#[derive(Debug, thiserror::Error)]
pub enum SessionError {
    /// The connection failed or ended; reconnecting may help.
    #[error("the connection to {target} failed: {}", tls::describe_error(source.to_string()))]
    Io {
        /// Address of the JVM.
        target: String,
        /// The system's reason.
        source: std::io::Error,
    },
    /// The deadline has passed.
    #[error("the JVM did not respond in time")]
    Deadline,
    /// The server threw a Java exception.
    #[error("the JVM threw an exception: {class}: {message}")]
    Remote {
        /// The exception's class.
        class: String,
        /// Message of the exception.
        message: String,
    },
    /// The server's reply is invalid, or exceeds a limit.
    #[error("{0}")]
    Protocol(String),
}

/// A bean with the attributes that are wanted of it.
#[derive(Clone, Copy, Debug)]
pub struct BeanRequest<'a> {
    /// The bean.
    pub name: &'a ObjectName,
    /// Names of attributes.
    pub attributes: &'a [String],
}

/// The result of reading a bean: attributes with their values. Attributes whose getter threw an exception are missing.
pub type BeanResult = Result<Vec<(String, Value)>, SessionError>;

/// A session.
#[derive(Debug)]
pub struct Session {
    target: Target,
    pipeline: Pipeline,
    /// Additional streams, which are used if there are many beans.
    more: Vec<Pipeline>,
    /// Opening an additional stream failed. It is not retried before the next login.
    is_single_stream: bool,
    unreadable: Unreadable,
    scan: BeanScan,
}

// === impl Target ===

impl Target {
    /// A registry without TLS and without login.
    #[must_use]
    pub fn new(host: &str, port: u16) -> Self {
        Self {
            host: host.to_owned(),
            port,
            bound: "jmxrmi".to_owned(),
            credentials: None,
            registry_tls: false,
            tls: None,
            stub: None,
            advertised_host: false,
        }
    }
}

// === impl SessionError ===

impl SessionError {
    /// Whether a new connection may help: the old one ended, or its server no longer knows it.
    #[must_use]
    pub fn is_connection(&self) -> bool {
        match self {
            Self::Io { .. } => true,
            Self::Remote { class, .. } => matches!(
                class.as_str(),
                "java.rmi.NoSuchObjectException"
                    | "java.rmi.ServerException"
                    | "java.rmi.ServerError"
                    | "java.io.IOException"
            ),
            Self::Deadline | Self::Protocol(_) => false,
        }
    }

    pub(super) fn remote((class, message): (String, String)) -> Self {
        Self::Remote { class, message }
    }

    fn of_io(source: std::io::Error, target: &str) -> Self {
        if stream::is_timeout(&source) {
            return Self::Deadline;
        }
        let target = target.to_owned();
        Self::Io { target, source }
    }

    fn of_stream(error: JavaError, target: &str) -> Self {
        match error.problem {
            Problem::Io(source) => Self::of_io(source, target),
            Problem::End => Self::of_io(ErrorKind::UnexpectedEof.into(), target),
            Problem::Aborted { class, message } => Self::Remote { class, message },
            problem => Self::Protocol(format!(
                "the reply of {target} cannot be read: {problem} (byte {})",
                error.offset
            )),
        }
    }
}

// === impl Session ===

impl Session {
    /// Looks up the registry (or takes the stub), logs in.
    ///
    /// # Errors
    /// [`SessionError`].
    pub fn connect(target: &Target, deadline: Instant) -> Result<Self, SessionError> {
        Ok(Self {
            target: target.clone(),
            pipeline: login::login(target, deadline)?,
            more: Vec::new(),
            is_single_stream: false,
            unreadable: Unreadable::default(),
            scan: BeanScan::default(),
        })
    }

    /// Connects once more; what was learnt about attributes is kept, unless the process is another.
    ///
    /// # Errors
    /// [`SessionError`]; the old connection is gone then, too.
    pub fn reconnect(&mut self, deadline: Instant) -> Result<(), SessionError> {
        // The session of a failed stream cannot be closed. The server drops it after two minutes.
        if !self.pipeline.send_close() {
            // A server may allow only one connection.
            self.pipeline.connection.stream().shutdown();
        }
        self.pipeline.broken = true;
        self.more.clear();
        self.is_single_stream = false;
        let process = self.process();
        self.pipeline = login::login(&self.target, deadline)?;
        if self.process() != process {
            self.unreadable.clear();
        }
        Ok(())
    }

    /// Identifies the server's process: all objects of a JVM have the same random number (`java.rmi.server.UID`).
    #[must_use]
    pub fn process(&self) -> [u8; 4] {
        let [_, _, _, _, _, _, _, _, a, b, c, d, ..] = self.pipeline.object;
        [a, b, c, d]
    }

    /// Whether the session is unusable until [`Session::reconnect`] is called.
    #[must_use]
    pub fn is_broken(&self) -> bool {
        self.pipeline.broken
    }

    /// Names of beans that fit a pattern; all without one. Invalid names are skipped.
    ///
    /// # Errors
    /// [`SessionError`].
    pub fn names(
        &mut self,
        pattern: Option<&ObjectName>,
        deadline: Instant,
    ) -> Result<Vec<ObjectName>, SessionError> {
        let root = self.pipeline.call(methods::QUERY_NAMES, deadline, |out| {
            match pattern {
                Some(pattern) => push_object_name(pattern.as_str(), out),
                None => push_null(out),
            }
            push_null(out);
            push_null(out);
        })?;
        info::names(&self.pipeline.graph, root)
    }

    /// Lists the attributes of many beans with pipelined calls. The results are in the order of `names`.
    ///
    /// # Errors
    /// Fails if the connection fails. The error of a single bean is returned as that bean's result.
    pub fn infos(
        &mut self,
        names: &[ObjectName],
        deadline: Instant,
    ) -> Result<Vec<Result<Vec<AttributeInfo>, SessionError>>, SessionError> {
        let mut infos = Vec::with_capacity(names.len());
        self.each_info(names, deadline, &mut |info| infos.push(info))?;
        Ok(infos)
    }

    /// Like [`Session::infos`], but passes each result on as it arrives, so an error does not lose earlier results.
    ///
    /// # Errors
    /// See [`Session::infos`].
    pub fn each_info(
        &mut self,
        names: &[ObjectName],
        deadline: Instant,
        each: &mut dyn FnMut(Result<Vec<AttributeInfo>, SessionError>),
    ) -> Result<(), SessionError> {
        self.scan = BeanScan::default();
        let mut done = 0;
        while done < names.len() {
            let from = done;
            let calls = pipeline::Calls {
                method: methods::GET_MBEAN_INFO,
                items: &names[from..],
                size: |name| name.as_str().len(),
                send: |name, out| {
                    push_object_name(name.as_str(), out);
                    push_null(out);
                },
            };
            let outcome = self
                .pipeline
                .call_all(calls, deadline, &mut |_, graph, result| {
                    done += 1;
                    each(match result {
                        Ok(root) => info::attributes(graph, root),
                        Err(thrown) => Err(SessionError::remote(graph.throwable(thrown))),
                    });
                });
            let progress = done > from;
            self.recover(outcome, progress, deadline, |error| {
                done += 1;
                each(Err(error));
            })?;
        }
        self.scan.finish()
    }

    /// Reads the values of many beans with pipelined calls. `each` gets the index and the result of each bean in order,
    /// except that beans whose attributes could not be read in one call come last.
    ///
    /// # Errors
    /// Fails if the connection fails. The error of a single bean is passed to `each` as that bean's result.
    pub fn values(
        &mut self,
        wanted: &[BeanRequest<'_>],
        deadline: Instant,
        each: &mut dyn FnMut(usize, BeanResult),
    ) -> Result<(), SessionError> {
        self.scan = BeanScan::default();
        self.unreadable.begin_pass();
        self.read_values(wanted, deadline, each)?;
        self.scan.finish()
    }

    /// Keeps the connection alive.
    ///
    /// # Errors
    /// [`SessionError`].
    pub fn ping(&mut self, deadline: Instant) -> Result<(), SessionError> {
        self.pipeline
            .call(methods::GET_DEFAULT_DOMAIN, deadline, push_null)
            .map(|_| ())
    }

    /// Closes the session on the server, which would otherwise keep it for two minutes. Dropping a session does the
    /// same without waiting for the reply.
    pub fn close(mut self) {
        let pipeline = &mut self.pipeline;
        if pipeline.send_close() {
            // The session is over regardless of the reply.
            let _ = pipeline
                .connection
                .reply(&mut pipeline.graph, Returns::Void);
        }
        pipeline.broken = true;
    }
}

impl Drop for Session {
    fn drop(&mut self) {
        self.pipeline.send_close();
    }
}
