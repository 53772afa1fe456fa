//! All requests to the queue, each with the type of its reply.
//!
//! A caller makes a request such as [`Submit`], and gets its [`Ask::Reply`]. In between, threads and servers pass
//! requests of all kinds on together, as [`Request`] and [`Reply`].

use std::collections::BTreeSet;
use std::time::Duration;

use super::{Changed, Claimed, Collected, Reply};
use crate::id::{ItemId, SubmissionName};
use crate::notify::EventNumber;

/// A request whose reply has a known type.
pub trait Ask: Into<Request> {
    /// The reply if the queue does not refuse the request.
    type Reply: FromReply;
}

/// The content of a reply.
pub trait FromReply: Sized {
    /// Returns `None` for a refusal, and for a reply of another kind, which a foreign server may send.
    fn from_reply(reply: Reply) -> Option<Self>;
}

/// Makes a type and a variant of [`Request`] from each row `Name(content: Type) -> Reply`.
macro_rules! requests {
    ($($(#[$doc:meta])* $name:ident $(($content:ident: $type:ty))? -> $reply:ty;)+) => {
        /// Any request to the queue, as threads and servers pass it on.
        #[derive(Clone, Debug)]
        pub enum Request {
            $($(#[$doc])* $name $(($type))?,)+
        }

        $(
            $(#[$doc])*
            #[derive(Clone, Debug)]
            pub struct $name $((pub $type))?;

            impl From<$name> for Request {
                fn from($name $(($content))?: $name) -> Self {
                    Self::$name $(($content))?
                }
            }

            impl Ask for $name {
                type Reply = $reply;
            }
        )+
    };
}

requests! {
    /// Submits items.
    Submit(submission: super::Submission) -> super::Receipt;
    /// Gives items to a worker, each with a lease.
    Claim(claim: super::Claim) -> Claimed;
    /// Renews the leases of items that a worker still has.
    Beat(beats: Vec<super::Beat>) -> super::Held;
    /// Reports how attempts have ended.
    Report(reports: Vec<super::Report>) -> super::Held;
    /// Tries items again.
    Requeue(choice: super::Choice) -> Changed;
    /// Cancels items.
    Cancel(choice: super::Choice) -> Changed;
    /// Pauses stages, or resumes them.
    Pause(pause: super::Pause) -> Changed;
    /// Lists items.
    List(choice: super::Choice) -> super::Page;
    /// Returns the item with this id.
    Item(id: ItemId) -> Box<super::Item>;
    /// Counts the items of each stage and state.
    Status -> super::Status;
    /// Counts the workers that are needed.
    Scale(query: super::ScaleQuery) -> super::Scale;
    /// Returns the pipeline.
    Pipeline -> super::Pipeline;
    /// Replaces the pipeline.
    Adopt(pipeline: super::Pipeline) -> Changed;
    /// Returns the progress of the submission with this name.
    SubmissionStatus(name: SubmissionName) -> super::SubmissionStatus;
    /// Returns submissions, from the one after this name on.
    Submissions(after: Option<SubmissionName>) -> super::SubmissionList;
    /// Returns the progress of the submitted items with these ids.
    Known(ids: Vec<ItemId>) -> super::Known;
    /// Lists the files that inputs have published.
    Published(query: super::PublishedQuery) -> super::Published;
    /// Returns the causes of dead-lettered items.
    Causes -> super::CauseList;
    /// Compares all records with each other, and returns the contradictions.
    Check -> super::Checked;
    /// Removes up to [`FORGOTTEN_MAX`](super::FORGOTTEN_MAX) items that ended longer ago than this.
    Forget(retention: Duration) -> Changed;
    /// Removes only those items that later calls have replaced, and that ended longer ago than this.
    ForgetReplaced(retention: Duration) -> Changed;
    /// Removes the submitted items with these ids, and their results.
    ForgetInputs(ids: Vec<ItemId>) -> Changed;
    /// Makes room by forgetting so many of the inputs that are remembered beyond their items, from the oldest on.
    Evict(count: usize) -> Changed;
    /// Tells the queue the content of the stages' `deps`. Results for other content are outdated.
    SetDeps(digests: crate::pipeline::DepDigests) -> Changed;
    /// Returns the keys of all blobs that an item needs.
    Blobs -> BTreeSet<String>;
    /// Removes expired items, and the blobs that no item needs. The server does this with [`Forget`] and [`Blobs`].
    Collect -> Collected;
    /// Does the same as [`Collect`], and from then on includes the blobs that an imported queue has inherited.
    AdoptBlobs(adoption: super::Adoption) -> Collected;
    /// Does the same as [`Leftovers`], as if [`AdoptBlobs`] had been sent.
    LeftoversIfAdopted(adoption: super::Adoption) -> super::Leftovers;
    /// Lists the blobs in the store that no item needs. The server does this with [`Blobs`].
    Leftovers -> super::Leftovers;
    /// Returns events that were not delivered yet.
    Events -> super::Events;
    /// Removes events that were delivered. Their numbers came with [`Events`].
    Delivered(numbers: Vec<EventNumber>) -> Changed;
}

/// Implements [`FromReply`] for types that have exactly one variant of [`Reply`].
macro_rules! replies {
    ($($variant:ident($type:ty),)+) => {
        $(impl FromReply for $type {
            fn from_reply(reply: Reply) -> Option<Self> {
                match reply {
                    Reply::$variant(content) => Some(content),
                    _ => None,
                }
            }
        })+
    };
}

replies! {
    Blobs(BTreeSet<String>),
    Causes(super::CauseList),
    Changed(Changed),
    Checked(super::Checked),
    Collected(Collected),
    Events(super::Events),
    Held(super::Held),
    Item(Box<super::Item>),
    Items(super::Page),
    Known(super::Known),
    Leftovers(super::Leftovers),
    Pipeline(super::Pipeline),
    Published(super::Published),
    SubmissionStatus(super::SubmissionStatus),
    Submissions(super::SubmissionList),
    Scale(super::Scale),
    Status(super::Status),
    Submitted(super::Receipt),
}

impl FromReply for Claimed {
    fn from_reply(reply: Reply) -> Option<Self> {
        match reply {
            Reply::Items(page) => Some(Self::Items(page.items)),
            Reply::Pipeline(pipeline) => Some(Self::Pipeline(pipeline)),
            _ => None,
        }
    }
}
