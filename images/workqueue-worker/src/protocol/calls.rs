//! The HTTP calls of the queue, in one table. The server, the client and the OpenAPI document are made from it.

mod arguments;
mod encoding;

use queue::pipeline::Pipeline;
use queue::{
    Adoption, Beat, CauseList, Changed, Checked, Choice, Claim, Collected, Failure, Held, Item,
    Known, Leftovers, Outcome, Page, Pause, Published, PublishedQuery, Receipt, Report, Request,
    Scale, ScaleQuery, Status, Submission, SubmissionList, SubmissionStatus,
};

use serde_json::{Error, Value};

use self::arguments::{Ids, Named, Nothing, Outputs, Paused, Workers};
use self::encoding::{Body, Encoding, OptionalBody, Query, Reports};
pub(crate) use self::encoding::{Received, pairs};
use crate::protocol::tokens::Scope;

#[cfg(test)]
mod tests;

/// An HTTP call, whose handler makes the request to the queue that the call stands for.
pub(crate) type Endpoint = management::calls::Call<Scope, fn(&Received) -> Result<Request, Error>>;

/// Header with the queue for which a request is meant. After a crash, another queue may get the address of an owner.
pub(crate) const QUEUE_HEADER: &str = "wq-queue";
/// Header with the names of the optional members that a client wants, separated by commas.
pub(crate) const INCLUDE_HEADER: &str = "wq-include";
/// A queue of commit 13b9f1e9 sends the CPU time and memory of failed attempts only to clients with this name in
/// [`INCLUDE_HEADER`].
pub(crate) const USAGE: &str = "usage";
/// A worker with this name in [`INCLUDE_HEADER`] gets items of stages that publish to a bucket.
pub(crate) const BUCKETS: &str = "buckets";
/// Start of the keys of submitted files. Workers write all other blobs.
pub(crate) const SUBMITTED: &str = "submitted/";

/// Makes [`ENDPOINTS`] for the server and [`sent`] for clients from the same rows.
///
/// - `name` is the part of the path that the braces stand for.
/// - `takes` has the [`Encoding`] of the arguments, and names them.
/// - `request` is the request to the queue, in terms of these names. If several calls stand for the same request, the
///   condition after `if` tells clients which one to use.
///
/// The texts in parentheses are both patterns and expressions. The server takes the arguments apart and builds the
/// request, and a client does the reverse.
macro_rules! calls {
    ($($method:ident $path:literal {
        about: $about:literal,
        scope: $scope:ident,
        $(name: $name:ident,)?
        $(takes: $encoding:ty = ($($arguments:tt)+),)?
        request: ($($request:tt)+) $(if $condition:expr)?,
        gives: $gives:ty,
    })+) => {
        /// All calls, for the server and its OpenAPI document.
        pub(crate) const ENDPOINTS: &[Endpoint] = &[$(
            Endpoint::$method($path, Scope::$scope, $about, |_received| {
                $(let $name = _received.name.as_str().into();)?
                $(let $($arguments)+ = <$encoding>::read(_received)?;)?
                Ok($($request)+)
            })
            $(.takes::<<$encoding as Encoding>::Schema>())?
            .gives::<$gives>(),
        )+];

        /// Returns the method, the parts of the path, and the query or body for a request to the queue. Returns
        /// `None` for requests that only the process of the queue can make.
        pub(crate) fn sent(request: Request) -> Option<(&'static str, Vec<String>, Value)> {
            match request {
                $($($request)+ $(if $condition)? => {
                    let path = path_parts($path, None $(.or(Some($name.to_string())))?);
                    let arguments = None $(.or(Some(<$encoding>::write($($arguments)+))))?;
                    Some((stringify!($method), path, arguments.unwrap_or(Value::Null)))
                })+
                _ => None,
            }
        }
    };
}

calls! {
    get "/v1/status" {
        about: "Number of items in each stage and state",
        scope: Submit,
        request: (Request::Status),
        gives: Status,
    }
    get "/scale" {
        about: "How many workers the queue needs, for autoscalers such as KEDA",
        scope: Submit,
        takes: Query<Workers> = (Workers { slots }),
        request: (Request::Scale(ScaleQuery { stage: None, slots })),
        gives: Scale,
    }
    get "/scale/{stage}" {
        about: "How many workers a stage needs",
        scope: Submit,
        name: stage,
        takes: Query<Workers> = (Workers { slots }),
        request: (Request::Scale(ScaleQuery { stage: Some(stage), slots })),
        gives: Scale,
    }
    get "/v1/pipeline" {
        about: "Stages of the pipeline",
        scope: Submit,
        request: (Request::Pipeline),
        gives: Pipeline,
    }
    post "/v1/items" {
        about: "Submit items",
        scope: Submit,
        takes: Body<Submission> = (submission),
        request: (Request::Submit(submission)),
        gives: Receipt,
    }
    get "/v1/items" {
        about: "List items",
        scope: Submit,
        takes: Query<Choice> = (choice),
        request: (Request::List(choice)),
        gives: Page,
    }
    get "/v1/items/{id}" {
        about: "Get an item",
        scope: Submit,
        name: id,
        request: (Request::Item(id)),
        gives: Item,
    }
    get "/v1/causes" {
        about: "Dead-lettered items, grouped by cause",
        scope: Submit,
        request: (Request::Causes),
        gives: CauseList,
    }
    get "/v1/runs" {
        about: "The 50 latest submissions, unfinished ones first",
        scope: Submit,
        request: (Request::Submissions(None)),
        gives: SubmissionList,
    }
    get "/v1/runs/{run}" {
        about: "Number of items of a submission in each state",
        scope: Submit,
        name: run,
        request: (Request::SubmissionStatus(run)),
        gives: SubmissionStatus,
    }
    post "/v1/known" {
        about: "Progress of submitted items, with all items that came from them",
        scope: Submit,
        takes: Body<Ids> = (Ids { ids }),
        request: (Request::Known(ids)),
        gives: Known,
    }
    post "/v1/published" {
        about: "Files that only earlier versions of submitted items have published",
        scope: Submit,
        takes: Body<PublishedQuery> = (query),
        request: (Request::Published(query)),
        gives: Published,
    }
    post "/v1/claim" {
        about: "Get items to process, each with a lease",
        scope: Work,
        takes: Body<Claim> = (claim),
        request: (Request::Claim(claim)),
        gives: Page,
    }
    post "/v1/beat" {
        about: "Renew the leases of items that are still running",
        scope: Work,
        takes: Body<Vec<Beat>> = (beats),
        request: (Request::Beat(beats)),
        gives: Held,
    }
    post "/v1/complete" {
        about: "Report items that succeeded",
        scope: Work,
        takes: Reports<Outputs> = (reports),
        request: (Request::Report(reports)) if matches!(outcome(&reports), Outcome::Done(_)),
        gives: Held,
    }
    post "/v1/fail" {
        about: "Report items that failed",
        scope: Work,
        takes: Reports<Failure> = (reports),
        request: (Request::Report(reports)) if matches!(outcome(&reports), Outcome::Failed(_)),
        gives: Held,
    }
    post "/v1/release" {
        about: "Return items that were not finished; this does not count as an attempt",
        scope: Work,
        takes: Reports<Nothing> = (reports),
        request: (Request::Report(reports)) if matches!(outcome(&reports), Outcome::Released),
        gives: Held,
    }
    post "/v1/requeue" {
        about: "Retry dead-lettered items",
        scope: Admin,
        takes: Body<Choice> = (choice),
        request: (Request::Requeue(choice)),
        gives: Changed,
    }
    post "/v1/cancel" {
        about: "Cancel items",
        scope: Admin,
        takes: Body<Choice> = (choice),
        request: (Request::Cancel(choice)),
        gives: Changed,
    }
    post "/v1/pause" {
        about: "Stop starting items, of one stage or of all",
        scope: Admin,
        takes: Body<Paused> = (Paused { stage, reason }),
        request: (Request::Pause(Pause { stage, reason: Some(reason) })),
        gives: Changed,
    }
    post "/v1/resume" {
        about: "Start items again after a pause",
        scope: Admin,
        takes: Body<Named> = (Named { stage }),
        request: (Request::Pause(Pause { stage, reason: None })),
        gives: Changed,
    }
    post "/v1/gc" {
        about: "Remove finished items older than `retention`, and unreferenced blobs",
        scope: Admin,
        request: (Request::Collect),
        gives: Collected,
    }
    get "/v1/gc" {
        about: "List the blobs that `POST /v1/gc` would remove",
        scope: Admin,
        request: (Request::Leftovers),
        gives: Leftovers,
    }
    post "/v1/gc/adopt" {
        about: "Confirm that the original of an imported queue is gone, and remove its unreferenced blobs",
        scope: Admin,
        takes: OptionalBody<Adoption> = (adoption),
        request: (Request::AdoptBlobs(adoption)),
        gives: Collected,
    }
    get "/v1/gc/adopt" {
        about: "List the blobs that `POST /v1/gc/adopt` would remove",
        scope: Admin,
        takes: Query<Adoption> = (adoption),
        request: (Request::LeftoversIfAdopted(adoption)),
        gives: Leftovers,
    }
    post "/v1/fsck" {
        about: "Check the queue for corruption and missing blobs",
        scope: Admin,
        request: (Request::Check),
        gives: Checked,
    }
}

/// The outcome of the first report. All reports of a request have the same kind of outcome.
fn outcome(reports: &[Report]) -> &Outcome {
    reports
        .first()
        .map_or(&Outcome::Released, |report| &report.outcome)
}

/// Splits a path into its parts. `name` replaces the part in braces, which is always the last one.
fn path_parts(path: &str, name: Option<String>) -> Vec<String> {
    path.split('/')
        .skip(1)
        .filter(|part| !part.starts_with('{'))
        .map(str::to_owned)
        .chain(name)
        .collect()
}
