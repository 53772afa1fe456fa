//! Merges the replies of several servers into one reply for the client.

use cache_protocol::description::{elements, strings};
use cache_protocol::resp::{ReplyScan, push_bulk, push_header, push_request};
use cache_protocol::{Scan, Span, decimal, memcache};

use super::cursor::Position;
use super::split::SplitPlan;
use crate::config::Compat;
use crate::failure::is_overload_error;
use crate::pool::Owners;

/// How the replies of the servers are merged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Merge {
    /// Puts the elements of Redis arrays, one for each key, in the order of the keys.
    Array,
    /// Adds up Redis integers.
    Sum,
    /// Replies with `+OK` if all servers do.
    AllOk,
    /// Puts the values of memcached in the order of the keys.
    Values,
    /// Takes the first successful reply to memcached's `version`, without waiting for the other servers.
    Version,
    /// Takes the least of each byte. For commands that go to all servers, which give the same reply,
    /// except that `SCRIPT EXISTS` gets a `0` from servers without the script. The `0` then wins.
    Least,
    /// Takes the reply of one server to `SCAN`, and replaces the cursor by that for the next call.
    Scan,
    /// Like [`Merge::Least`], but leaves out servers that have failed, unless all have.
    LeastOfWorking,
    /// Joins Redis arrays with names of keys or channels.
    Names,
    /// Puts the replies to the commands of a split transaction in the order of the commands.
    Transaction,
}

/// Which fragments have the reply to a command of a split transaction.
#[derive(Debug)]
pub(crate) enum Step {
    /// The command went to the server of this fragment.
    Whole(u16),
    /// The command was split. `order` has an index in `fragments` for each key.
    Split {
        merge: Merge,
        fragments: Vec<u16>,
        order: Vec<u16>,
    },
}

/// The reply of one server.
#[derive(Debug, Default)]
struct Fragment {
    bytes: Vec<u8>,
    /// How many of the `bytes` are in the merged reply already.
    merged_bytes: usize,
    /// Whether `bytes` is an error of the proxy, because the server has not replied.
    has_failed: bool,
}

/// The replies of several servers to the fragments of one request.
#[derive(Debug)]
pub(crate) struct MergedReply {
    merge: Merge,
    /// Whether the pool has `compat: strict`. As with nutcracker, the connection is then closed after
    /// some errors, and errors of servers become `Invalid argument`.
    strict: bool,
    fragments: Vec<Fragment>,
    /// Number of servers whose replies are not complete.
    pub(crate) missing_replies: u16,
    /// For each key the number of the fragment that has its value.
    order: Vec<u16>,
    /// All keys, one after the other. Only for memcached, whose replies leave out keys without a value.
    keys: Vec<u8>,
    /// Where each key is in `keys`.
    key_spans: Vec<Span>,
    /// Which names each server owns, for [`Merge::Names`] and [`Merge::Scan`]. `None` if all names count.
    owners: Option<Owners>,
    /// For [`Merge::Scan`].
    position: Option<Box<Position>>,
    /// The commands, for [`Merge::Transaction`].
    steps: Vec<Step>,
    /// Memory for `steps`, in bytes.
    step_bytes: usize,
    /// The first error. The client gets it in place of the merged reply.
    error: Option<Vec<u8>>,
}

impl Fragment {
    /// Whether the server has replied, and can serve requests.
    fn works(&self) -> bool {
        !self.has_failed && !is_overload_error(&self.bytes)
    }
}

// === impl MergedReply ===

impl MergedReply {
    /// Expects the replies to `fragments` fragments. `order` has the number of the fragment for each key.
    pub(crate) fn new(
        merge: Merge,
        compat: Compat,
        fragments: u16,
        order: Vec<u16>,
    ) -> MergedReply {
        MergedReply {
            merge,
            strict: compat == Compat::Strict,
            fragments: (0..fragments).map(|_| Fragment::default()).collect(),
            missing_replies: fragments,
            order,
            keys: Vec::new(),
            key_spans: Vec::new(),
            owners: None,
            position: None,
            steps: Vec::new(),
            step_bytes: 0,
            error: None,
        }
    }

    /// Expects the replies to the fragments of `plan`.
    pub(crate) fn for_plan(merge: Merge, compat: Compat, plan: &SplitPlan) -> MergedReply {
        let fragments = plan.fragments.len() as u16;
        MergedReply::new(merge, compat, fragments, plan.order.clone())
    }

    /// Stores the keys, which [`Merge::Values`] needs.
    pub(crate) fn with_keys<'a>(mut self, keys: impl Iterator<Item = &'a [u8]>) -> MergedReply {
        for key in keys {
            let start = self.keys.len();
            self.keys.extend_from_slice(key);
            self.key_spans.push(Span::new(start, self.keys.len()));
        }
        self
    }

    /// Leaves out the names that the server of their fragment does not own.
    pub(crate) fn with_owners(mut self, owners: Option<Owners>) -> MergedReply {
        self.owners = owners;
        self
    }

    /// Stores the server, which [`Merge::Scan`] needs.
    pub(crate) fn with_position(mut self, position: Position) -> MergedReply {
        self.position = Some(Box::new(position));
        self
    }

    /// Stores the commands, which [`Merge::Transaction`] needs.
    pub(crate) fn with_steps(mut self, steps: Vec<Step>) -> MergedReply {
        self.step_bytes = size_of_val(steps.as_slice());
        self.steps = steps;
        self
    }

    /// Bytes of all keys and replies.
    pub(crate) fn bytes(&self) -> usize {
        let replies = self.fragments.iter().map(|fragment| fragment.bytes.len());
        let lists = size_of_val(self.order.as_slice()) + size_of_val(self.key_spans.as_slice());
        self.keys.len() + self.step_bytes + lists + replies.sum::<usize>()
    }

    /// Gives each key of a fragment a fragment of its own, and returns their numbers. `None` if there would be too
    /// many.
    pub(crate) fn split_fragment(&mut self, fragment: u16) -> Option<Vec<u16>> {
        if self.fragments.len() + self.order.len() >= usize::from(u16::MAX) {
            return None;
        }
        let mut numbers = vec![fragment];
        let keys = self.order.iter_mut().filter(|number| **number == fragment);
        for number in keys.skip(1) {
            *number = self.fragments.len() as u16;
            numbers.push(*number);
            self.fragments.push(Fragment::default());
            self.missing_replies += 1;
        }
        Some(numbers)
    }

    /// Adds a piece to the reply of one server.
    pub(crate) fn take(&mut self, fragment: u16, piece: &[u8]) {
        self.fragments[usize::from(fragment)]
            .bytes
            .extend_from_slice(piece);
    }

    /// Discards the part of one server's reply that has arrived, and returns its length.
    pub(crate) fn restart(&mut self, fragment: u16) -> usize {
        std::mem::take(&mut self.fragments[usize::from(fragment)].bytes).len()
    }

    /// Notes that the reply of one server is complete. Returns whether all are.
    pub(crate) fn fragment_done(&mut self) -> bool {
        self.missing_replies -= 1;
        self.missing_replies == 0
    }

    /// The reply that completes a [`Merge::Version`], if a server has sent it.
    #[inline]
    pub(crate) fn version(&self) -> Option<&[u8]> {
        if self.merge != Merge::Version {
            return None;
        }
        let mut replies = self.fragments.iter().map(|it| it.bytes.as_slice());
        replies.find(|reply| reply.starts_with(b"VERSION"))
    }

    /// Takes an error in place of the reply of one server. For most merges, the first error is the reply for the
    /// client.
    pub(crate) fn fail(&mut self, fragment: u16, error: &[u8]) {
        if matches!(self.merge, Merge::LeastOfWorking | Merge::Transaction) {
            let fragment = &mut self.fragments[usize::from(fragment)];
            fragment.bytes = error.to_vec();
            fragment.has_failed = true;
        } else {
            self.error.get_or_insert_with(|| error.to_vec());
        }
    }

    /// Appends the merged reply to `out`. Returns whether the connection is to be closed after it.
    pub(crate) fn merge(&mut self, out: &mut Vec<u8>) -> bool {
        if let Some(version) = self.version() {
            out.extend_from_slice(version);
            return false;
        }

        let previous_length = out.len();
        if self.merge == Merge::LeastOfWorking && self.fragments.iter().any(Fragment::works) {
            self.fragments.retain(Fragment::works);
        }
        if self.error.is_none() {
            self.error = self.server_error();
        }
        if self.error.is_none() {
            // `None` means that a reply has not the expected form.
            let merged = match self.merge {
                Merge::Array => self.merge_arrays(out),
                Merge::Values => self.merge_values(out),
                Merge::Sum => self.merge_integers(out),
                Merge::AllOk => {
                    out.extend_from_slice(b"+OK\r\n");
                    Some(())
                }
                Merge::Names => self.merge_names(out),
                Merge::Transaction => self.merge_transaction(out),
                Merge::Least | Merge::LeastOfWorking | Merge::Version => {
                    self.merge_least(out);
                    Some(())
                }
                Merge::Scan => self.merge_scan(out),
            };
            if merged.is_some() {
                return false;
            }
            self.error = Some(self.invalid_argument());
        }

        out.truncate(previous_length);
        out.extend_from_slice(self.error.as_deref().unwrap_or_default());
        match self.merge {
            Merge::Array | Merge::Values => self.strict,
            // Some clients leave the error unread, and take it for the reply to their next request.
            Merge::Scan => true,
            _ => false,
        }
    }

    /// The error for replies that cannot be merged.
    fn invalid_argument(&self) -> Vec<u8> {
        match self.merge {
            Merge::Values | Merge::Least => b"SERVER_ERROR Invalid argument\r\n".to_vec(),
            _ => b"-ERR Invalid argument\r\n".to_vec(),
        }
    }

    /// The error for the client if one of the servers has not replied with what the merge needs.
    fn server_error(&self) -> Option<Vec<u8>> {
        let is_expected = |bytes: &[u8]| match self.merge {
            Merge::Array | Merge::Names | Merge::Scan => bytes.first() == Some(&b'*'),
            Merge::Sum => bytes.first() == Some(&b':'),
            Merge::AllOk => bytes.first() == Some(&b'+'),
            Merge::Values => bytes.ends_with(b"END\r\n"),
            Merge::Least | Merge::LeastOfWorking | Merge::Version => !is_error(bytes),
            Merge::Transaction => true,
        };
        let unexpected = self
            .fragments
            .iter()
            .find(|fragment| !is_expected(&fragment.bytes))?;
        if is_error(&unexpected.bytes) && !self.strict {
            Some(unexpected.bytes.clone())
        } else {
            Some(self.invalid_argument())
        }
    }

    fn merge_arrays(&mut self, out: &mut Vec<u8>) -> Option<()> {
        out.reserve(self.bytes() + 16);
        push_header(out, b'*', self.order.len() as u64);
        for fragment in &mut self.fragments {
            // The elements begin after the header, such as `*3\r\n`.
            fragment.merged_bytes = memchr::memchr(b'\n', &fragment.bytes)? + 1;
        }
        for &index in &self.order {
            let fragment = &mut self.fragments[usize::from(index)];
            let rest = &fragment.bytes[fragment.merged_bytes..];
            let length = element_length(rest)?;
            out.extend_from_slice(&rest[..length]);
            fragment.merged_bytes += length;
        }
        Some(())
    }

    fn merge_integers(&self, out: &mut Vec<u8>) -> Option<()> {
        let mut sum = 0u64;
        for fragment in &self.fragments {
            let digits = fragment.bytes.strip_prefix(b":")?.strip_suffix(b"\r\n")?;
            sum = sum.checked_add(decimal(digits)?)?;
        }
        push_header(out, b':', sum);
        Some(())
    }

    fn merge_least(&self, out: &mut Vec<u8>) {
        let start = out.len();
        for fragment in &self.fragments {
            if out.len() == start {
                out.extend_from_slice(&fragment.bytes);
            }
            for (least, &byte) in out[start..].iter_mut().zip(&fragment.bytes) {
                *least = byte.min(*least);
            }
        }
    }

    fn merge_scan(&self, out: &mut Vec<u8>) -> Option<()> {
        let reply = self.fragments.first()?.bytes.strip_prefix(b"*2\r\n")?;
        let (cursor, keys) = reply.split_at(element_length(reply)?);
        // The cursor is a bulk string, such as `$2\r\n17\r\n`.
        let digits = cursor.split(|&byte| byte == b'\n').nth(1)?.trim_ascii_end();
        let next_cursor = self.position.as_ref()?.next_cursor(decimal(digits)?);
        push_header(out, b'*', 2);
        push_bulk(out, next_cursor.to_string().as_bytes());
        push_request(out, &self.owned_names(0, keys)?);
        Some(())
    }

    fn merge_names(&self, out: &mut Vec<u8>) -> Option<()> {
        let mut names = Vec::new();
        for (number, fragment) in self.fragments.iter().enumerate() {
            names.extend(self.owned_names(number, &fragment.bytes)?);
        }
        push_request(out, &names);
        Some(())
    }

    /// The names in an array that the server of a fragment owns.
    fn owned_names<'a>(&self, fragment: usize, array: &'a [u8]) -> Option<Vec<&'a [u8]>> {
        let mut names = strings(array)?;
        if let Some(owners) = &self.owners {
            names.retain(|name| owners.owns(fragment, name));
        }
        Some(names)
    }

    fn merge_transaction(&self, out: &mut Vec<u8>) -> Option<()> {
        let mut arrays: Vec<_> = self
            .fragments
            .iter()
            .map(|fragment| elements(&fragment.bytes))
            .map(|array| array.map(Vec::into_iter))
            .collect();
        let mut next_reply = |fragment: u16| match &mut arrays[usize::from(fragment)] {
            Some(replies) => replies.next(),
            // The transaction of this server has failed, and its error is the reply to each of its commands.
            None => Some(self.fragments[usize::from(fragment)].bytes.as_slice()),
        };

        push_header(out, b'*', self.steps.len() as u64);
        for step in &self.steps {
            match step {
                Step::Whole(fragment) => out.extend_from_slice(next_reply(*fragment)?),
                Step::Split {
                    merge,
                    fragments,
                    order,
                } => {
                    let count = fragments.len() as u16;
                    let mut merged =
                        MergedReply::new(*merge, Compat::Friendly, count, order.clone());
                    for (number, &fragment) in fragments.iter().enumerate() {
                        merged.take(number as u16, next_reply(fragment)?);
                    }
                    merged.merge(out);
                }
            }
        }
        Some(())
    }

    /// Whether the reply of any one server is enough, and another server has sent it or still can.
    pub(crate) fn survives_lost_server(&self) -> bool {
        self.merge == Merge::LeastOfWorking
            && (self.missing_replies > 1
                || self
                    .fragments
                    .iter()
                    .any(|it| !it.bytes.is_empty() && it.works()))
    }

    fn merge_values(&mut self, out: &mut Vec<u8>) -> Option<()> {
        out.reserve(self.bytes() + 16);
        for (key, &index) in self.key_spans.iter().zip(&self.order) {
            let fragment = &mut self.fragments[usize::from(index)];
            let rest = &fragment.bytes[fragment.merged_bytes..];
            if !rest.starts_with(b"VALUE ") {
                continue;
            }
            // VALUE KEY FLAGS LENGTH [CAS]
            let line_length = memchr::memchr(b'\n', rest)? + 1;
            let line = rest[b"VALUE ".len()..line_length].trim_ascii_end();
            let mut tokens = line.split(|&byte| byte == b' ');
            if tokens.next() != Some(key.of(&self.keys)) {
                // The server has no value for this key.
                continue;
            }
            let value_length = tokens.nth(1).and_then(decimal)? as usize + 2;
            out.extend_from_slice(rest.get(..line_length + value_length)?);
            fragment.merged_bytes += line_length + value_length;
        }
        out.extend_from_slice(b"END\r\n");
        Some(())
    }
}

/// Whether a reply reports an error, in either protocol.
fn is_error(reply: &[u8]) -> bool {
    reply.first() == Some(&b'-') || memcache::is_error(reply)
}

/// Length of the RESP value at the start of `bytes`, in bytes. `None` if it is not complete or valid.
#[inline]
fn element_length(bytes: &[u8]) -> Option<usize> {
    // Most elements are missing values or short strings, whose length is quick to find.
    match *bytes {
        [b'$', b'-', b'1', b'\r', b'\n', ..] => return Some(5),
        [b'$', digit @ b'0'..=b'9', b'\r', b'\n', ..] => {
            return Some(6 + usize::from(digit - b'0')).filter(|&length| length <= bytes.len());
        }
        _ => {}
    }
    match ReplyScan::default().scan(bytes) {
        Ok(Scan::Done(length)) => Some(length),
        _ => None,
    }
}
