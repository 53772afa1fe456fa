//! Limits the memory and time of one scrape, whatever the JVM sends.
//!
//! A reply of some megabytes can make a bean with a long name and a hundred thousand values, and
//! each series of it has the long name in its labels. So bytes are counted, not samples.

/// Maximum number of bytes that one scrape may keep for values: labels, samples and the cached paths of the values. A
/// typical series takes about 400.
const HELD_BYTES_MAX: usize = 256 * 1024 * 1024;
/// Maximum number of bytes of match strings that one scrape may compare with rules. A typical match string has about
/// 150, and only values without a cached outcome are compared.
const TRIED_BYTES_MAX: usize = 512 * 1024 * 1024;
/// Maximum number of bytes of the families that samples become: labels, with `_objectname` where it is needed,
/// and help texts.
const PAGE_BYTES_MAX: usize = 256 * 1024 * 1024;

/// The remaining size, and how many samples were refused because it was used up.
#[derive(Debug)]
pub(super) struct Budget {
    /// Bytes held until the next scrape.
    pub(super) held: Pool,
    /// Bytes of match strings that are compared with rules.
    pub(super) tried: Pool,
    /// Bytes of the families that the scrape returns.
    pub(super) page: Pool,
    /// Samples refused in all scrapes so far.
    refused: u64,
}

/// One limit in bytes, and how much of it is left.
#[derive(Debug)]
pub(super) struct Pool {
    max: usize,
    left: usize,
    /// Whether a request was refused. All later requests are then refused too; otherwise small series near the limit
    /// would appear and disappear between scrapes.
    spent: bool,
}

// === impl Budget ===

impl Default for Budget {
    fn default() -> Self {
        Self {
            held: Pool::new(HELD_BYTES_MAX),
            tried: Pool::new(TRIED_BYTES_MAX),
            page: Pool::new(PAGE_BYTES_MAX),
            refused: 0,
        }
    }
}

impl Budget {
    /// Refills the pools for the next scrape. The count of refused samples is kept.
    pub(super) fn renew(&mut self) {
        for pool in [&mut self.held, &mut self.tried, &mut self.page] {
            *pool = Pool::new(pool.max);
        }
    }

    /// Counts samples that are left out.
    pub(super) fn refuse(&mut self, samples: u64) {
        self.refused += samples;
    }

    pub(super) fn refused(&self) -> u64 {
        self.refused
    }
}

// === impl Pool ===

impl Pool {
    pub(super) fn new(max: usize) -> Self {
        Self {
            max,
            left: max,
            spent: false,
        }
    }

    pub(super) fn used(&self) -> usize {
        self.max - self.left
    }

    /// Takes bytes from the pool. Returns false if there are not enough, or if an earlier request was refused.
    pub(super) fn take(&mut self, bytes: usize) -> bool {
        self.spent |= bytes > self.left;
        self.left = self.left.saturating_sub(bytes);
        !self.spent
    }
}
