//! Copies of the requests that were sent to a node of a Redis Cluster, which may refuse them with a redirect.

use cache_protocol::commands::lookup;
use cache_protocol::keys::Arguments;
use cache_protocol::resp::RequestScan;
use cache_protocol::{Scan, Span};

use crate::memory::buffer::Buffer;

/// The requests of one connection whose replies have not arrived, in their order.
#[derive(Debug, Default)]
pub(crate) struct ReplayBuffer {
    bytes: Buffer,
    /// How many bytes at the end belong to no pending reply yet.
    new_bytes: u32,
}

/// One command, or all commands of a transaction.
#[derive(Debug)]
pub(crate) struct ReplayRequest {
    bytes: Vec<u8>,
    /// For each command, where it begins in `bytes`, and where its arguments are from there.
    commands: Vec<(usize, Vec<Span>)>,
}

// === impl ReplayBuffer ===

impl ReplayBuffer {
    /// See [`Buffer::keep_capacity`].
    pub(crate) fn keep_capacity(&mut self, bytes: usize) {
        self.bytes.keep_capacity(bytes);
    }

    /// Adds a request.
    #[inline]
    pub(crate) fn add(&mut self, request: &[u8]) {
        self.bytes.extend(request);
        self.new_bytes += request.len() as u32;
    }

    /// The length of all that was added since the last call, which belongs to the next pending reply.
    #[inline]
    pub(crate) fn take_new_length(&mut self) -> u32 {
        std::mem::take(&mut self.new_bytes)
    }

    /// Removes the first request, which has this length.
    #[inline]
    pub(crate) fn discard(&mut self, length: u32) {
        self.bytes.consume(length as usize);
    }

    /// Removes and returns the first request, which has this length.
    pub(crate) fn take(&mut self, length: u32) -> ReplayRequest {
        let request = ReplayRequest::new(self.bytes.pending()[..length as usize].to_vec());
        self.discard(length);
        request
    }

    /// Bytes in memory.
    #[inline]
    pub(crate) fn footprint(&self) -> usize {
        self.bytes.held_bytes()
    }
}

// === impl ReplayRequest ===

impl ReplayRequest {
    pub(crate) fn new(bytes: Vec<u8>) -> ReplayRequest {
        let mut commands = Vec::new();
        let mut start = 0;
        let mut scanner = RequestScan::default();
        while let Ok(Scan::Done(length)) = scanner.scan(&bytes[start..]) {
            commands.push((start, std::mem::take(&mut scanner).args));
            start += length;
        }
        ReplayRequest { bytes, commands }
    }

    pub(crate) fn bytes(&self) -> &[u8] {
        &self.bytes
    }

    pub(crate) fn len(&self) -> usize {
        self.bytes.len()
    }

    pub(crate) fn command_count(&self) -> usize {
        self.commands.len()
    }

    /// The arguments of each command.
    pub(crate) fn commands(&self) -> impl Iterator<Item = Arguments<'_>> {
        self.commands.iter().map(|(start, spans)| Arguments {
            frame: &self.bytes[*start..],
            spans,
        })
    }

    /// The keys of all commands. A command that the table lacks counts with its first argument.
    pub(crate) fn keys(&self) -> impl Iterator<Item = &[u8]> {
        self.commands().flat_map(|args| -> Vec<&[u8]> {
            match args.words(0).next().and_then(lookup) {
                Some(command) => command
                    .keys(args)
                    .into_iter()
                    .map(|key| key.span.of(args.frame))
                    .collect(),
                None => args.words(1).take(1).collect(),
            }
        })
    }
}
