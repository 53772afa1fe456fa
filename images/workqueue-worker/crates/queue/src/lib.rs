//! The work queue as a state machine: requests go in, and changed records and replies come out.
//!
//! Files flow through the stages of a pipeline as items. Workers get items with leases, and each result counts once,
//! however often workers crash, hang or come back. The caller passes the time and the records, so a simulation can
//! replay every failure. Threads, disks and clocks belong to the caller.
//!
//! Reading order: [`pipeline`] (the stages), `item` (the records of items and submissions), [`ask`] (the requests and
//! their replies), `machine` ([`Queue`], which handles them), [`call`] (what a client asks of it), [`records`] (where the state is kept), [`notify`] (events
//! for users), [`id`] (how ids are composed), [`name`] and [`exact`] (file names and long numbers as text).

pub mod pipeline;

pub mod call;
mod cause;
pub mod id;
mod item;
mod list;
mod machine;
pub mod notify;
pub mod records;

pub mod exact;
pub mod name;

pub use id::{Digest, ItemId, Series, StageName, SubmissionName, Variant, WorkerName};
pub use item::{
    Content, Epoch, Failure, File, Item, Meta, Origin, Part, ShapeId, State, SubmissionStatus,
    Usage, Verdict,
};
pub use list::{Element, List};
pub use machine::{
    Adoption, Again, Beat, Cause, CauseList, Changed, Checked, Choice, Claim, Claimed, Collected,
    Counters, Events, FORGOTTEN_MAX, Held, IDS_MAX, IMPORT_UNFINISHED, Known, KnownItem, Leftover,
    Leftovers, NamedSubmission, Outcome, OutputPath, Overwrite, Page, Pause, PlannedOutput,
    Published, PublishedFile, PublishedQuery, Queue, Receipt, Reply, Report, Request, SUMMARY_KEY,
    Scale, ScaleQuery, StageStatus, StaleResult, Staleness, Status, Submission, SubmissionList,
    Submitted, Timing, TransactionResult, UNBLOCK, UnusedEdit, Version, WorkerProfile, ask,
    has_had_items, is_item, meta_variant,
};
