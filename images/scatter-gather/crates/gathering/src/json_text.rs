//! The type for JSON that has been checked, and is read without further checks.

/// The text of a valid JSON value, without white space around it.
#[derive(Clone, Copy, Debug)]
pub struct Json<'v>(pub(crate) &'v str);

impl<'v> Json<'v> {
    pub(crate) const NULL: Self = Self("null");

    /// Takes a text that has passed [`check_json`](crate::record::check_json), or that a merger has written. Other
    /// texts cause wrong results, but no panic.
    pub(crate) fn valid(text: &'v str) -> Self {
        Self(text.trim_ascii())
    }

    /// Like [`Json::valid`], for the body of a response.
    pub(crate) fn of_body(body: &'v [u8]) -> Option<Self> {
        std::str::from_utf8(body).ok().map(Self::valid)
    }

    /// The value as it was written.
    pub fn get(self) -> &'v str {
        self.0
    }

    /// The position of this value in the text of a value that contains it.
    pub(crate) fn offset_in(self, outer: Self) -> usize {
        self.0.as_ptr().addr() - outer.0.as_ptr().addr()
    }
}
