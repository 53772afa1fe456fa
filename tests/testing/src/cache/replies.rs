//! Checks whether a reply is possible for a request.

use anyhow::{Context, anyhow, bail};

use super::Setting;

/// Messages of the errors that a request may get.
const FAILURES: [&str; 11] = [
    "Connection refused",
    "Connection timed out",
    "Connection reset by peer",
    "Broken pipe",
    "Invalid argument",
    "Host is down",
    "No route to host",
    "unknown",
    "too many requests are waiting for this server; try again later",
    "the proxy has reached its memory limit; try again later",
    "the server refused the password, user or database of its pool",
];

/// The state of a key when a request reads it. A reply is checked against this state.
#[derive(Clone, Debug, Default)]
pub struct KeyState {
    /// The key as the request names it.
    pub(super) key: String,
    /// Version of the latest value; 0 if the key was never written.
    pub(super) newest: u32,
    /// Whether the latest value has been deleted.
    pub(super) deleted: bool,
    /// Whether the key has ever had a large value.
    pub(super) large: bool,
}

/// The reply that a request must get.
#[derive(Clone, Debug)]
pub enum ExpectedReply {
    /// Redis: a bulk string with the value.
    Value(KeyState),
    /// Redis: an array of bulk strings with the values.
    Array(Vec<KeyState>),
    /// memcached: the values that exist, then `END`.
    Values(Vec<KeyState>),
    /// A reply of memcached's meta protocol: `VA` with the value, or `EN` if the key has no value.
    Meta {
        /// The state of the key.
        known: KeyState,
        /// Whether a missing value gets no reply instead of `EN`.
        quiet: bool,
    },
    /// One of several texts.
    Text {
        /// The possible replies, each complete.
        texts: Vec<String>,
        /// Whether the proxy replies itself. Otherwise an error reply from a server is possible too.
        local: bool,
    },
    /// Redis: the reply to `HELLO`, which begins with this text.
    Hello(&'static str),
    /// No reply, or an error reply.
    Silence,
}

/// The result of comparing received bytes with the expected reply.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Check {
    /// The bytes begin with the expected reply, which has this length.
    Good(usize),
    /// The bytes begin with a possible error reply, which has this length.
    Failed(usize),
    /// The bytes are the beginning of a possible reply.
    More,
    /// The bytes are not a possible reply, for this reason.
    Bad(String),
}

/// Returns the part of a key that decides which value it has.
#[must_use]
pub fn base(key: &str) -> &str {
    &key[..key.find('}').map_or(key.len(), |at| at + 1)]
}

/// Returns the value of a key in one version. Key and version determine every byte of it, so that a
/// damaged or mixed-up value is noticed.
pub(super) fn value(base: &str, version: u32, length: usize) -> Vec<u8> {
    let mut value = format!("{base}:{version}:{length}:").into_bytes();
    let filler = format!("<{base}{version}>\r\n");
    let end = value.len() + length;
    while value.len() < end {
        value.extend_from_slice(filler.as_bytes());
    }
    value.truncate(end);
    value
}

/// Compares the bytes after the previous reply with the expected reply.
pub(super) fn check(want: &ExpectedReply, got: &[u8], setting: &Setting) -> Check {
    let (texts, local) = match want {
        ExpectedReply::Text { texts, local } => (&texts[..], *local),
        ExpectedReply::Hello(head) => return hello(head, got),
        _ => (&[][..], false),
    };
    if let Some(text) = texts.iter().find(|text| agrees(text.as_bytes(), got)) {
        return if text.len() <= got.len() {
            Check::Good(text.len())
        } else {
            Check::More
        };
    }
    if setting.fails
        && !local
        && let Some(failure) = failure(got)
    {
        return failure;
    }
    let checked = match want {
        ExpectedReply::Value(known) => bulk(known, got, setting),
        ExpectedReply::Array(known) => array(known, got, setting),
        ExpectedReply::Values(known) => values(known, got, setting),
        ExpectedReply::Meta { known, quiet } => meta(known, *quiet, got, setting),
        // An empty reply has arrived. The bytes belong to the next one.
        ExpectedReply::Silence => Ok(Some(0)),
        ExpectedReply::Text { .. } | ExpectedReply::Hello(_) => Err(anyhow!("another text")),
    };
    match checked {
        Ok(Some(length)) => Check::Good(length),
        Ok(None) => Check::More,
        Err(error) => Check::Bad(error.to_string()),
    }
}

/// Whether two byte strings are the same up to the end of the shorter one.
fn agrees(expected: &[u8], got: &[u8]) -> bool {
    let length = expected.len().min(got.len());
    expected[..length] == got[..length]
}

/// Checks the reply to `HELLO`, of which only the beginning and the end are known.
fn hello(head: &str, got: &[u8]) -> Check {
    let head = format!("{head}\r\n$6\r\nserver\r\n");
    let end = b"modules\r\n*0\r\n";
    if !agrees(head.as_bytes(), got) {
        return Check::Bad("not a reply to HELLO".to_owned());
    }
    got.windows(end.len())
        .position(|window| window == end)
        .map_or(Check::More, |at| Check::Good(at + end.len()))
}

/// Checks whether the bytes begin with an error reply. Returns `None` if they do not.
fn failure(got: &[u8]) -> Option<Check> {
    let replies = FAILURES
        .iter()
        .flat_map(|message| ["-ERR ", "SERVER_ERROR "].map(|head| [head, message, "\r\n"]))
        .chain([["-OOM ", "command not allowed", "\r\n"]]);

    let mut may_be_incomplete = false;
    for parts in replies {
        match begins_with(parts, got) {
            Some(true) => return Some(Check::Failed(parts.map(str::len).iter().sum())),
            Some(false) => {}
            None => may_be_incomplete = true,
        }
    }
    may_be_incomplete.then_some(Check::More)
}

/// Whether the bytes begin with these parts. Returns `None` if more bytes are needed to decide.
fn begins_with(parts: [&str; 3], mut got: &[u8]) -> Option<bool> {
    for part in parts {
        if !agrees(part.as_bytes(), got) {
            return Some(false);
        }
        got = got.get(part.len()..)?;
    }
    Some(true)
}

// === impl KeyState ===

impl KeyState {
    /// Checks whether a reply may have this value; `None` is a missing value. `forgets` also permits
    /// missing and older values.
    fn allows(&self, stored: Option<&[u8]>, forgets: bool) -> anyhow::Result<()> {
        let Some(stored) = stored else {
            if self.deleted || forgets {
                return Ok(());
            }
            bail!("{} has lost version {}", self.key, self.newest);
        };
        let mut parts = stored.splitn(4, |&byte| byte == b':');
        let mut part = || std::str::from_utf8(parts.next().unwrap_or_default()).unwrap_or("");
        let found_base = part();
        let version = part();
        let length = part();
        if found_base != base(&self.key) {
            bail!("{} has the value of {found_base}", self.key);
        }
        let version: u32 = version.parse().ok().context("no version")?;
        // A larger length belongs to another value. Building a value of that size could take long.
        let length = length.parse().ok().filter(|length| *length <= stored.len());
        if value(found_base, version, length.context("no length")?) != stored {
            bail!("the value of {} is damaged", self.key);
        }
        let is_allowed = if forgets {
            version <= self.newest
        } else {
            version == self.newest && !self.deleted
        };
        if is_allowed {
            Ok(())
        } else {
            Err(anyhow!("{} has version {version}", self.key))
        }
    }
}

/// The length of a correct reply; `None` if more bytes must arrive first. The error describes the mismatch.
type Checked = anyhow::Result<Option<usize>>;

/// Reads a value of this length that begins at `from`. Returns the value and the position after it, or
/// `None` if it has not arrived completely.
fn body<'g>(got: &'g [u8], from: usize, length: &str) -> anyhow::Result<Option<(&'g [u8], usize)>> {
    let length: usize = length.parse().ok().context("no length")?;
    let Some(body) = got.get(from..from + length + 2) else {
        return Ok(None);
    };
    let body = body
        .strip_suffix(b"\r\n")
        .context("a value without its end")?;
    Ok(Some((body, from + length + 2)))
}

/// Returns the first line without its line break, and the position of the next line.
fn line(got: &[u8]) -> Option<(String, usize)> {
    let end = got.iter().position(|&byte| byte == b'\n')?;
    Some((
        String::from_utf8_lossy(&got[..end]).trim_end().to_owned(),
        end + 1,
    ))
}

/// Checks a bulk string of Redis. A simulated server sends the key, `=`, and then the value, or `-` if
/// the key has no value.
fn bulk(known: &KeyState, got: &[u8], setting: &Setting) -> Checked {
    let Some((head, next)) = line(got) else {
        return Ok(None);
    };
    if head == "$-1" && !setting.simulated {
        return known.allows(None, setting.forgets).map(|()| Some(next));
    }
    let length = head.strip_prefix('$').context("no bulk string")?;
    let Some((body, end)) = body(got, next, length)? else {
        return Ok(None);
    };
    let stored = if setting.simulated {
        let rest = body.strip_prefix(known.key.as_bytes());
        let stored = rest.and_then(|rest| rest.strip_prefix(b"="));
        Some(stored.context("the value of another request")?).filter(|stored| *stored != b"-")
    } else {
        Some(body)
    };
    known.allows(stored, setting.forgets).map(|()| Some(end))
}

/// Checks an array of Redis with the values of several keys.
fn array(known: &[KeyState], got: &[u8], setting: &Setting) -> Checked {
    let Some((head, mut at)) = line(got) else {
        return Ok(None);
    };
    if head != format!("*{}", known.len()) {
        bail!("no array of that length");
    }
    for known in known {
        let Some(length) = bulk(known, &got[at..], setting)? else {
            return Ok(None);
        };
        at += length;
    }
    Ok(Some(at))
}

/// Checks the reply of memcached to a request that reads several keys. Keys without a value are left out.
fn values(known: &[KeyState], got: &[u8], setting: &Setting) -> Checked {
    let mut at = 0;
    let mut known = known.iter();
    loop {
        let Some((head, next)) = line(&got[at..]) else {
            return Ok(None);
        };
        if head == "END" {
            for missing in known {
                missing.allows(None, setting.forgets)?;
            }
            return Ok(Some(at + next));
        }
        let words: Vec<&str> = head.split(' ').collect();
        let ["VALUE", key, "0", length] = words[..] else {
            bail!("no VALUE");
        };
        let Some((body, end)) = body(got, at + next, length)? else {
            return Ok(None);
        };
        loop {
            let next = known.next().context("the value of another request")?;
            if next.key == key {
                next.allows(Some(body), setting.forgets)?;
                break;
            }
            next.allows(None, setting.forgets)?;
        }
        at = end;
    }
}

/// Checks the reply of memcached's meta protocol to a request that reads one key.
fn meta(known: &KeyState, quiet: bool, got: &[u8], setting: &Setting) -> Checked {
    let Some((head, next)) = line(got) else {
        return Ok(None);
    };
    let words: Vec<&str> = head.split(' ').collect();
    match words[..] {
        ["VA", length, key] if key.strip_prefix('k') == Some(known.key.as_str()) => {
            let Some((body, end)) = body(got, next, length)? else {
                return Ok(None);
            };
            known
                .allows(Some(body), setting.forgets)
                .map(|()| Some(end))
        }
        ["EN"] if !quiet => known.allows(None, setting.forgets).map(|()| Some(next)),
        // A missing value has no reply. These bytes are the reply to the next request.
        _ if quiet => known.allows(None, setting.forgets).map(|()| Some(0)),
        _ => Err(anyhow!("not the meta reply to this request")),
    }
}
