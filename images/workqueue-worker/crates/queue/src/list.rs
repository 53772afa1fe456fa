//! A list that needs little memory when it is long.
//!
//! The item of a `reduce` has a file and a part for every input. As JSON, they take half of the memory of their decoded
//! form. The lease and the worker share that text.

use std::borrow::Cow;
use std::fmt;
use std::marker::PhantomData;
use std::sync::Arc;

use serde::de::{DeserializeOwned, SeqAccess, Visitor};
use serde::ser::{Error as _, SerializeSeq};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_json::value::RawValue;

/// Number of elements after which [`List::push`] packs them. It is small in tests, so that they reach it.
const HEAD_MAX: usize = if cfg!(test) { 2 } else { 256 };
/// Size of a block of packed elements. One growing buffer would be copied whenever it is full.
const BLOCK_BYTES: usize = if cfg!(test) { 100 } else { 1024 * 1024 };

/// A value that can always be written as JSON, and read from that text.
pub trait Element: Clone + DeserializeOwned + Serialize {}

/// The files or the parts of an item. In JSON, it is an array.
#[derive(Clone, Default)]
pub struct List<T> {
    head: Vec<T>,
    /// The elements after `head`.
    tail: Option<Arc<Packed>>,
}

/// Elements as lines of JSON.
#[derive(Clone, Default)]
struct Packed {
    blocks: Vec<String>,
    count: usize,
}

struct ListVisitor<T>(PhantomData<T>);

// === impl List ===

impl<T: Element> List<T> {
    /// Number of elements.
    #[must_use]
    pub fn len(&self) -> usize {
        self.head.len() + self.tail.as_ref().map_or(0, |tail| tail.count)
    }

    /// Whether the list has no element.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.head.is_empty()
    }

    /// The first element.
    #[must_use]
    pub fn first(&self) -> Option<&T> {
        self.head.first()
    }

    /// The element of a list that has exactly one.
    #[must_use]
    pub fn only(&self) -> Option<&T> {
        self.first().filter(|_| self.len() == 1)
    }

    /// All elements in their order. Those of a long list are decoded one at a time.
    pub fn iter(&self) -> impl Iterator<Item = Cow<'_, T>> {
        let tail = self.lines().map(|line| Cow::Owned(decode(line)));
        self.head.iter().map(Cow::Borrowed).chain(tail)
    }

    /// Copies of all elements in their order.
    pub fn values(&self) -> impl Iterator<Item = T> {
        self.iter().map(Cow::into_owned)
    }

    /// Appends an element.
    pub fn push(&mut self, element: T) {
        if self.head.len() < HEAD_MAX {
            self.head.push(element);
        } else {
            Arc::make_mut(self.tail.get_or_insert_default()).push(&element);
        }
    }

    /// Size of the JSON of the packed elements.
    pub(crate) fn packed_bytes(&self) -> usize {
        self.blocks().iter().map(String::len).sum()
    }

    fn blocks(&self) -> &[String] {
        self.tail.as_ref().map_or(&[], |tail| &tail.blocks)
    }

    fn lines(&self) -> impl Iterator<Item = &str> {
        self.blocks().iter().flat_map(|block| block.lines())
    }
}

impl<T> From<Vec<T>> for List<T> {
    fn from(head: Vec<T>) -> Self {
        Self { head, tail: None }
    }
}

impl<T: Element> Extend<T> for List<T> {
    fn extend<I: IntoIterator<Item = T>>(&mut self, elements: I) {
        for element in elements {
            self.push(element);
        }
    }
}

impl<T: Element> FromIterator<T> for List<T> {
    fn from_iter<I: IntoIterator<Item = T>>(elements: I) -> Self {
        let mut list = Self::from(Vec::new());
        list.extend(elements);
        list
    }
}

impl<T: Element + PartialEq> PartialEq for List<T> {
    fn eq(&self, other: &Self) -> bool {
        self.iter().eq(other.iter())
    }
}

impl<T: Element + fmt::Debug> fmt::Debug for List<T> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_list().entries(self.iter()).finish()
    }
}

impl<T: Element> Serialize for List<T> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut array = serializer.serialize_seq(Some(self.len()))?;
        for element in &self.head {
            array.serialize_element(element)?;
        }
        for line in self.lines() {
            let element: &RawValue = serde_json::from_str(line).map_err(S::Error::custom)?;
            array.serialize_element(element)?;
        }
        array.end()
    }
}

impl<'de, T: Element> Deserialize<'de> for List<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_seq(ListVisitor(PhantomData))
    }
}

// === impl Packed ===

impl Packed {
    fn push(&mut self, element: &impl Element) {
        let mut line = serde_json::to_string(element).expect("an element has a JSON form");
        line.push('\n');
        self.count += 1;
        match self.blocks.last_mut() {
            Some(block) if block.len() + line.len() <= BLOCK_BYTES => block.push_str(&line),
            Some(_) => self.blocks.push(String::with_capacity(BLOCK_BYTES) + &line),
            // Most lists never fill their first block.
            None => self.blocks.push(line),
        }
    }
}

fn decode<T: Element>(line: &str) -> T {
    serde_json::from_str(line).expect("the line was written from an element")
}

// === impl ListVisitor ===

impl<'de, T: Element> Visitor<'de> for ListVisitor<T> {
    type Value = List<T>;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("a sequence")
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut array: A) -> Result<List<T>, A::Error> {
        let mut list = List::from(Vec::new());
        while let Some(element) = array.next_element()? {
            list.push(element);
        }
        Ok(list)
    }
}

#[cfg(test)]
mod tests {
    use super::{Element, HEAD_MAX, List};

    impl Element for String {}

    #[test]
    fn a_list_of_any_length_has_the_elements_and_the_json_of_a_vector() {
        for length in 0..20 {
            let texts: Vec<String> = (0..length).map(|at| "\"ä\r\n".repeat(at)).collect();
            let json = serde_json::to_string(&texts).unwrap();
            let list: List<String> = serde_json::from_str(&json).unwrap();

            assert_eq!(list.packed_bytes() > 0, length > HEAD_MAX);
            assert_eq!(list.len(), length);
            assert_eq!(list.only().is_some(), length == 1);
            assert_eq!(serde_json::to_string(&list).unwrap(), json);

            let mut longer = list.clone();
            longer.push(String::new());
            assert_ne!(longer, list);
            assert_eq!(Vec::from_iter(list.values()), texts);
        }
    }
}
