//! Writes losses and fatal errors to the termination message, which Kubernetes keeps in the status of the pod.
//!
//! Kubernetes ignores the exit code of a sidecar, and may kill it after 2 seconds. So a possible loss is written in
//! advance, and removed when the data is saved. Without the file, as outside Kubernetes, nothing is written.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Read, Seek};
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::sync::OnceLock;

use parking_lot::Mutex;
use rustix::fs::OFlags;
use settings::secret::redact_text;

/// The default of `terminationMessagePath`. The kubelet mounts an empty file there.
const PATH: &str = "/dev/termination-log";
/// The kubelet keeps 4096 bytes of a message, and less in a pod with many containers.
const LINE_BYTES_MAX: usize = 1000;
/// A longer message of another program is left alone.
const FILE_BYTES_MAX: u64 = 64 * 1024;

static LINES: Mutex<BTreeMap<Topic, String>> = Mutex::new(BTreeMap::new());
/// The file, if this process has called [`claim`].
static CLAIMED: OnceLock<File> = OnceLock::new();

/// The message has at most one line about each topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Topic {
    /// The fatal error.
    Error,
    /// The state for `--save-dir`.
    State,
    /// Other data of the image, such as log lines.
    Data,
}

/// Locks the file until the process exits, so that a command that fails in `kubectl exec` leaves no message.
pub fn claim() {
    if let Ok(file) = open() {
        // Two images may run in one container, such as container-init and its program.
        let _ = file.try_lock_shared();
        let _ = CLAIMED.set(file);
    }
}

/// Sets the line about a topic, or removes it with `None`.
pub fn set(image: &str, topic: Topic, text: Option<&str>) {
    let line = text.map(|text| line(image, text));
    let mut lines = LINES.lock();
    if lines.get(&topic) == line.as_ref() {
        return;
    }
    match line {
        Some(line) => lines.insert(topic, line),
        None => lines.remove(&topic),
    };

    // The log has the same facts, so a failure needs no report.
    if let Some(file) = CLAIMED.get() {
        let _ = write(file, image, &lines);
    } else if let Ok(file) = open()
        && file.try_lock().is_ok()
    {
        let _ = write(&file, image, &lines);
    }
}

fn line(image: &str, text: &str) -> String {
    let text = redact_text(text);
    let words: Vec<&str> = text.split_whitespace().collect();
    let mut line = format!("{image}: {}", words.join(" "));
    line.truncate(line.floor_char_boundary(LINE_BYTES_MAX));
    line + "\n"
}

fn open() -> io::Result<File> {
    let path = settings::for_tests::variable("TERMINATION_LOG").unwrap_or_else(|| PATH.to_owned());
    let file = File::options()
        .read(true)
        .write(true)
        .custom_flags(OFlags::NONBLOCK.bits().cast_signed())
        .open(path)?;
    let metadata = file.metadata()?;
    if !metadata.is_file() {
        return Err(io::ErrorKind::InvalidInput.into());
    }
    Ok(file)
}

/// Replaces the lines of this image. Other lines stay, because an application in the same container may write too.
fn write(mut file: &File, image: &str, lines: &BTreeMap<Topic, String>) -> io::Result<()> {
    if file.metadata()?.len() > FILE_BYTES_MAX {
        return Ok(());
    }
    let mut previous = String::new();
    file.rewind()?;
    file.read_to_string(&mut previous)?;

    let prefix = format!("{image}: ");
    let mut message = String::new();
    for line in previous.lines().filter(|line| !line.starts_with(&prefix)) {
        message.push_str(line);
        message.push('\n');
    }
    message.extend(lines.values().map(String::as_str));

    // The file is a mount, so no rename can replace it. It is cut last, so that a kill never leaves it empty.
    file.write_all_at(message.as_bytes(), 0)?;
    file.set_len(message.len() as u64)
}
