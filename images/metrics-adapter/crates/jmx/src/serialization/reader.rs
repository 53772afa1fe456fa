//! Parses a Java stream into a graph of objects. Nested objects wait in [`Frame`]s on the heap. Only the content of
//! class descriptors is read by recursion, whose depth is limited.

mod class;
mod pieces;

use std::io::Read;

use self::class::{BLOCK_DATA, EXTERNALIZABLE, SERIALIZABLE, WRITE_METHOD};
use super::frame::{Frame, Stage};
use super::graph::{
    ArrayNode, Class, Content, Graph, Handle, Link, NONE, Node, NodeId, ObjectNode, Slot, Span,
};
use super::{HEADER, Input, JavaError, Limits, Problem, tag};

/// Number of the first handle.
const FIRST_HANDLE: i32 = 0x7e_0000;

/// Deepest nesting of class descriptors: superclasses, and objects in annotations.
const NESTED_MAX: u32 = 48;

/// Reads one message.
#[derive(Debug)]
pub struct Reader<'a, R> {
    pub(super) input: &'a mut Input<R>,
    pub(super) graph: &'a mut Graph,
    limits: &'a Limits,
    /// Number of class descriptors that are being read.
    pub(super) nested: u32,
}

// === impl Reader ===

impl<'a, R: Read> Reader<'a, R> {
    /// A reader of the message that begins now; the graph is cleared.
    pub fn new(input: &'a mut Input<R>, graph: &'a mut Graph, limits: &'a Limits) -> Self {
        graph.clear();
        input.bound(limits.bytes);
        Self {
            input,
            graph,
            limits,
            nested: 0,
        }
    }

    /// The input, for bytes that are not serialized.
    pub fn input(&mut self) -> &mut Input<R> {
        self.input
    }

    /// The graph of all objects that were read.
    #[must_use]
    pub fn graph(&self) -> &Graph {
        self.graph
    }

    /// Reads the header of a stream.
    ///
    /// # Errors
    /// [`JavaError`].
    pub fn header(&mut self) -> Result<(), JavaError> {
        match self.input.array::<4>()? {
            HEADER => Ok(()),
            [found, ..] => {
                let expected = "a Java serialization stream of version 5";
                self.input.unexpected(found, expected)
            }
        }
    }

    /// A block that begins with so many bytes; what is left of it is skipped.
    ///
    /// # Errors
    /// [`JavaError`], also when the block is shorter.
    pub fn block<const N: usize>(&mut self) -> Result<[u8; N], JavaError> {
        let found = self.input.u8()?;
        if found != tag::BLOCKDATA {
            return self.input.unexpected(found, "a block of data");
        }
        let Some(rest) = usize::from(self.input.u8()?).checked_sub(N) else {
            return self.fail(Problem::Structure("a block of data is too short"));
        };
        let bytes = self.input.array()?;
        self.input.skip(rest as u64)?;
        Ok(bytes)
    }

    /// Reads one object and all objects that it refers to.
    ///
    /// # Errors
    /// [`JavaError`].
    pub fn object(&mut self) -> Result<NodeId, JavaError> {
        let base = self.graph.frames.len();
        while base == 0 && self.nested == 0 && self.input.peek()? == tag::RESET {
            self.input.u8()?;
            self.graph.handles.clear();
        }
        let id = self.begin()?;
        while self.graph.frames.len() > base {
            self.step()?;
        }
        Ok(id)
    }

    /// Begins to read the next item. Strings and the like are complete at once, others push a frame.
    fn begin(&mut self) -> Result<NodeId, JavaError> {
        match self.input.u8()? {
            tag::NULL => Ok(NodeId::NULL),
            tag::REFERENCE => {
                let handle = self.input.i32()?;
                match self.handle(handle) {
                    Some(Handle::Node(node)) => Ok(NodeId(node)),
                    Some(Handle::Class(class)) => self.new_node(Node::Class(class)),
                    None => self.fail(Problem::Reference(handle as u32, "anything")),
                }
            }
            tag::OBJECT => self.begin_object(),
            tag::STRING => {
                let span = self.short_text()?;
                self.new_node_with_handle(Node::Text(span))
            }
            tag::LONGSTRING => {
                let span = self.long_text()?;
                self.new_node_with_handle(Node::Text(span))
            }
            tag::ARRAY => self.begin_array(),
            tag::ENUM => {
                let class = self.non_null_class()?;
                let name = Span::default();
                let id = self.new_node_with_handle(Node::Enum { class, name })?;
                let name = self.string()?;
                self.graph.nodes[id.0 as usize] = Node::Enum { class, name };
                Ok(id)
            }
            tag::CLASS => {
                let class = self.non_null_class()?;
                self.new_node_with_handle(Node::Class(class))
            }
            tag::CLASSDESC => {
                let class = self.plain_class()?;
                self.new_node(Node::Class(class))
            }
            tag::PROXYCLASSDESC => {
                let class = self.proxy_class()?;
                self.new_node(Node::Class(class))
            }
            tag::EXCEPTION => self.aborted(),
            found => self.input.unexpected(found, "an object"),
        }
    }

    fn begin_object(&mut self) -> Result<NodeId, JavaError> {
        let class = self.non_null_class()?;
        let descriptor = self.graph.classes[class as usize];
        let width = (descriptor.inherited + descriptor.field_count) as usize;
        let slots = self.graph.slots.len();
        self.take_elements(width)?;
        let null = Slot::Node(NodeId::NULL);
        self.graph.slots.resize(slots + width, null);
        let id = self.new_node_with_handle(Node::Object(ObjectNode {
            class,
            slots: slots as u32,
            first: NONE,
        }))?;
        // An externalizable class also writes the data of its superclasses.
        let top = if descriptor.flags & EXTERNALIZABLE != 0 {
            class
        } else {
            self.part(class, 0)
        };
        self.push(id, top, Stage::Fields(0))?;
        Ok(id)
    }

    fn begin_array(&mut self) -> Result<NodeId, JavaError> {
        let class = self.non_null_class()?;
        let array = ArrayNode {
            class,
            first: NONE,
            bytes: Span::default(),
        };
        let id = self.new_node_with_handle(Node::Array(array))?;
        let count = self.input.i32()?;
        if !usize::try_from(count).is_ok_and(|count| count <= self.limits.elements) {
            return self.fail(Problem::Limit("elements of an array"));
        }

        let count = count as u32;
        let size = match self.graph.class_name(class).as_bytes() {
            [b'[', code @ (b'B' | b'J')] => {
                let size = if *code == b'J' { 8 } else { 1 };
                let bytes = self.bytes(count.saturating_mul(size))?;
                self.graph.nodes[id.0 as usize] = Node::Array(ArrayNode { bytes, ..array });
                return Ok(id);
            }
            [b'[', b'Z'] => 1,
            [b'[', b'C' | b'S'] => 2,
            [b'[', b'I' | b'F'] => 4,
            [b'[', b'D'] => 8,
            [b'[', b'L' | b'[', ..] => {
                self.push(id, class, Stage::Elements(count))?;
                return Ok(id);
            }
            _ => {
                return self.fail(Problem::Structure(
                    "the class of an array is not an array class",
                ));
            }
        };
        self.input.skip(u64::from(count) * size)?;
        Ok(id)
    }

    /// Continues the innermost node until it ends or a nested node begins.
    fn step(&mut self) -> Result<(), JavaError> {
        let top = self.graph.frames.len() - 1;
        let frame = self.graph.frames[top];
        match frame.stage {
            Stage::Fields(next) => {
                let class = self.graph.classes[frame.class as usize];
                if class.flags & SERIALIZABLE != 0 && next < class.field_count {
                    return self.fields(top, frame, &class, next);
                }
                // No class is both serializable and externalizable.
                let is_external = class.flags & EXTERNALIZABLE != 0;
                if is_external && class.flags & BLOCK_DATA == 0 {
                    let what = "a class writes its data in a format whose end cannot be found";
                    return self.fail(Problem::Structure(what));
                }

                let writes_data =
                    class.flags & SERIALIZABLE != 0 && class.flags & WRITE_METHOD != 0;
                if is_external || writes_data {
                    self.graph.frames[top].stage = Stage::Custom;
                } else {
                    self.next_part(top, frame, class.level);
                }
                Ok(())
            }
            Stage::Custom => {
                if self.input.peek()? == tag::ENDBLOCKDATA {
                    self.input.u8()?;
                    let level = self.graph.classes[frame.class as usize].level;
                    self.next_part(top, frame, level);
                    return Ok(());
                }
                let content = self.content()?;
                self.link(top, content)
            }
            Stage::Elements(0) => {
                self.graph.frames.pop();
                Ok(())
            }
            Stage::Elements(count) => {
                self.graph.frames[top].stage = Stage::Elements(count - 1);
                let id = self.begin()?;
                self.link(top, Content::Node(id))
            }
        }
    }

    /// Reads fields of one class until one of them is an object that is not complete at once.
    fn fields(
        &mut self,
        top: usize,
        frame: Frame,
        class: &Class,
        from: u32,
    ) -> Result<(), JavaError> {
        let Node::Object(ObjectNode { slots, .. }) = self.graph.nodes[frame.node as usize] else {
            return self.fail(Problem::Structure("fields do not belong to an object"));
        };
        for next in from..class.field_count {
            let slot = match self.graph.fields[(class.fields + next) as usize].code {
                b'B' => Slot::Byte(self.input.u8()? as i8),
                b'C' => Slot::Char(self.input.u16()?),
                b'D' => Slot::Double(f64::from_bits(self.input.i64()? as u64)),
                b'F' => Slot::Float(f32::from_bits(self.input.i32()? as u32)),
                b'I' => Slot::Int(self.input.i32()?),
                b'J' => Slot::Long(self.input.i64()?),
                b'S' => Slot::Short(self.input.u16()? as i16),
                b'Z' => Slot::Boolean(self.input.u8()? != 0),
                _ => {
                    self.graph.frames[top].stage = Stage::Fields(next + 1);
                    Slot::Node(self.begin()?)
                }
            };
            self.graph.slots[(slots + class.inherited + next) as usize] = slot;
            if self.graph.frames.len() > top + 1 {
                return Ok(());
            }
        }
        self.graph.frames[top].stage = Stage::Fields(class.field_count);
        Ok(())
    }

    /// Advances to the next subclass, or completes the object.
    fn next_part(&mut self, top: usize, mut frame: Frame, level: u32) {
        let Node::Object(ObjectNode { class, .. }) = self.graph.nodes[frame.node as usize] else {
            return;
        };
        if self.graph.classes[class as usize].level == level {
            self.graph.frames.truncate(top);
            return;
        }
        frame.class = self.part(class, level + 1);
        frame.stage = Stage::Fields(0);
        self.graph.frames[top] = frame;
    }

    /// Returns the class or superclass at the given level of the hierarchy.
    fn part(&self, class: u32, level: u32) -> u32 {
        let mut found = class;
        while self.graph.classes[found as usize].level > level {
            found = self.graph.classes[found as usize].parent;
        }
        found
    }

    /// A block or the beginning of an object.
    fn content(&mut self) -> Result<Content, JavaError> {
        let count = match self.input.peek()? {
            tag::BLOCKDATA => u32::from(self.input.u16()? & 0xff),
            tag::BLOCKDATALONG => {
                self.input.u8()?;
                let Ok(count) = u32::try_from(self.input.i32()?) else {
                    return self.fail(Problem::Structure("a block of data has a negative length"));
                };
                count
            }
            _ => return self.begin().map(Content::Node),
        };
        self.bytes(count).map(Content::Bytes)
    }

    /// Skips the annotation of a class, up to its end mark.
    pub(super) fn annotation(&mut self) -> Result<(), JavaError> {
        loop {
            match self.input.peek()? {
                tag::ENDBLOCKDATA => return self.input.u8().map(|_| ()),
                tag::BLOCKDATA | tag::BLOCKDATALONG => {
                    self.take_elements(1)?;
                    self.content()?;
                }
                _ => {
                    self.take_elements(1)?;
                    self.nest()?;
                    self.object()?;
                    self.nested -= 1;
                }
            }
        }
    }

    /// Reads the exception that the sender wrote instead of the rest of the message.
    fn aborted(&mut self) -> Result<NodeId, JavaError> {
        self.nest()?;
        self.graph.handles.clear();
        let id = self.object()?;
        let (class, message) = self.graph.throwable(id);
        self.fail(Problem::Aborted { class, message })
    }

    /// Appends an item to the node of a frame.
    fn link(&mut self, top: usize, content: Content) -> Result<(), JavaError> {
        self.take_elements(1)?;
        let index = self.graph.links.len() as u32;
        self.graph.links.push(Link {
            content,
            next: NONE,
        });
        let Frame { node, tail, .. } = self.graph.frames[top];
        self.graph.frames[top].tail = index;
        if let Some(last) = self.graph.links.get_mut(tail as usize) {
            last.next = index;
        } else if let Node::Object(ObjectNode { first, .. })
        | Node::Array(ArrayNode { first, .. }) = &mut self.graph.nodes[node as usize]
        {
            *first = index;
        }
        Ok(())
    }

    fn push(&mut self, node: NodeId, class: u32, stage: Stage) -> Result<(), JavaError> {
        if self.graph.frames.len() >= self.limits.depth {
            return self.fail(Problem::Limit("levels of nested objects"));
        }
        self.graph.frames.push(Frame {
            node: node.0,
            class,
            stage,
            tail: NONE,
        });
        Ok(())
    }

    fn new_node(&mut self, node: Node) -> Result<NodeId, JavaError> {
        self.take_object()?;
        let id = NodeId(self.graph.nodes.len() as u32);
        self.graph.nodes.push(node);
        Ok(id)
    }

    /// Adds a node and assigns the next handle to it, so that the stream can refer to it later.
    fn new_node_with_handle(&mut self, node: Node) -> Result<NodeId, JavaError> {
        let id = self.new_node(node)?;
        self.graph.handles.push(Handle::Node(id.0));
        Ok(id)
    }
}
