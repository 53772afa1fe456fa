//! Admin endpoints that save, download and restore the state of the image.

use std::io::Seek;
use std::sync::Arc;
use std::time::Duration;

use axum::Json;
use axum::body::Body;
use axum::extract::{Query, State};
use axum::http::StatusCode;
use axum::http::header::{ALLOW, CACHE_CONTROL, CONTENT_LENGTH, CONTENT_TYPE};
use axum::response::{IntoResponse, Response};
use http_body_util::BodyExt;
use serde::Deserialize;
use serde_json::Value;
use tokio::io::AsyncWriteExt;
use tokio_util::io::ReaderStream;

use super::ApiState;
use super::lifecycle::PAUSE_MAX;
use crate::Problem;
use crate::core::Core;
use crate::lifecycle::Request;
use crate::settings::flag_value;

/// An upload is given up if no bytes arrive for this time.
const SILENCE_MAX: Duration = Duration::from_secs(30);

pub(super) async fn show(State(core): ApiState) -> Result<Json<Value>, Problem> {
    core.saved_state.report().map(Json)
}

pub(super) async fn save(State(core): ApiState) -> Result<Json<Value>, Problem> {
    // The save has a task of its own, so that its result is recorded even if the client disconnects.
    let task_core = Arc::clone(&core);
    let task = core
        .tasks
        .spawn(async move { task_core.saved_state.save().await });
    task.await
        .map_err(|error| Problem::internal(error.to_string()))??;
    core.saved_state.report().map(Json)
}

/// Answers `GET`, which must not change anything.
pub(super) async fn download_unchanged(State(core): ApiState) -> Result<Response, Problem> {
    if core.saved_state.saves_by_itself() {
        let detail = "reading this state runs the hook --save, which GET must not do; use POST";
        return Err(Problem::new(StatusCode::METHOD_NOT_ALLOWED, detail).header(ALLOW, "POST, PUT"));
    }
    download(State(core)).await
}

pub(super) async fn download(State(core): ApiState) -> Result<Response, Problem> {
    let mut file = core.saved_state.snapshot().await?;
    let length = file
        .stream_position()
        .map_err(|error| file_failed(&error))?;
    file.rewind().map_err(|error| file_failed(&error))?;
    let headers = [
        (CONTENT_TYPE, "application/octet-stream".to_owned()),
        (CONTENT_LENGTH, length.to_string()),
        (CACHE_CONTROL, "no-store".to_owned()),
    ];
    let content = ReaderStream::with_capacity(tokio::fs::File::from_std(file), 64 * 1024);
    Ok((headers, Body::from_stream(content)).into_response())
}

/// The query of `PUT /mgmt/v1/state/snapshot`.
#[derive(Deserialize)]
pub(super) struct RestoreQuery {
    /// Whether a running process is paused for the restore.
    pause: Option<String>,
}

pub(super) async fn restore(
    State(core): ApiState,
    Query(query): Query<RestoreQuery>,
    mut body: Body,
) -> Result<Json<Value>, Problem> {
    core.saved_state.report()?;
    let may_pause = query.pause.as_deref().and_then(flag_value) == Some(true);
    if !may_pause {
        ensure_idle(&core)?;
    }

    let (file, bytes_max) = core.saved_state.temporary_file()?;
    let mut file = tokio::fs::File::from_std(file);
    let mut length = 0;
    while let Some(bytes) = next_bytes(&mut body).await? {
        length += bytes.len() as u64;
        if length > bytes_max {
            let detail = format!(
                "the snapshot has more than {bytes_max} bytes; set --save-dir to a folder with enough room"
            );
            return Err(Problem::new(StatusCode::PAYLOAD_TOO_LARGE, detail));
        }
        file.write_all(&bytes)
            .await
            .map_err(|error| file_failed(&error))?;
    }
    file.flush().await.map_err(|error| file_failed(&error))?;

    // The restore has a task of its own, so that its pause ends even if the client disconnects.
    let file = file.into_std().await;
    let task_core = Arc::clone(&core);
    let task = core
        .tasks
        .spawn(async move { restore_file(&task_core, file, may_pause).await });
    task.await
        .map_err(|error| Problem::internal(error.to_string()))??;
    core.saved_state.report().map(Json)
}

async fn restore_file(core: &Core, file: std::fs::File, may_pause: bool) -> Result<(), Problem> {
    let must_pause = may_pause && core.state() == crate::State::Running;
    if must_pause && core.request(Request::Pause(PAUSE_MAX)).is_ok() {
        // The supervisor runs on this thread, and tells the image now.
        tokio::task::yield_now().await;
    }
    ensure_idle(core)?;
    let result = core.saved_state.restore(file).await;
    if must_pause {
        // A drain or a shutdown may have ended the pause already.
        let _ = core.request(Request::Resume);
    }
    result
}

async fn next_bytes(body: &mut Body) -> Result<Option<axum::body::Bytes>, Problem> {
    match tokio::time::timeout(SILENCE_MAX, body.frame()).await {
        Ok(None) => Ok(None),
        Ok(Some(Ok(frame))) => Ok(Some(frame.into_data().unwrap_or_default())),
        _ => Err(Problem::bad_request(
            "the upload of the snapshot broke off; nothing was restored",
        )),
    }
}

/// A state is restored only while the process takes no new work.
fn ensure_idle(core: &Core) -> Result<(), Problem> {
    let is_ending = core.with_machine(|machine, _| machine.ending());
    match core.state() {
        crate::State::Paused | crate::State::Draining if !is_ending => Ok(()),
        crate::State::Running => Err(Problem::conflict(
            "a state can be restored only during a pause or a drain; add ?pause=1 to pause the process meanwhile",
        )),
        _ => Err(Problem::conflict(
            "a state cannot be restored while the process starts or shuts down",
        )),
    }
}

fn file_failed(error: &std::io::Error) -> Problem {
    Problem::internal(format!(
        "using the temporary file for the snapshot failed: {error}"
    ))
}
