//! Deterministic random numbers from a seed.

/// SplitMix64: random enough for timeouts, and the same on every machine.
pub(crate) struct SplitMix64(pub(crate) u64);

// === impl SplitMix64 ===

impl SplitMix64 {
    /// Steele, Lea, Flood: Fast splittable pseudorandom number generators, 2014.
    pub(crate) fn next(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut bits = self.0;
        bits = (bits ^ (bits >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        bits = (bits ^ (bits >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        bits ^ (bits >> 31)
    }
}
