//! Reads a complete reply of a Redis server, in the protocol RESP2.

use crate::access::ServerError;

/// Maximum nesting depth of lists. No reply to the proxy's own queries is this deep.
const DEPTH_MAX: usize = 8;

/// A reply of a Redis server.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Reply {
    Nil,
    /// A string or a number.
    Text(String),
    Error(String),
    List(Vec<Reply>),
}

impl Reply {
    /// `None` if the bytes do not begin with a complete reply.
    pub(crate) fn parse(mut bytes: &[u8]) -> Option<Reply> {
        take_reply(&mut bytes, DEPTH_MAX)
    }

    /// The reply itself, unless it is an error.
    pub(crate) fn checked(self) -> Result<Reply, ServerError> {
        match self {
            Reply::Error(text) => Err(ServerError::unusable(format!("unexpected reply: {text}"))),
            reply => Ok(reply),
        }
    }

    /// The text of an error which says that an ACL or `rename-command` forbids the command.
    pub(crate) fn refusal(&self) -> Option<&str> {
        match self {
            Reply::Error(text)
                if text.starts_with("NOPERM") || text.starts_with("ERR unknown command") =>
            {
                Some(text)
            }
            _ => None,
        }
    }

    /// The string or number. Empty for any other reply.
    pub(crate) fn text(&self) -> &str {
        match self {
            Reply::Text(text) => text,
            _ => "",
        }
    }

    /// The elements of a list. Empty for any other reply.
    pub(crate) fn items(&self) -> &[Reply] {
        match self {
            Reply::List(items) => items,
            _ => &[],
        }
    }

    /// The value of a line `name:value`, as the command `INFO` has them.
    pub(crate) fn info(&self, name: &str) -> Option<&str> {
        self.text()
            .lines()
            .find_map(|line| line.strip_prefix(name)?.strip_prefix(':'))
    }
}

fn take_reply(bytes: &mut &[u8], depth_left: usize) -> Option<Reply> {
    let end = bytes.windows(2).position(|pair| pair == b"\r\n")?;
    let (kind, line) = bytes[..end].split_first()?;
    let line = String::from_utf8_lossy(line).into_owned();
    *bytes = &bytes[end + 2..];

    match kind {
        b'+' | b':' => Some(Reply::Text(line)),
        b'-' => Some(Reply::Error(line)),
        b'$' | b'*' if line == "-1" => Some(Reply::Nil),
        b'$' => {
            let (text, rest) = bytes.split_at_checked(line.parse().ok()?)?;
            *bytes = rest.strip_prefix(b"\r\n")?;
            Some(Reply::Text(String::from_utf8_lossy(text).into_owned()))
        }
        b'*' => {
            let count: usize = line.parse().ok()?;
            let depth_left = depth_left.checked_sub(1)?;
            (0..count)
                .map(|_| take_reply(bytes, depth_left))
                .collect::<Option<_>>()
                .map(Reply::List)
        }
        _ => None,
    }
}
