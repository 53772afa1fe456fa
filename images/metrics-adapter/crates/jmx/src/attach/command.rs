//! Sends commands to a JVM, and parses the properties in its responses.
//!
//! A request is the version `1`, the command and three arguments, each ended by a NUL. The response is a number on a
//! line of its own (0: done), then text until the JVM closes.

use std::io::{ErrorKind, Read, Write};
use std::os::unix::net::UnixStream;
use std::time::{Duration, Instant};

use nix::unistd::Pid;

use super::AttachError;

/// Maximum size of a response. The properties of an agent take about a kilobyte.
const RESPONSE_BYTES_MAX: usize = 1 << 20;
/// Longest text of a refusal that is shown.
const SHOWN_CHARS_MAX: usize = 300;
/// Where the agent is, once it runs.
const ADDRESS: &str = "com.sun.management.jmxremote.localConnectorAddress";

/// A command with its first argument.
pub(super) struct Command {
    name: &'static str,
    argument: &'static str,
}

/// Starts the agent for local connections.
pub(super) const START: Command = Command {
    name: "jcmd",
    argument: "ManagementAgent.start_local",
};
/// Properties of agents.
pub(super) const PROPERTIES: Command = Command {
    name: "agentProperties",
    argument: "",
};

/// Sends a command and returns the text of the response.
pub(super) fn execute(
    mut stream: UnixStream,
    pid: Pid,
    command: &Command,
    deadline: Instant,
) -> Result<String, AttachError> {
    let failed = |source: std::io::Error| match source.kind() {
        ErrorKind::WouldBlock | ErrorKind::TimedOut => AttachError::Deadline {
            pid,
            what: "respond",
        },
        _ => AttachError::Io {
            pid,
            doing: "sending a command to the JVM failed",
            source,
        },
    };
    stream
        .set_write_timeout(Some(time_left(deadline)))
        .map_err(failed)?;
    let request = format!("1\0{}\0{}\0\0\0", command.name, command.argument);
    stream.write_all(request.as_bytes()).map_err(failed)?;
    let mut response = Vec::new();
    let mut chunk = [0; 4096];
    loop {
        if Instant::now() >= deadline {
            return Err(failed(ErrorKind::TimedOut.into()));
        }
        stream
            .set_read_timeout(Some(time_left(deadline)))
            .map_err(failed)?;
        match stream.read(&mut chunk) {
            Ok(0) => break,
            Ok(count) => response.extend_from_slice(&chunk[..count]),
            Err(error) if error.kind() == ErrorKind::Interrupted => {}
            Err(error) => return Err(failed(error)),
        }
        if response.len() > RESPONSE_BYTES_MAX {
            let message = format!("the response is longer than {RESPONSE_BYTES_MAX} bytes");
            return Err(failed(std::io::Error::other(message)));
        }
    }
    let response = String::from_utf8_lossy(&response);
    let (code, text) = response.split_once('\n').unwrap_or((&response, ""));
    if code.trim() == "0" {
        return Ok(text.to_owned());
    }
    let shown = |text: &str| text.trim().chars().take(SHOWN_CHARS_MAX).collect();
    let command = if command.argument.is_empty() {
        command.name
    } else {
        command.argument
    };
    Err(AttachError::Refused {
        pid,
        command,
        code: shown(code),
        text: shown(text),
    })
}

/// Time until the deadline, but at least a millisecond: a socket timeout of zero means no timeout.
fn time_left(deadline: Instant) -> Duration {
    deadline
        .saturating_duration_since(Instant::now())
        .max(Duration::from_millis(1))
}

/// The agent's address in properties, if it runs.
pub(super) fn address(properties: &str) -> Option<String> {
    properties
        .lines()
        .filter(|line| !line.starts_with(['#', '!']))
        .filter_map(|line| line.split_once('='))
        .find(|(key, _)| *key == ADDRESS)
        .map(|(_, value)| unescape(value))
        .filter(|value| !value.is_empty())
}

/// The format of `java.util.Properties` escapes special characters with a backslash. An address needs no other
/// unescaping.
fn unescape(value: &str) -> String {
    let mut out = String::with_capacity(value.len());
    let mut escaped = false;
    for char in value.trim().chars() {
        if char == '\\' && !escaped {
            escaped = true;
        } else {
            out.push(char);
            escaped = false;
        }
    }
    out
}
