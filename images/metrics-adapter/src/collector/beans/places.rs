//! Finds the description of each attribute in a reply.

#[cfg(test)]
mod tests;

use std::collections::HashMap;

/// Attributes that are looked at one by one before a map is made: some may be missing.
const AHEAD_MAX: usize = 8;

/// Finds the position of an attribute in a request. The JVM normally returns attributes in the
/// requested order, each once, but this lookup does not rely on that.
pub(super) struct AttributeIndex<'a> {
    wanted: &'a [String],
    /// Behind the last one found.
    from: usize,
    found: Vec<bool>,
    map: Option<HashMap<&'a str, usize>>,
}

// === impl AttributeIndex ===

impl<'a> AttributeIndex<'a> {
    pub(super) fn new(wanted: &'a [String]) -> Self {
        Self {
            wanted,
            from: 0,
            found: vec![false; wanted.len()],
            map: None,
        }
    }

    /// The place of a name that has not been found before.
    pub(super) fn find(&mut self, name: &str) -> Option<usize> {
        let wanted = self.wanted;
        let mut ahead = wanted[self.from..].iter().take(AHEAD_MAX);
        let place = match ahead.position(|wanted| wanted == name) {
            Some(ahead) => self.from + ahead,
            None => {
                let places = || wanted.iter().map(String::as_str).zip(0..).collect();
                *self.map.get_or_insert_with(places).get(name)?
            }
        };
        self.from = place + 1;
        (!std::mem::replace(&mut self.found[place], true)).then_some(place)
    }
}
