//! The objects of a Java stream. They refer to each other by index, so they may form cycles.

use super::frame::Frame;

/// No node, item or class.
pub(super) const NONE: u32 = u32::MAX;

/// A node of a graph, or null.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct NodeId(pub(super) u32);

/// One message. Cleared and used again, it keeps its memory.
#[derive(Debug, Default)]
pub struct Graph {
    pub(super) nodes: Vec<Node>,
    pub(super) classes: Vec<Class>,
    pub(super) fields: Vec<Field>,
    pub(super) slots: Vec<Slot>,
    pub(super) links: Vec<Link>,
    pub(super) text: String,
    pub(super) bytes: Vec<u8>,
    /// Used by the reader. The field is here so that its memory is reused too.
    pub(super) handles: Vec<Handle>,
    pub(super) frames: Vec<Frame>,
}

/// A borrowed view of a node.
#[derive(Clone, Copy, Debug)]
pub enum View<'g> {
    /// `null`.
    Null,
    /// A string.
    Text(&'g str),
    /// An object.
    Object(Object<'g>),
    /// An array.
    Array(Array<'g>),
    /// A constant of an enum.
    Enum {
        /// Name of the enum class, also for a constant with a body.
        class: &'g str,
        /// Name of the constant.
        name: &'g str,
    },
    /// A class.
    Class(&'g str),
}

/// An object of a graph.
#[derive(Clone, Copy, Debug)]
pub struct Object<'g> {
    graph: &'g Graph,
    data: ObjectNode,
}

/// An array of a graph. Elements of primitive types other than `byte` are not kept.
#[derive(Clone, Copy, Debug)]
pub struct Array<'g> {
    graph: &'g Graph,
    data: ArrayNode,
}

/// The value of a field.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Slot {
    /// `boolean`.
    Boolean(bool),
    /// `byte`.
    Byte(i8),
    /// `char`.
    Char(u16),
    /// `short`.
    Short(i16),
    /// `int`.
    Int(i32),
    /// `long`.
    Long(i64),
    /// `float`.
    Float(f32),
    /// `double`.
    Double(f64),
    /// An object or array.
    Node(NodeId),
}

/// An element of an array, or a piece of what a class wrote itself.
#[derive(Clone, Copy, Debug)]
pub enum Item<'g> {
    /// A block of bytes; block boundaries have no meaning.
    Bytes(&'g [u8]),
    /// An object.
    Node(NodeId),
}

/// The items of an object or array, in order.
#[derive(Clone, Debug)]
pub struct Items<'g> {
    graph: &'g Graph,
    next: u32,
}

/// A range of [`Graph::text`] or [`Graph::bytes`].
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Span {
    pub(super) from: u32,
    pub(super) to: u32,
}

#[derive(Clone, Copy, Debug)]
pub(super) enum Node {
    Text(Span),
    Object(ObjectNode),
    Array(ArrayNode),
    Enum { class: u32, name: Span },
    Class(u32),
}

#[derive(Clone, Copy, Debug)]
pub(super) struct ObjectNode {
    pub(super) class: u32,
    pub(super) slots: u32,
    pub(super) first: u32,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct ArrayNode {
    pub(super) class: u32,
    pub(super) first: u32,
    pub(super) bytes: Span,
}

/// A class descriptor.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Class {
    pub(super) name: Span,
    pub(super) flags: u8,
    pub(super) fields: u32,
    pub(super) field_count: u32,
    pub(super) parent: u32,
    /// Number of fields in all superclasses, which is the index of this class's first field.
    pub(super) inherited: u32,
    /// Number of superclasses.
    pub(super) level: u32,
    /// The object was read completely. A reference to an incomplete object could make it contain itself.
    pub(super) complete: bool,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Field {
    pub(super) code: u8,
    pub(super) name: Span,
}

#[derive(Clone, Copy, Debug)]
pub(super) enum Content {
    Bytes(Span),
    Node(NodeId),
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Link {
    pub(super) content: Content,
    pub(super) next: u32,
}

#[derive(Clone, Copy, Debug)]
pub(super) enum Handle {
    Node(u32),
    Class(u32),
}

// === impl NodeId ===

impl NodeId {
    /// `null`.
    pub const NULL: Self = Self(NONE);
}

// === impl Graph ===

impl Graph {
    /// Empties the graph, and keeps as much memory as a typical message needs.
    pub fn clear(&mut self) {
        /// A graph with more memory than this is freed.
        const KEPT: usize = 1 << 20;
        if self.capacity_bytes() > KEPT {
            *self = Self::default();
            return;
        }
        self.nodes.clear();
        self.classes.clear();
        self.fields.clear();
        self.slots.clear();
        self.links.clear();
        self.text.clear();
        self.bytes.clear();
        self.handles.clear();
        self.frames.clear();
    }

    /// Memory that the graph has allocated.
    pub(super) fn capacity_bytes(&self) -> usize {
        fn of<T>(vec: &Vec<T>) -> usize {
            vec.capacity() * size_of::<T>()
        }
        self.text.capacity()
            + self.bytes.capacity()
            + of(&self.nodes)
            + of(&self.classes)
            + of(&self.fields)
            + of(&self.slots)
            + of(&self.links)
            + of(&self.handles)
            + of(&self.frames)
    }

    /// Returns a view of a node.
    #[must_use]
    pub fn view(&self, id: NodeId) -> View<'_> {
        match self.nodes.get(id.0 as usize).copied() {
            None => View::Null,
            Some(Node::Text(span)) => View::Text(self.str(span)),
            Some(Node::Object(data)) => View::Object(Object { graph: self, data }),
            Some(Node::Array(data)) => View::Array(Array { graph: self, data }),
            Some(Node::Enum { class, name }) => View::Enum {
                class: self.class_name(class),
                name: self.str(name),
            },
            Some(Node::Class(class)) => View::Class(self.class_name(class)),
        }
    }

    /// A string; `None` if it is something else or null.
    #[must_use]
    pub fn text(&self, id: NodeId) -> Option<&str> {
        match self.view(id) {
            View::Text(text) => Some(text),
            _ => None,
        }
    }

    /// An object; `None` if it is something else or null.
    #[must_use]
    pub fn object(&self, id: NodeId) -> Option<Object<'_>> {
        match self.view(id) {
            View::Object(object) => Some(object),
            _ => None,
        }
    }

    /// All objects, in the order in which they began.
    pub fn objects(&self) -> impl Iterator<Item = Object<'_>> {
        (0..self.nodes.len()).filter_map(|index| self.object(NodeId(index as u32)))
    }

    /// Class and message of a `Throwable`, with those of up to three causes.
    #[must_use]
    pub fn throwable(&self, id: NodeId) -> (String, String) {
        let Some(mut object) = self.object(id) else {
            let message = "the exception itself could not be read";
            return ("java.lang.Throwable".to_owned(), message.to_owned());
        };
        let class = object.class_name().to_owned();
        let message_of = |object: Object<'_>| self.text(object.node("detailMessage"));
        let mut message = message_of(object).unwrap_or_default().to_owned();
        for _ in 0..3 {
            // `RemoteException` has its cause in `detail`, most exceptions of JMX in `exception`.
            let cause = ["detail", "exception", "cause"]
                .into_iter()
                .filter_map(|field| self.object(object.node(field)))
                .find(|cause| cause.data.slots != object.data.slots);
            let Some(cause) = cause else { break };
            let detail = message_of(cause).unwrap_or_default();
            message.push_str(&format!(" (cause: {}: {detail})", cause.class_name()));
            object = cause;
        }
        // A message may have megabytes, and its beginning is enough to identify the error.
        if let Some((at, _)) = message.char_indices().nth(1000) {
            message.truncate(at);
        }
        (class, message)
    }

    pub(super) fn str(&self, span: Span) -> &str {
        &self.text[span.from as usize..span.to as usize]
    }

    pub(super) fn class_name(&self, class: u32) -> &str {
        self.str(self.classes[class as usize].name)
    }
}

// === impl Object ===

impl<'g> Object<'g> {
    /// Name of the class, such as `java.lang.Integer`.
    #[must_use]
    pub fn class_name(&self) -> &'g str {
        self.graph.class_name(self.data.class)
    }

    /// Whether the object's class or one of its superclasses has this name.
    #[must_use]
    pub fn extends(&self, name: &str) -> bool {
        self.chain().any(|class| self.graph.str(class.name) == name)
    }

    /// Returns a field by its name. A field of a subclass hides that of a superclass.
    #[must_use]
    pub fn field(&self, name: &str) -> Option<Slot> {
        self.chain().find_map(|class| {
            let fields = &self.graph.fields[class.fields as usize..][..class.field_count as usize];
            let at = fields
                .iter()
                .position(|field| self.graph.str(field.name) == name)?;
            Some(self.graph.slots[(self.data.slots + class.inherited) as usize + at])
        })
    }

    /// A field that is an object; null if it is missing or something else.
    #[must_use]
    pub fn node(&self, name: &str) -> NodeId {
        match self.field(name) {
            Some(Slot::Node(id)) => id,
            _ => NodeId::NULL,
        }
    }

    /// Data that `writeObject` methods wrote, beginning with the highest superclass.
    #[must_use]
    pub fn items(&self) -> Items<'g> {
        Items {
            graph: self.graph,
            next: self.data.first,
        }
    }

    /// All fields, including those of superclasses.
    #[must_use]
    pub fn width(&self) -> usize {
        let class = self.graph.classes.get(self.data.class as usize);
        class.map_or(0, |class| (class.inherited + class.field_count) as usize)
    }

    /// The class of the object and its superclasses.
    fn chain(&self) -> impl Iterator<Item = Class> + use<'g> {
        let graph = self.graph;
        let class = |index: u32| graph.classes.get(index as usize).copied();
        std::iter::successors(class(self.data.class), move |below| class(below.parent))
    }
}

// === impl Array ===

impl<'g> Array<'g> {
    /// Name of the class, such as `[Ljava.lang.String;`.
    #[must_use]
    pub fn class_name(&self) -> &'g str {
        self.graph.class_name(self.data.class)
    }

    /// Elements that are objects.
    #[must_use]
    pub fn items(&self) -> Items<'g> {
        Items {
            graph: self.graph,
            next: self.data.first,
        }
    }

    /// Elements of a `byte[]`, or those of a `long[]` with the highest byte first.
    #[must_use]
    pub fn bytes(&self) -> &'g [u8] {
        &self.graph.bytes[self.data.bytes.from as usize..self.data.bytes.to as usize]
    }
}

// === impl Items ===

impl<'g> Iterator for Items<'g> {
    type Item = Item<'g>;

    fn next(&mut self) -> Option<Item<'g>> {
        let link = self.graph.links.get(self.next as usize)?;
        self.next = link.next;
        Some(match link.content {
            Content::Node(id) => Item::Node(id),
            Content::Bytes(span) => {
                Item::Bytes(&self.graph.bytes[span.from as usize..span.to as usize])
            }
        })
    }
}

impl<'g> Items<'g> {
    /// Only the objects.
    pub fn nodes(self) -> impl Iterator<Item = NodeId> + use<'g> {
        self.filter_map(|item| match item {
            Item::Node(id) => Some(id),
            Item::Bytes(_) => None,
        })
    }
}
