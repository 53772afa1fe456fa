//! How much of an archive a command keeps in memory.

#[derive(Clone, Copy)]
pub(super) struct Limits {
    /// Keys that are held as text at a time.
    pub(super) keys: usize,
    /// Size of the packed listing, beyond which a generation is listed again when it is read.
    pub(super) packed_bytes: usize,
    /// Seals that are kept from their first read. The others are read again.
    pub(super) seals: usize,
}

impl Limits {
    pub(super) fn new() -> Self {
        if management::for_tests::is_set("LARGE_ARCHIVE") {
            return Self {
                keys: 7,
                packed_bytes: 0,
                seals: 1,
            };
        }
        Self {
            keys: 10_000,
            packed_bytes: 2 * 1024 * 1024,
            seals: 2048,
        }
    }
}
