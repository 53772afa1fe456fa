//! Reads strings, byte sequences and handles, and counts objects and elements against the limits.

use std::io::Read;

use simd_cesu8::mutf8;

use super::super::graph::{Handle, Node, Span};
use super::super::{JavaError, Problem, tag};
use super::{FIRST_HANDLE, NESTED_MAX, Reader};

impl<R: Read> Reader<'_, R> {
    /// A string or a reference to one, where nothing else may stand.
    pub(super) fn string(&mut self) -> Result<Span, JavaError> {
        let span = match self.input.u8()? {
            tag::STRING => self.short_text()?,
            tag::LONGSTRING => self.long_text()?,
            tag::REFERENCE => {
                let handle = self.input.i32()?;
                if let Some(Handle::Node(node)) = self.handle(handle)
                    && let Node::Text(span) = self.graph.nodes[node as usize]
                {
                    return Ok(span);
                }
                return self.fail(Problem::Reference(handle as u32, "a string"));
            }
            found => return self.input.unexpected(found, "a string"),
        };
        self.new_node_with_handle(Node::Text(span))?;
        Ok(span)
    }

    pub(super) fn short_text(&mut self) -> Result<Span, JavaError> {
        let count = self.input.u16()?;
        Ok(append_text(self.input.short(count)?, &mut self.graph.text))
    }

    pub(super) fn long_text(&mut self) -> Result<Span, JavaError> {
        let count = self.input.i64()?;
        let limit = self.limits.string_bytes as u64;
        let Some(count) = u64::try_from(count).ok().filter(|count| *count <= limit) else {
            return self.fail(Problem::Limit("bytes in a string"));
        };
        let mut bytes = Vec::new();
        self.input.append(count, &mut bytes)?;
        Ok(append_text(&bytes, &mut self.graph.text))
    }

    pub(super) fn bytes(&mut self, count: u32) -> Result<Span, JavaError> {
        let from = self.graph.bytes.len() as u32;
        self.input.append(u64::from(count), &mut self.graph.bytes)?;
        let to = self.graph.bytes.len() as u32;
        Ok(Span { from, to })
    }

    /// Counts towards the limit of objects: what is in the arena, as a reset empties the handles.
    pub(super) fn take_object(&mut self) -> Result<(), JavaError> {
        if self.graph.nodes.len() + self.graph.classes.len() >= self.limits.handles {
            return self.fail(Problem::Limit("objects"));
        }
        Ok(())
    }

    pub(super) fn handle(&self, number: i32) -> Option<Handle> {
        let index = usize::try_from(number.checked_sub(FIRST_HANDLE)?).ok()?;
        self.graph.handles.get(index).copied()
    }

    /// Counts towards the limit of elements; slots, links and fields of classes are what is
    /// counted.
    pub(super) fn take_elements(&mut self, count: usize) -> Result<(), JavaError> {
        let used = self.graph.slots.len() + self.graph.links.len() + self.graph.fields.len();
        if used + count > self.limits.elements {
            return self.fail(Problem::Limit("elements"));
        }
        Ok(())
    }

    pub(super) fn nest(&mut self) -> Result<(), JavaError> {
        self.nested += 1;
        if self.nested > NESTED_MAX {
            return self.fail(Problem::Limit("levels of nested classes"));
        }
        Ok(())
    }

    pub(super) fn fail<T>(&self, problem: Problem) -> Result<T, JavaError> {
        Err(self.input.error(problem))
    }
}

/// Appends a string in Java's modified UTF-8. Each byte of half a surrogate pair, which Java allows, becomes U+FFFD.
fn append_text(bytes: &[u8], text: &mut String) -> Span {
    let from = text.len() as u32;
    text.push_str(&mutf8::decode_lossy(bytes));
    let to = text.len() as u32;
    Span { from, to }
}
