//! Parses the redirects of a Redis Cluster, which mean that a node has not executed a request.

/// The whole text is compared, because a script may have an error of its own that begins with the same word.
const TRY_AGAIN: &[u8] = b"-TRYAGAIN Multiple keys request during rehashing of slot\r\n";

/// Why a node has not executed a request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Redirect {
    /// Another node has the slot.
    Moved(Destination),
    /// The slot is moving, and another node has the keys already. It serves them after the command `ASKING`.
    Ask(Destination),
    /// The slot is moving, and only some of the keys have moved.
    TryAgain,
    /// A replica has failed, so its primary has to serve the request. No reply is read as this.
    ToPrimary,
}

/// The node that a redirect names.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Destination {
    /// The slot of the keys.
    pub slot: u16,
    /// Host name or IP address, without brackets. Empty if it is the host of the node that has replied.
    pub host: String,
    /// The port for clients.
    pub port: u16,
}

impl Redirect {
    /// Reads a complete reply. `None` if it is not a redirect.
    pub fn read(reply: &[u8]) -> Option<Redirect> {
        if let Some(rest) = reply.strip_prefix(b"-MOVED ") {
            return Destination::read(rest).map(Redirect::Moved);
        }
        if let Some(rest) = reply.strip_prefix(b"-ASK ") {
            return Destination::read(rest).map(Redirect::Ask);
        }
        (reply == TRY_AGAIN).then_some(Redirect::TryAgain)
    }

    /// The node that the redirect names, if any.
    pub fn destination(&self) -> Option<&Destination> {
        match self {
            Redirect::Moved(destination) | Redirect::Ask(destination) => Some(destination),
            Redirect::TryAgain | Redirect::ToPrimary => None,
        }
    }
}

impl Destination {
    /// Reads a text such as `3999 10.0.0.7:6379`.
    fn read(text: &[u8]) -> Option<Destination> {
        let (slot, address) = str::from_utf8(text).ok()?.trim_end().split_once(' ')?;
        let (host, port) = address.rsplit_once(':')?;
        Some(Destination {
            slot: slot.parse().ok()?,
            host: host.trim_matches(['[', ']']).to_owned(),
            port: port.parse().ok()?,
        })
    }
}
