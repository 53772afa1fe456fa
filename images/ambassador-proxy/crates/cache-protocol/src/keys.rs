//! Finds all keys of a Redis command.
//!
//! A command whose arguments are wrong gets an error from its server and changes nothing. So the functions here accept
//! any arguments, and return the keys that they can find.

use crate::{Span, decimal};

/// Where the keys are in a command that may have several and cannot be split. The name is argument 0.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Layout {
    /// The first two arguments, as in `LMOVE source destination LEFT RIGHT`.
    Two,
    /// All arguments from this one on, as in `SUNION a b c`.
    From(u8),
    /// All arguments except the last one, as in `BLPOP a b 10`.
    AllButLast,
    /// Every second argument, as in `MSETNX a 1 b 2`.
    Pairs,
    /// The argument at this index is the number of keys that follow it, as in `EVAL script 2 a b`.
    Counted(u8),
    /// The first argument is the number of key-value pairs that follow, as in `MSETEX 2 a 1 b 2 EX 10`.
    CountedPairs,
    /// A destination and counted keys, as in `ZUNIONSTORE destination 2 a b`.
    DestinationAndCounted,
    /// The first argument, and the options `STORE`, `BY` and `GET` of `SORT`.
    Sort,
    /// The first argument, and the options `STORE` and `STOREDIST`, which may follow from this argument on.
    Radius(u8),
    /// The first half of the arguments after the word `STREAMS`.
    Streams,
}

/// A key that a command uses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Key {
    /// Where the key stands in the request.
    pub span: Span,
    /// Whether the command may use any key that begins with these bytes. `SORT list BY weight:*` has the prefix
    /// `weight:`, and a script that declares no keys has an empty prefix.
    pub is_prefix: bool,
}

/// The arguments of a request, beginning with the name of the command.
#[derive(Clone, Copy, Debug)]
pub struct Arguments<'a> {
    /// The request from its start.
    pub frame: &'a [u8],
    /// Where each argument is in `frame`.
    pub spans: &'a [Span],
}

/// The options of `XREAD` and `XREADGROUP` that matter to the proxy.
#[derive(Clone, Copy, Debug)]
pub struct StreamOptions {
    /// Whether the command has the option `BLOCK`.
    pub blocks: bool,
    /// Number of the argument after the word `STREAMS`.
    first_stream: usize,
}

// === impl Layout ===

impl Layout {
    /// All keys of a command with this layout.
    pub fn keys(self, args: Arguments<'_>) -> Vec<Key> {
        match self {
            Layout::Two => args.keys_from(1, 1).take(2).collect(),
            Layout::From(first) => args.keys_from(usize::from(first), 1).collect(),
            Layout::AllButLast => {
                let count = args.spans.len().saturating_sub(2);
                args.keys_from(1, 1).take(count).collect()
            }
            Layout::Pairs => args.keys_from(1, 2).collect(),
            Layout::Counted(at) if args.count(usize::from(at)) == Some(0) => {
                vec![Key::prefix(Span::new(0, 0))]
            }
            Layout::Counted(at) => args.counted_keys(usize::from(at), 1).collect(),
            Layout::CountedPairs => args.counted_keys(1, 2).collect(),
            Layout::DestinationAndCounted => args
                .keys_from(1, 1)
                .take(1)
                .chain(args.counted_keys(2, 1))
                .collect(),
            Layout::Sort => sort_keys(args),
            Layout::Radius(first_option) => radius_keys(args, usize::from(first_option)),
            Layout::Streams => {
                let first = args.stream_options().first_stream;
                let count = args.spans.len().saturating_sub(first) / 2;
                args.keys_from(first, 1).take(count).collect()
            }
        }
    }

    /// Whether the first arguments of an incomplete request contain all its keys.
    pub fn has_all_keys(self, args: Arguments<'_>) -> bool {
        let has_counted_keys = |at: usize| {
            let count = args.count(at);
            count.is_some_and(|count| count < args.spans.len() - at)
        };
        match self {
            Layout::Two => args.spans.len() > 2,
            Layout::Counted(at) => has_counted_keys(usize::from(at)),
            Layout::DestinationAndCounted => has_counted_keys(2),
            Layout::From(_)
            | Layout::AllButLast
            | Layout::Pairs
            | Layout::CountedPairs
            | Layout::Sort
            | Layout::Radius(_)
            | Layout::Streams => false,
        }
    }
}

/// The keys of `SORT key [BY pattern] [LIMIT offset count] [GET pattern]… [STORE destination]`.
fn sort_keys(args: Arguments<'_>) -> Vec<Key> {
    let mut keys: Vec<Key> = args.keys_from(1, 1).take(1).collect();
    let mut at = 2;
    while let Some(&value) = args.spans.get(at + 1) {
        if args.is(at, b"store") {
            keys.push(Key::named(value));
            at += 2;
        } else if args.is(at, b"by") || args.is(at, b"get") {
            // Redis replaces the first `*` by each element. A pattern without one, such as `#`, reads no key.
            if let Some(star) = memchr::memchr(b'*', value.of(args.frame)) {
                let start = value.start as usize;
                keys.push(Key::prefix(Span::new(start, start + star)));
            }
            at += 2;
        } else {
            at += 1;
        }
    }
    keys
}

/// The keys of `GEORADIUS` and `GEORADIUSBYMEMBER`, whose options begin with argument `first_option`.
fn radius_keys(args: Arguments<'_>, first_option: usize) -> Vec<Key> {
    let mut keys: Vec<Key> = args.keys_from(1, 1).take(1).collect();
    let mut at = first_option;
    while let Some(&value) = args.spans.get(at + 1) {
        if args.is(at, b"store") || args.is(at, b"storedist") {
            keys.push(Key::named(value));
            at += 2;
        } else {
            at += 1;
        }
    }
    keys
}

// === impl Key ===

impl Key {
    fn named(span: Span) -> Key {
        Key {
            span,
            is_prefix: false,
        }
    }

    fn prefix(span: Span) -> Key {
        Key {
            span,
            is_prefix: true,
        }
    }

    /// The same key after `offset` bytes were put before its request.
    pub fn moved_by(self, offset: usize) -> Key {
        let start = offset + self.span.start as usize;
        Key {
            span: Span::new(start, start + self.span.len()),
            ..self
        }
    }
}

// === impl Arguments ===

impl<'a> Arguments<'a> {
    /// Argument `at` as a number of keys. `None` if the argument is missing or not a number.
    pub fn count(self, at: usize) -> Option<usize> {
        let count = decimal(self.spans.get(at)?.of(self.frame))?;
        usize::try_from(count).ok()
    }

    /// Reads the options of `XREAD` or `XREADGROUP`, which may stand in any order before the word `STREAMS`.
    pub fn stream_options(self) -> StreamOptions {
        let mut blocks = false;
        let mut at = 1;
        while at < self.spans.len() && !self.is(at, b"streams") {
            blocks |= self.is(at, b"block");
            // The names of the group and the consumer may be any words. All other options have numbers.
            at += if self.is(at, b"group") { 3 } else { 1 };
        }
        StreamOptions {
            blocks,
            first_stream: at + 1,
        }
    }

    /// Whether argument `at` is this word, in upper or lower case.
    pub fn is(self, at: usize, word: &[u8]) -> bool {
        self.spans
            .get(at)
            .is_some_and(|span| span.of(self.frame).eq_ignore_ascii_case(word))
    }

    /// Whether argument `at` is one of these words, in upper or lower case.
    pub fn is_one_of(self, at: usize, words: &[&[u8]]) -> bool {
        words.iter().any(|word| self.is(at, word))
    }

    /// The bytes of argument `first`, and of each one after it.
    pub fn words(self, first: usize) -> impl Iterator<Item = &'a [u8]> {
        let spans = self.spans.get(first..).unwrap_or_default();
        spans.iter().map(move |span| span.of(self.frame))
    }

    /// Argument `first`, and every `step`th one after it.
    pub(crate) fn keys_from(self, first: usize, step: usize) -> impl Iterator<Item = Key> + 'a {
        let spans = self.spans.get(first..).unwrap_or_default();
        spans.iter().copied().step_by(step).map(Key::named)
    }

    /// The keys after argument `at`, which has their number. Each key takes `step` arguments.
    fn counted_keys(self, at: usize, step: usize) -> impl Iterator<Item = Key> + 'a {
        let count = self.count(at).unwrap_or(0);
        self.keys_from(at + 1, step).take(count)
    }
}
