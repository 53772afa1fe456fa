//! Makes one response of the responses of many shards. [`builtin`] lists the mergers, and the other modules are their
//! parts.

pub mod builtin;
mod concat;
pub mod differing;
mod documents;
pub mod error;
pub mod group;
mod instant;
mod members;
mod memory;
pub mod merged;
#[cfg(test)]
mod model;
pub mod nested;
pub mod page;
mod partition;
pub mod ranking;
pub mod reduce;
mod rows;
mod shape;
mod table;
pub mod topk;
pub mod total;
pub mod warning;
