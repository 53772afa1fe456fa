//! Counts the requests that wait for a result.

use super::Pulled;

/// Counts a waiting request until it is dropped.
pub(super) struct Waiting<'a>(&'a Pulled);

impl<'a> Waiting<'a> {
    pub(super) fn new(input: &'a Pulled) -> Self {
        input.waiting.send_modify(|count| *count += 1);
        Self(input)
    }
}

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        self.0.waiting.send_modify(|count| *count -= 1);
        self.0.release_page();
    }
}
