//! Parses the description of a command in a Redis server's reply to `COMMAND INFO`.
//!
//! Source: <https://redis.io/docs/latest/commands/command/>.

use crate::Scan;
use crate::commands::OPERATES;
use crate::keys::{Arguments, Key};
use crate::resp::ReplyScan;

const CHANGES_CONNECTION: &str =
    "it changes the state of a connection, and clients share connections";

/// A command as its server describes it.
#[derive(Debug, PartialEq, Eq)]
pub struct Description {
    /// Where the keys are.
    pub keys: KeyPlaces,
    /// Whether the command may wait, for example for an element of a list.
    pub blocks: bool,
    /// Why the proxy does not serve the command. `None` if it does.
    pub refusal: Option<&'static str>,
    /// The subcommands with their names, such as `usage` of `MEMORY`.
    subcommands: Vec<(Vec<u8>, Description)>,
}

/// Where the keys of a command are.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KeyPlaces {
    /// The command has no keys.
    None,
    /// The keys are at these places in each request.
    Fixed(KeyRange),
    /// The places depend on the arguments. `COMMAND GETKEYS` finds the keys of a request.
    Movable,
}

/// Every `step`th argument from `first` to `last`. A negative `last` counts from the end.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct KeyRange {
    first: usize,
    last: isize,
    step: usize,
}

impl Description {
    /// Reads the reply to `COMMAND INFO name`, in RESP2 or RESP3. `None` if the reply describes no command.
    pub fn read(reply: &[u8]) -> Option<Description> {
        let fields = elements(elements(reply)?.first()?)?;
        let mut description = Description::from_fields(&fields)?;

        let subcommands = fields.get(9).and_then(|field| elements(field));
        for subcommand in subcommands.unwrap_or_default() {
            let fields = elements(subcommand)?;
            // The name has the form `memory|usage`.
            let name = text(fields.first()?)?.rsplit(|&byte| byte == b'|').next()?;
            let subcommand = Description::from_fields(&fields)?;
            description.subcommands.push((name.to_vec(), subcommand));
        }
        Some(description)
    }

    /// The description of the subcommand that a request has, or of the command itself.
    pub fn for_request(&self, args: Arguments<'_>) -> &Description {
        self.subcommands
            .iter()
            .find(|(name, _)| args.is(1, name))
            .map_or(self, |(_, subcommand)| subcommand)
    }

    /// Reads the fields name, arity, flags, first key, last key, step, and the ACL categories of Redis 6 and later.
    fn from_fields(fields: &[&[u8]]) -> Option<Description> {
        let mut words = strings(fields.get(2)?)?;
        words.extend(
            fields
                .get(6)
                .and_then(|field| strings(field))
                .unwrap_or_default(),
        );
        let has = |word: &str| words.contains(&word.as_bytes());

        let first = usize::try_from(integer(fields.get(3)?)?).ok()?;
        let keys = if has("movablekeys") {
            KeyPlaces::Movable
        } else if first == 0 {
            KeyPlaces::None
        } else {
            KeyPlaces::Fixed(KeyRange {
                first,
                last: integer(fields.get(4)?)?,
                step: integer(fields.get(5)?)?.unsigned_abs().max(1),
            })
        };

        let concerns_all_keys = keys == KeyPlaces::None && has("@keyspace") && has("@dangerous");
        let refusal = if has("admin") || concerns_all_keys {
            Some(OPERATES)
        } else if has("pubsub") || has("@connection") || has("@transaction") {
            Some(CHANGES_CONNECTION)
        } else {
            None
        };
        Some(Description {
            keys,
            blocks: has("blocking") || has("@blocking"),
            refusal,
            subcommands: Vec::new(),
        })
    }
}

impl KeyRange {
    /// The keys of a request.
    pub fn keys(self, args: Arguments<'_>) -> Vec<Key> {
        let end = match usize::try_from(self.last) {
            Ok(last) => last + 1,
            Err(_) => args.spans.len().saturating_add_signed(self.last + 1),
        };
        let count = end.saturating_sub(self.first).div_ceil(self.step);
        args.keys_from(self.first, self.step).take(count).collect()
    }
}

/// The strings in a reply that is an array or a set. `None` for any other reply.
pub fn strings(reply: &[u8]) -> Option<Vec<&[u8]>> {
    elements(reply)?.into_iter().map(text).collect()
}

/// The elements of a reply that is an array or a set, each with its header. `None` for any other reply.
pub fn elements(reply: &[u8]) -> Option<Vec<&[u8]>> {
    let (b'*' | b'~') = reply.first()? else {
        return None;
    };
    let mut rest = &reply[memchr::memchr(b'\n', reply)? + 1..];
    let mut elements = Vec::new();
    while !rest.is_empty() {
        let Ok(Scan::Done(length)) = ReplyScan::default().scan(rest) else {
            return None;
        };
        elements.push(&rest[..length]);
        rest = &rest[length..];
    }
    Some(elements)
}

/// The content of a simple string or a bulk string.
fn text(reply: &[u8]) -> Option<&[u8]> {
    let start = match reply.first()? {
        b'+' => 1,
        b'$' => memchr::memchr(b'\n', reply)? + 1,
        _ => return None,
    };
    reply[start..].strip_suffix(b"\r\n")
}

fn integer(reply: &[u8]) -> Option<isize> {
    let digits = reply.strip_prefix(b":")?.trim_ascii_end();
    std::str::from_utf8(digits).ok()?.parse().ok()
}
