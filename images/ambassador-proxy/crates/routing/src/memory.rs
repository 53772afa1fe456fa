//! Buffers, and the budget that limits their memory.

pub(crate) mod budget;
pub(crate) mod buffer;
