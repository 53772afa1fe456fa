//! The commands of a Redis transaction, from `MULTI` until `EXEC`.

use cache_protocol::keys::Key;
use cache_protocol::resp::push_request;

const MEMORY_IS_FULL: &str = "the proxy has reached its memory limit; try again later";

/// The commands that a client has sent since `MULTI`.
#[derive(Debug, Default)]
pub(crate) struct Transaction {
    /// The commands as the client has sent them.
    commands: Vec<u8>,
    /// For each command, where it ends in `commands` and in `keys`.
    ends: Vec<(u32, u32)>,
    /// Where the keys are in `commands`.
    keys: Vec<Key>,
    /// A command was refused, so `EXEC` executes none.
    is_aborted: bool,
    /// Why the whole transaction is refused. Each further command and `EXEC` get an error with this reason.
    refusal: Option<&'static str>,
}

impl Transaction {
    /// Bytes that the transaction holds in memory.
    pub(crate) fn footprint(&self) -> usize {
        self.commands.len() + size_of_val(self.keys.as_slice()) + size_of_val(self.ends.as_slice())
    }

    /// Adds a command. The `keys` are parts of `frame`.
    pub(crate) fn push(&mut self, frame: &[u8], keys: &[Key]) {
        let offset = self.commands.len();
        self.commands.extend_from_slice(frame);
        let new_keys = keys.iter().map(|key| key.moved_by(offset));
        self.keys.extend(new_keys);
        let end = self.commands.len() as u32;
        self.ends.push((end, self.keys.len() as u32));
    }

    pub(crate) fn command_count(&self) -> usize {
        self.ends.len()
    }

    pub(crate) fn is_aborted(&self) -> bool {
        self.is_aborted
    }

    pub(crate) fn refusal(&self) -> Option<&'static str> {
        self.refusal
    }

    /// Notes that a command was refused.
    pub(crate) fn abort(&mut self) {
        self.is_aborted = true;
    }

    /// Refuses the transaction because memory is short, and frees its commands.
    pub(crate) fn release_memory(&mut self) {
        self.refuse(MEMORY_IS_FULL);
    }

    /// All commands, one after the other.
    pub(crate) fn bytes(&self) -> &[u8] {
        &self.commands
    }

    /// The keys of all commands, which are parts of [`Transaction::bytes`].
    pub(crate) fn keys(&self) -> &[Key] {
        &self.keys
    }

    /// The keys of all commands.
    pub(crate) fn key_names(&self) -> impl Iterator<Item = &[u8]> {
        self.keys.iter().map(|key| key.span.of(&self.commands))
    }

    /// Each command with its keys, which are parts of [`Transaction::bytes`].
    pub(crate) fn commands(&self) -> impl Iterator<Item = (&[u8], &[Key])> {
        [(0, 0)]
            .into_iter()
            .chain(self.ends.iter().copied())
            .zip(&self.ends)
            .map(|(start, end)| {
                let frame = &self.commands[start.0 as usize..end.0 as usize];
                (frame, &self.keys[start.1 as usize..end.1 as usize])
            })
    }

    pub(crate) fn refuse(&mut self, reason: &'static str) {
        *self = Transaction {
            refusal: self.refusal.or(Some(reason)),
            ..Transaction::default()
        };
    }
}

/// Appends commands with `MULTI` before them and `EXEC` after them.
pub(crate) fn push_transaction(out: &mut Vec<u8>, commands: &[u8]) {
    push_request(out, &[b"MULTI"]);
    out.extend_from_slice(commands);
    push_request(out, &[b"EXEC"]);
}
