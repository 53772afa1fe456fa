//! Finds the brackets, commas and colons of JSON that are not within a string.
//!
//! Mergers pass over the same responses several times, and mostly skip their content. So the text is read in blocks of
//! 64 bytes, with one bit for each byte.

use wide::u8x64;

const BLOCK_BYTES: usize = 64;

/// Reads a text from its beginning, which must not be within a string.
#[derive(Clone)]
pub(super) struct Punctuation<'v> {
    text: &'v [u8],
    /// The position after the current block.
    block_end: usize,
    /// The brackets and separators of the current block that were not returned yet.
    remaining: u64,
    brackets: u64,
    /// All bits are set if the current block ends within a string.
    ends_in_string: u64,
    /// Is 1 if the current block ends with a backslash that escapes the next byte.
    ends_in_escape: u64,
}

impl<'v> Punctuation<'v> {
    pub(super) fn new(text: &'v [u8]) -> Self {
        Self {
            text,
            block_end: 0,
            remaining: 0,
            brackets: 0,
            ends_in_string: 0,
            ends_in_escape: 0,
        }
    }

    /// The position of the next bracket, comma or colon.
    #[inline]
    pub(super) fn next_mark(&mut self) -> Option<usize> {
        while self.remaining == 0 {
            self.read_block()?;
        }
        Some(self.take_first_of(self.remaining))
    }

    /// The position of the next bracket. Separators before it are skipped.
    #[inline]
    pub(super) fn next_bracket(&mut self) -> Option<usize> {
        while self.remaining & self.brackets == 0 {
            self.read_block()?;
        }
        Some(self.take_first_of(self.remaining & self.brackets))
    }

    fn take_first_of(&mut self, bits: u64) -> usize {
        let bit = bits.trailing_zeros();
        self.remaining &= !1 << bit;
        self.block_end - BLOCK_BYTES + bit as usize
    }

    fn read_block(&mut self) -> Option<()> {
        let rest = self
            .text
            .get(self.block_end..)
            .filter(|rest| !rest.is_empty())?;
        self.block_end += BLOCK_BYTES;
        let block = u8x64::from_array(rest.first_chunk().copied().unwrap_or_else(|| {
            let mut padded = [b' '; BLOCK_BYTES];
            padded[..rest.len()].copy_from_slice(rest);
            padded
        }));
        let is = |bytes: u8x64, byte: u8| bytes.simd_eq(u8x64::splat(byte));

        let escaped = self.escaped(is(block, b'\\').to_bitmask());
        let mut in_string = is(block, b'"').to_bitmask() & !escaped;
        // A byte is within a string if an odd number of quotes precede it.
        for distance in [1, 2, 4, 8, 16, 32] {
            in_string ^= in_string << distance;
        }
        in_string ^= self.ends_in_string;
        self.ends_in_string = (in_string.cast_signed() >> 63).cast_unsigned();

        // Square and curly brackets differ only in this bit.
        let curly = block | u8x64::splat(b'[' ^ b'{');
        self.brackets = (is(curly, b'{') | is(curly, b'}')).to_bitmask();
        let separators = (is(block, b',') | is(block, b':')).to_bitmask();
        self.remaining = (self.brackets | separators) & !in_string;
        Some(())
    }

    /// The bytes of a block that a backslash escapes.
    fn escaped(&mut self, backslashes: u64) -> u64 {
        let mut escaped = std::mem::take(&mut self.ends_in_escape);
        let mut escaping = backslashes & !escaped;
        while escaping != 0 {
            let backslash = escaping.isolate_lowest_one();
            escaped |= backslash << 1;
            escaping &= !(backslash | backslash << 1);
            self.ends_in_escape = backslash >> 63;
        }
        escaped
    }
}

/// How many lists and objects of a document are open at its deepest place.
pub(crate) fn nesting_depth(json: &[u8]) -> usize {
    let mut punctuation = Punctuation::new(json);
    let mut depth: usize = 0;
    let mut deepest = 0;
    while let Some(position) = punctuation.next_bracket() {
        depth = match json[position] {
            b'[' | b'{' => depth + 1,
            _ => depth.saturating_sub(1),
        };
        deepest = deepest.max(depth);
    }
    deepest
}
