//! Saves, downloads and restores the state of the image.

use std::io::Seek;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use axum::Json;
use axum::body::Body;
use axum::extract::{Query, State};
use axum::http::header::{ALLOW, CACHE_CONTROL, CONTENT_LENGTH, CONTENT_TYPE};
use axum::http::{Method, StatusCode};
use axum::response::{IntoResponse, Response};
use axum::routing::on;
use clap::{Args, Subcommand};
use http_body_util::BodyExt;
use http_server::Problem;
use http_server::Scope::{Admin, Operate, Read};
use lifecycle::{Lifecycle, Request, StateFileReport, StateReport, StateStore};
use serde::Deserialize;
use serde_json::Value;
use settings::flag_value;
use tokio::io::AsyncWriteExt;
use tokio_util::io::ReaderStream;
use tokio_util::task::TaskTracker;

use super::lifecycle::PAUSE_MAX;
use super::{Call, Tool, json_response};
use crate::client::output::{self, Output};
use crate::client::text::{row, table};
use crate::client::{Ctl, Failure};
use crate::parts::Part;

pub(super) const TOOL: Tool = Tool {
    calls: &[
        Call::get(
            "/mgmt/v1/state",
            Read,
            "State version, and the time, size and checksum of the saved file",
            |method| on(method, show),
        ),
        Call::post(
            "/mgmt/v1/state",
            Operate,
            "Save the state in `--save-dir` now",
            |method| on(method, save),
        ),
        Call::get(
            "/mgmt/v1/state/snapshot",
            Admin,
            "Download a state snapshot. container-init requires POST",
            |method| on(method, download_unchanged),
        ),
        Call::post(
            "/mgmt/v1/state/snapshot",
            Admin,
            "Download a state snapshot, running the save hook if needed",
            |method| on(method, download),
        ),
        Call::put(
            "/mgmt/v1/state/snapshot",
            Admin,
            "Restore a snapshot. The process must be paused or drained; `?pause=1` pauses it during the restore",
            |method| on(method, restore),
        ),
    ],
    // Saves and restores have no time limit.
    slow_paths: &["/mgmt/v1/state", "/mgmt/v1/state/snapshot"],
    ..Tool::EMPTY
};

/// An upload times out if no bytes arrive for this time.
const SILENCE_MAX: Duration = Duration::from_secs(30);

async fn show(State(store): Part<StateStore>) -> Result<Json<Value>, Problem> {
    Ok(json_response(&store.report()?))
}

async fn save(
    State(store): Part<StateStore>,
    State(tasks): State<TaskTracker>,
) -> Result<Json<Value>, Problem> {
    // The save has a task of its own, so that its result is recorded even if the client disconnects.
    let task_store = Arc::clone(&store);
    let task = tasks.spawn(async move { task_store.save().await });
    task.await??;
    Ok(json_response(&store.report()?))
}

/// Handles `GET`, which must not change anything.
async fn download_unchanged(State(store): Part<StateStore>) -> Result<Response, Problem> {
    if store.saves_by_itself() {
        let detail = "reading this state runs the hook --save, which GET must not do; use POST";
        return Err(Problem::new(StatusCode::METHOD_NOT_ALLOWED, detail).header(ALLOW, "POST, PUT"));
    }
    download(State(store)).await
}

async fn download(State(store): Part<StateStore>) -> Result<Response, Problem> {
    let mut file = store.snapshot().await?;
    let length = file.stream_position().map_err(file_failed)?;
    file.rewind().map_err(file_failed)?;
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
struct RestoreQuery {
    /// Whether a running process is paused for the restore.
    pause: Option<String>,
}

async fn restore(
    State(store): Part<StateStore>,
    State(lifecycle): Part<Lifecycle>,
    State(tasks): State<TaskTracker>,
    Query(query): Query<RestoreQuery>,
    mut body: Body,
) -> Result<Json<Value>, Problem> {
    store.report()?;
    let may_pause = query.pause.as_deref().and_then(flag_value) == Some(true);
    if !may_pause {
        ensure_idle(&lifecycle)?;
    }

    let (file, bytes_max) = store.temporary_file()?;
    let mut file = tokio::fs::File::from_std(file);
    let mut length = 0;
    while let Some(bytes) = next_bytes(&mut body).await? {
        length += bytes.len() as u64;
        if length > bytes_max {
            let detail = format!(
                "the snapshot has more than {bytes_max} bytes; set --save-dir to a directory with enough free space"
            );
            return Err(Problem::new(StatusCode::PAYLOAD_TOO_LARGE, detail));
        }
        file.write_all(&bytes).await.map_err(file_failed)?;
    }
    file.flush().await.map_err(file_failed)?;

    // The restore has a task of its own, so that its pause ends even if the client disconnects.
    let file = file.into_std().await;
    let task_store = Arc::clone(&store);
    let task =
        tasks.spawn(async move { restore_file(&task_store, &lifecycle, file, may_pause).await });
    task.await??;
    Ok(json_response(&store.report()?))
}

async fn restore_file(
    store: &StateStore,
    lifecycle: &Lifecycle,
    file: std::fs::File,
    may_pause: bool,
) -> Result<(), Problem> {
    let must_pause = may_pause && lifecycle.state() == lifecycle::State::Running;
    if must_pause && lifecycle.request(Request::Pause(PAUSE_MAX)).is_ok() {
        // The driver of the lifecycle runs on this thread, and pauses the image now.
        tokio::task::yield_now().await;
    }
    ensure_idle(lifecycle)?;
    let result = store.restore(file).await;
    if must_pause {
        // A drain or a shutdown may have ended the pause already.
        let _ = lifecycle.request(Request::Resume);
    }
    result
}

async fn next_bytes(body: &mut Body) -> Result<Option<axum::body::Bytes>, Problem> {
    match tokio::time::timeout(SILENCE_MAX, body.frame()).await {
        Ok(None) => Ok(None),
        Ok(Some(Ok(frame))) => Ok(Some(frame.into_data().unwrap_or_default())),
        _ => Err(Problem::bad_request(
            "the snapshot upload was interrupted; nothing was restored",
        )),
    }
}

/// A state is restored only while the process takes no new work.
fn ensure_idle(lifecycle: &Lifecycle) -> Result<(), Problem> {
    let is_ending = lifecycle.is_ending();
    match lifecycle.state() {
        lifecycle::State::Paused | lifecycle::State::Draining if !is_ending => Ok(()),
        lifecycle::State::Running => Err(Problem::conflict(
            "a state can be restored only during a pause or a drain; add ?pause=1 to pause the process meanwhile",
        )),
        _ => Err(Problem::conflict(
            "a state cannot be restored while the process starts or shuts down",
        )),
    }
}

fn file_failed(error: std::io::Error) -> Problem {
    Problem::internal(format!(
        "using the temporary file for the snapshot failed: {error}"
    ))
}

/// Show, save or restore the state
#[derive(Args, Debug)]
pub(crate) struct StateArgs {
    #[command(subcommand)]
    action: Option<StateAction>,
}

#[derive(Debug, Subcommand)]
enum StateAction {
    /// Save the state to the process's --save-dir, or to a file
    Save {
        /// Output file, or - for stdout
        file: Option<PathBuf>,
    },
    /// Restore the state from a file. The process is paused meanwhile
    Restore {
        /// A file from `state save`, or from --save-dir, or - for stdin
        file: PathBuf,
    },
}

pub(super) async fn run_state(ctl: &Ctl<'_>, args: StateArgs) -> Result<(), Failure> {
    let StateArgs { action } = args;
    match action {
        None => ctl.show("state", state_text).await,
        Some(StateAction::Save { file }) => run_save(ctl, file.as_deref()).await,
        Some(StateAction::Restore { file }) => run_restore(ctl, &file).await,
    }
}

async fn run_save(ctl: &Ctl<'_>, path: Option<&Path>) -> Result<(), Failure> {
    // A save has no time limit, so a process that hangs must be noticed before.
    ctl.get("state").await?;

    let Some(path) = path else {
        let request = ctl.client.request(Method::POST, "state");
        let response = ctl.client.send(request).await?;
        return ctl.print(ctl.client.read_json(response).await?, state_text);
    };
    let output = Output::create(path)?;
    let request = ctl.client.request(Method::POST, "state/snapshot");
    let response = ctl.client.send(request).await?;
    ctl.download(response, br#"{"image":"#, output).await
}

async fn run_restore(ctl: &Ctl<'_>, path: &Path) -> Result<(), Failure> {
    let snapshot = output::open(path)?;
    // A refusal in the middle of a long upload would look like a broken connection.
    ctl.get("state").await?;

    let content = ReaderStream::new(tokio::fs::File::from_std(snapshot));
    let request = ctl.client.request(Method::PUT, "state/snapshot?pause=1");
    let request = request.body(reqwest::Body::wrap_stream(content));
    match ctl.client.send(request).await {
        Ok(response) => ctl.print(ctl.client.read_json(response).await?, state_text),
        Err(Failure::Refused(reason)) => {
            Err(Failure::Refused(format!("{}: {reason}", path.display())))
        }
        Err(failure) => Err(failure),
    }
}

fn state_text(state: &StateReport) -> String {
    let describe = |file: &Option<StateFileReport>| match file {
        Some(file) => format!(
            "the state of {}, version {}, {} bytes",
            file.saved, file.version, file.bytes
        ),
        None => "no state so far".to_owned(),
    };
    let file = state.file.as_deref();
    let mut rows = vec![
        row(["version", &state.version.to_string()]),
        row([
            "file",
            file.unwrap_or("none, because --save-dir is not set"),
        ]),
        row(["last saved", &describe(&state.saved)]),
        row(["last restored", &describe(&state.restored)]),
    ];
    rows.extend(state.error.as_deref().map(|error| row(["error", error])));
    table(&rows)
}
