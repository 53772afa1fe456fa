//! Keeps the items of stages that publish to a bucket from workers that can only publish to directories.

use axum::http::HeaderMap;
use management::Problem;
use queue::{Claim, ask};

use super::members::is_requested;
use super::{Api, failed};
use crate::protocol::calls::BUCKETS;

/// Limits a claim to the stages whose results its worker can publish.
pub(super) async fn limit(
    api: &Api,
    claim: &mut Claim,
    headers: &HeaderMap,
) -> Result<(), Problem> {
    if is_requested(BUCKETS, headers) {
        return Ok(());
    }
    let mut stages = api
        .broker
        .ask(ask::Pipeline)
        .await
        .map_err(|error| failed(&error))?
        .stages;
    stages.retain(|stage| {
        stage.run.is_some() && (claim.stages.is_empty() || claim.stages.contains(&stage.name))
    });

    let wanted = stages.len();
    stages.retain(|stage| stage.run.as_ref().is_some_and(|run| run.bucket.is_none()));
    if stages.len() == wanted {
        return Ok(());
    }
    if stages.is_empty() {
        return Err(Problem::unprocessable(
            "the stages publish to a bucket, and this worker does not say that it can (`WQ-Include: buckets`); upgrade the worker",
        ));
    }
    claim.stages = stages.into_iter().map(|stage| stage.name).collect();
    Ok(())
}
