//! Collecting: holds the files for a `join` or `reduce` until no more can come.
//!
//! A *group* collects for one stage, and for one submitted item (`join`) or one submission (`reduce`). A *part* is the
//! files that one item has contributed. With `fan`, a *round* is an intermediate step that combines some parts.
//!
//! # Invariants
//!
//! - A group's `pending` counts all sources of further parts: unfinished items, dead-lettered items under
//!   `on_dead: wait`, and an open submission. [`recount`] restores the count after an edit of the pipeline.
//! - An item leaves its groups only after its followers have entered them. So the count reaches zero only when all
//!   parts are there, and then the group *fires*: it passes its parts on as one item.
//! - A group does not fire while it counts an `aborted` item, whose parts it lacks. A requeue of that item ends this.
//! - A group that has fired ignores further parts, until a rerun reopens it.
//! - Parts are sorted by their names and places ([`order`]). Only the choice of parts for a round depends on timing.
//! - No command runs on parts that the routes of different pipelines have delivered ([`mixed_routes`]).

pub(super) mod gather;
pub(super) mod group;
pub(super) mod mixed_routes;
pub(super) mod order;
pub(super) mod parts;
pub(super) mod recount;
mod sharing;
