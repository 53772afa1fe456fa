//! Remembers which attributes of a bean cannot be read, so that they are not requested again.

#[cfg(test)]
mod tests;

use std::collections::{HashMap, HashSet};

use crate::ObjectName;

/// Maximum number of remembered beans. Beyond it, all entries are cleared and learnt again.
const BEANS_MAX: usize = 10_000;

/// Maximum number of attributes refused of one bean.
const ATTRIBUTES_MAX: usize = 1_000;

/// Passes after which a bean is given another try.
const AGE_MAX: u64 = 200;

#[derive(Debug, Default)]
pub(super) struct Unreadable {
    beans: HashMap<ObjectName, UnreadableBean>,
    /// Passes so far.
    pass: u64,
}

#[derive(Debug)]
struct UnreadableBean {
    /// Attributes that end the connection when they are requested.
    refused: HashSet<String>,
    bulk: Bulk,
    /// Number of the pass in which this was learnt.
    since: u64,
}

/// Whether several attributes of a bean can be read in one call.
#[derive(Debug, PartialEq, Eq)]
enum Bulk {
    /// The bean can be read without the refused attributes.
    Works,
    /// Reading stopped, and the attribute that causes this is not known yet.
    Suspect,
    /// Like [`Suspect`](Self::Suspect), but one of the attributes that cause this was found.
    Found,
    /// The bean cannot be read, whichever attributes are requested.
    Fails,
}

// === impl Unreadable ===

impl Unreadable {
    /// Begins a pass over all beans, and forgets the oldest entry if it has reached [`AGE_MAX`]. Only one bean is
    /// forgotten per pass, because retrying it may cost connections.
    pub(super) fn begin_pass(&mut self) {
        self.pass += 1;
        let oldest = self.beans.iter().min_by_key(|(_, known)| known.since);
        if let Some((name, known)) = oldest
            && known.since + AGE_MAX <= self.pass
        {
            let name = name.clone();
            self.beans.remove(&name);
        }
    }

    /// Whether an attribute may be requested.
    pub(super) fn allows(&self, bean: &ObjectName, attribute: &str) -> bool {
        self.beans
            .get(bean)
            .is_none_or(|known| !known.refused.contains(attribute))
    }

    /// Whether something is known of a bean.
    pub(super) fn knows(&self, bean: &ObjectName) -> bool {
        !self.beans.is_empty() && self.beans.contains_key(bean)
    }

    /// Whether the attributes of a bean must be requested one by one.
    pub(super) fn is_read_by_attribute(&self, bean: &ObjectName) -> bool {
        self.beans
            .get(bean)
            .is_some_and(|known| known.bulk != Bulk::Works)
    }

    pub(super) fn refuse(&mut self, bean: &ObjectName, attribute: &str) {
        let known = self.known(bean);
        if known.refused.len() < ATTRIBUTES_MAX {
            known.refused.insert(attribute.to_owned());
        }
        if known.bulk == Bulk::Suspect {
            known.bulk = Bulk::Found;
        }
    }

    /// Records that requesting all attributes broke the connection. One of them may be the cause.
    pub(super) fn suspect(&mut self, bean: &ObjectName) {
        let known = self.known(bean);
        if known.bulk == Bulk::Works {
            known.bulk = Bulk::Suspect;
        }
    }

    /// Records that all attributes of a bean have been requested one by one.
    pub(super) fn settle(&mut self, bean: &ObjectName) {
        if let Some(known) = self.beans.get_mut(bean) {
            match known.bulk {
                Bulk::Suspect => known.bulk = Bulk::Fails,
                Bulk::Found => known.bulk = Bulk::Works,
                Bulk::Works | Bulk::Fails => {}
            }
        }
    }

    pub(super) fn mark_singly(&mut self, bean: &ObjectName) {
        self.known(bean).bulk = Bulk::Fails;
    }

    /// Forgets all beans, because the server is a different process.
    pub(super) fn clear(&mut self) {
        self.beans.clear();
    }

    fn known(&mut self, bean: &ObjectName) -> &mut UnreadableBean {
        if self.beans.len() >= BEANS_MAX && !self.beans.contains_key(bean) {
            self.beans.clear();
        }
        let since = self.pass;
        let new = || UnreadableBean {
            refused: HashSet::new(),
            bulk: Bulk::Works,
            since,
        };
        self.beans.entry(bean.clone()).or_insert_with(new)
    }
}
