//! Decides which leaves are called for a request, and merges their responses into one: the core of scatter-gather.
//!
//! Connections, tasks, clocks and seeds belong to the caller, so a simulation can replay any order of responses,
//! failures and timeouts.
//!
//! The modules, in the order in which they are easiest to read:
//!
//! | module | job |
//! | --- | --- |
//! | [`policy`] | decides whether enough shards have responded |
//! | [`balance`], [`hedge`] | choose the replica of a shard, and limit the extra calls |
//! | [`gather`] | the state of one request, which connects these three |
//! | [`fields`], [`media`], [`query`] | read headers and the query of a URL |
//! | [`decimal`], [`json`] | numbers and documents that lose no digit |
//! | [`record`], [`partial`] | the result of one shard, and whether it is complete |
//! | [`merge`] | the mergers that are built in |

pub mod balance;
pub mod gather;
pub mod hedge;
pub mod latency;
pub mod omitted;
pub mod policy;
pub mod shard;

pub mod fields;
pub mod media;
pub mod query;

pub mod decimal;
pub mod json;
mod json_text;
pub mod merge;
pub mod partial;
pub mod record;
