//! The helper process that reads the stacks of its parent.
//!
//! The helper reads one line with a [`Job`] from its standard input. It writes the result to its standard output,
//! followed by one of the marks [`SUCCESS`] and [`FAILURE`]. Output without a mark was cut off.

use std::io::{self, Read, Write};
use std::process::ExitCode;
use std::time::Duration;

use anyhow::anyhow;
use serde::{Deserialize, Serialize};
use serde_json::json;
use settings::Image;
use stacks::Profile;

use super::report::ProfileReport;
use super::{flame_graph, text};

/// The only argument of the helper process that reads stacks.
pub const NAME: &str = "inspect-stacks";

const SUCCESS: &[u8] = b"\n-- success";
const FAILURE: &[u8] = b"\n-- failure";

/// A request to the helper process: a thread dump or a CPU profile.
#[derive(Debug, Deserialize, Serialize)]
pub(super) enum Job {
    Threads { pid: u32 },
    Profile(ProfileJob),
}

/// Which processes a CPU profile covers, and how it is recorded.
#[derive(Debug, Deserialize, Serialize)]
pub(crate) struct ProfileJob {
    pub(crate) pids: Vec<u32>,
    pub(crate) duration: Duration,
    pub(crate) hz: u32,
    pub(crate) format: Format,
}

/// The file formats of a CPU profile.
#[derive(Clone, Copy, Debug, Default, Deserialize, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Format {
    #[default]
    Pprof,
    /// A web page that needs no other files.
    Flamegraph,
    /// A line for each stack, as tools for flame graphs read it.
    Folded,
    Json,
}

/// Runs the helper and returns its exit code, if this process was started as a helper.
pub fn main(image: &Image) -> Option<ExitCode> {
    if std::env::args_os().nth(1)? != NAME {
        return None;
    }
    let (output, mark) = match run(image) {
        Ok(output) => (output, SUCCESS),
        Err(error) => (error.to_string().into_bytes(), FAILURE),
    };
    // If the parent does not read, it has cancelled the request.
    let _ = io::stdout().write_all(&[&output, mark].concat());
    let _ = io::stdout().flush();
    Some(ExitCode::SUCCESS)
}

/// Reads the output of a helper.
pub(super) fn result(mut output: Vec<u8>) -> anyhow::Result<Vec<u8>> {
    if output.ends_with(SUCCESS) {
        output.truncate(output.len() - SUCCESS.len());
        return Ok(output);
    }
    match output.strip_suffix(FAILURE) {
        Some(message) => Err(anyhow!("{}", String::from_utf8_lossy(message))),
        None => Err(anyhow!(
            "the helper process was killed; a seccomp profile or the memory limit may be the cause"
        )),
    }
}

fn run(image: &Image) -> anyhow::Result<Vec<u8>> {
    let mut line = String::new();
    io::stdin().read_line(&mut line)?;
    let job = serde_json::from_str(&line)?;
    std::thread::Builder::new().spawn(exit_when_cancelled)?;

    match job {
        Job::Threads { pid } => Ok(serde_json::to_vec(&stacks::dump(pid, true)?)?),
        Job::Profile(job) => {
            let period = Duration::from_secs(1) / job.hz.clamp(1, 1000);
            let profile = stacks::profile(&job.pids, job.duration, period)?;
            Ok(match job.format {
                Format::Pprof => profile.to_pprof(image.name),
                Format::Flamegraph => flame_graph::page(image.name, &profile).into_bytes(),
                Format::Folded => text::folded(&profile).into_bytes(),
                Format::Json => json!(to_report(profile)).to_string().into_bytes(),
            })
        }
    }
}

/// Exits the helper when its parent has exited or the client has disconnected. The kernel then resumes any stopped
/// thread.
#[expect(
    clippy::exit,
    reason = "the other thread may wait for a thread that never stops"
)]
fn exit_when_cancelled() {
    let _ = io::stdin().read_to_end(&mut Vec::new());
    std::process::exit(0);
}

fn to_report(profile: Profile) -> ProfileReport {
    ProfileReport {
        started: telemetry::rfc3339(profile.started),
        duration_s: profile.duration.as_secs_f64(),
        stacks: profile.stacks,
    }
}
