//! The parser's explicit stack, which lets it read deeply nested objects without recursion.

/// A node that is not complete.
#[derive(Clone, Copy, Debug)]
pub(super) struct Frame {
    pub(super) node: u32,
    /// The class whose part is being read; of an array, its class.
    pub(super) class: u32,
    pub(super) stage: Stage,
    /// The last item of the node.
    pub(super) tail: u32,
}

#[derive(Clone, Copy, Debug)]
pub(super) enum Stage {
    /// The field that comes next.
    Fields(u32),
    /// Data that `writeObject` wrote, up to an end mark.
    Custom,
    /// Elements to come.
    Elements(u32),
}
