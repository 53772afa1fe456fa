//! Serves the results that stages have published to directories, if this machine has these directories.

use std::io::ErrorKind;
use std::path::PathBuf;
use std::sync::Arc;

use axum::body::Body;
use axum::extract::{Query, State};
use axum::http::StatusCode;
use axum::response::Response;
use management::Problem;
use queue::name::decoded_path;
use queue::{Content, File, ItemId, StageName, ask};
use serde::Deserialize;

use super::{Api, failed, file_response};
use crate::protocol::reply::unless_refused;
use crate::storage::blobs::chunks;

/// Chooses a result.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct ResultQuery {
    /// Id of the item.
    item: ItemId,
    /// Name of the output file.
    name: String,
}

/// Sends the content of a published file.
pub(super) async fn fetch(
    State(api): State<Arc<Api>>,
    Query(query): Query<ResultQuery>,
) -> Result<Response, Problem> {
    let absent = |detail: String| Problem::new(StatusCode::NOT_FOUND, detail);

    let reply = api.broker.ask(ask::Item(query.item.clone())).await;
    let Some(item) = unless_refused(reply).map_err(|error| failed(&error))? else {
        return Err(absent(format!("there is no item {}", query.item)));
    };
    let Some(File { content, .. }) = item.outputs.iter().find(|file| file.name == query.name)
    else {
        return Err(absent(format!("the item has no result {}", query.name)));
    };
    let Content::Path(path) = content else {
        return Err(absent(format!(
            "the result {} was not published to a directory; the item has its text or the key of its blob",
            query.name
        )));
    };

    if crate::storage::bucket::is_url(path) {
        return Err(absent(format!(
            "the result is in a bucket; download it from {path}"
        )));
    }
    let published = published_file(&api, &item.stage, path).await?;
    let Some(path) = published else {
        return Err(absent(format!(
            "the file {path} is not on the machine of the queue, or outside of the directory `publish` \
             of its stage"
        )));
    };
    let file = tokio::fs::File::open(&path)
        .await
        .map_err(|error| failed(&format!("opening {}: {error}", path.display())))?;
    let length = file.metadata().await.map_err(|error| failed(&error))?.len();
    Ok(file_response(length, Body::from_stream(chunks(file))))
}

/// Returns the real path of a file if it is in the directory to which the stage publishes. Workers report
/// the paths of results, and a worker must not be able to name any other file of this machine.
async fn published_file(
    api: &Api,
    stage: &StageName,
    path: &str,
) -> Result<Option<PathBuf>, Problem> {
    let reply = api.broker.ask(ask::Pipeline).await;
    let Some(pipeline) = unless_refused(reply).map_err(|error| failed(&error))? else {
        return Ok(None);
    };
    let stage = pipeline.position(stage).map(|index| &pipeline[index]);
    let run = stage.and_then(|stage| stage.run.as_ref());
    let Some(dir) = run.and_then(|run| run.publish.as_deref()) else {
        return Ok(None);
    };

    let [dir, path] = [dir, path].map(decoded_path);
    let real_paths = async {
        let dir = tokio::fs::canonicalize(dir).await?;
        let path = tokio::fs::canonicalize(path).await?;
        let is_file = tokio::fs::metadata(&path).await?.is_file();
        std::io::Result::Ok((is_file && path.starts_with(dir)).then_some(path))
    };
    match real_paths.await {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        result => result.map_err(|error| failed(&error)),
    }
}
