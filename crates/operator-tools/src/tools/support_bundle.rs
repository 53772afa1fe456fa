//! Collects what a bug report needs in one archive, for `ctl support-bundle`.

use std::io;
use std::path::PathBuf;
use std::time::{SystemTime, UNIX_EPOCH};

use clap::Args;
use flate2::Compression;
use flate2::write::GzEncoder;
use reqwest::Method;

use crate::client::http::REQUEST_TIMEOUT;
use crate::client::output::Output;
use crate::client::{Ctl, Failure, note};

/// The files of the archive, and the paths from which they come. The saved state is left out, because it has the
/// user's data.
const FILES: [(&str, &str); 8] = [
    ("status.json", "status"),
    ("config.json", "config"),
    ("metrics.txt", "/metrics"),
    ("logs.ndjson", "logs?tail=100000"),
    ("threads.txt", "threads?format=text"),
    ("locks.json", "locks"),
    ("network.json", "network"),
    ("profile.pb.gz", "profile?seconds=2"),
];

/// Archive status, settings, metrics, logs, threads and a profile for a bug report
#[derive(Args, Debug)]
// The commands of an image are listed before this one.
#[command(display_order = 100)]
pub(crate) struct SupportBundleArgs {
    /// Output file, or - for stdout. Default: IMAGE-support-TIME.tar.gz
    #[arg(short, long, value_name = "FILE")]
    output: Option<PathBuf>,
}

/// Writes the archive. Each part that cannot be fetched is listed in the file `errors.txt`.
pub(super) async fn run_support_bundle(
    ctl: &Ctl<'_>,
    args: SupportBundleArgs,
) -> Result<(), Failure> {
    let SupportBundleArgs { output: path } = args;
    let now = SystemTime::now();
    let time: String = telemetry::rfc3339(now)
        .chars()
        .filter(char::is_ascii_digit)
        .take(14)
        .collect();
    let name = format!("{}-support-{time}", ctl.image.name);
    let default_path = PathBuf::from(format!("{name}.tar.gz"));
    let mut output = Output::create(&path.unwrap_or(default_path))?;

    let mut files = Vec::new();
    let mut errors = Vec::new();
    for (file, endpoint) in FILES {
        match fetch(ctl, endpoint).await {
            Ok(content) => files.push((file, content)),
            // If the first request fails, the process is unreachable.
            Err(failure) if files.is_empty() => return Err(failure),
            Err(failure) => {
                let error = format!("{file} is missing: {failure}\n");
                note(error.trim_end());
                errors.push(error);
            }
        }
    }
    if !errors.is_empty() {
        files.push(("errors.txt", errors.concat().into_bytes()));
    }

    let archive = pack(&name, now, &files)
        .map_err(|error| Failure::Refused(format!("creating the archive failed: {error}")))?;
    output.write(&archive)?;
    output.finish()
}

async fn fetch(ctl: &Ctl<'_>, endpoint: &str) -> Result<Vec<u8>, Failure> {
    let request = ctl.client.request(Method::GET, endpoint);
    let response = ctl.client.send(request.timeout(REQUEST_TIMEOUT)).await?;
    ctl.client.read(response).await
}

fn pack(dir: &str, time: SystemTime, files: &[(&str, Vec<u8>)]) -> io::Result<Vec<u8>> {
    let since_epoch = time.duration_since(UNIX_EPOCH).unwrap_or_default();
    let mut archive = tar::Builder::new(GzEncoder::new(Vec::new(), Compression::default()));
    for (name, content) in files {
        let mut header = tar::Header::new_gnu();
        header.set_size(content.len() as u64);
        header.set_mode(0o644);
        header.set_uid(0);
        header.set_gid(0);
        header.set_mtime(since_epoch.as_secs());
        archive.append_data(&mut header, format!("{dir}/{name}"), &content[..])?;
    }
    archive.into_inner()?.finish()
}
