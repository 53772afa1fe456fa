//! Limits the memory for the values of a reply. A reference of five bytes can repeat a large
//! object, so the length of a stream does not limit the size of its values.

/// Maximum number of values or names; a stream has room for the names of 200,000 beans.
const VALUES_MAX: usize = 250_000;

/// Maximum number of bytes of text, with those that a metric repeats for each value: the bean's name, the keys
/// above, the index of its row.
const BYTES_MAX: usize = 32 << 20;

/// Memory that a value takes without its text, roughly.
const VALUE_BYTES: usize = 80;

/// The remaining bytes and elements.
#[derive(Clone, Copy, Debug)]
pub(super) struct Budget {
    values: usize,
    bytes: usize,
}

/// Error: the budget is used up.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct BudgetExceeded;

// === impl Budget ===

impl Budget {
    /// For one reply.
    pub(super) fn reply() -> Self {
        Self {
            values: VALUES_MAX,
            bytes: BYTES_MAX,
        }
    }

    /// One more value with so many bytes of text.
    pub(super) fn value(&mut self, bytes: usize) -> Result<(), BudgetExceeded> {
        self.values = self.values.checked_sub(1).ok_or(BudgetExceeded)?;
        self.bytes(bytes)
    }

    /// More text, or as many steps of work.
    pub(super) fn bytes(&mut self, bytes: usize) -> Result<(), BudgetExceeded> {
        let Some(left) = self.bytes.checked_sub(bytes) else {
            self.values = 0;
            self.bytes = 0;
            return Err(BudgetExceeded);
        };
        self.bytes = left;
        Ok(())
    }

    /// Values made so far.
    pub(super) fn values_used(&self) -> usize {
        VALUES_MAX - self.values
    }

    /// Upper bound of the memory that all values so far take.
    pub(super) fn memory_bytes(&self) -> usize {
        BYTES_MAX - self.bytes + VALUE_BYTES * self.values_used()
    }
}
