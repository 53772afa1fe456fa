//! Reports a crash loop in the status of a process that something else restarts.
//!
//! The process learns of earlier crashes from its neighbours, and from a file that outlasts a restart of its container.

use std::fs::{self, File};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::io::{self, Read, Write};
use std::path::{Path, PathBuf};
use std::sync::OnceLock;
use std::time::SystemTime;

use parking_lot::Mutex;
use rustix::fs::{Mode, OFlags};
use serde::{Deserialize, Serialize};
use settings::Effective;

use crate::facts::{Facts, Level, event_lifetime, rough_duration};

/// This many crashes within [`event_lifetime`] are a crash loop.
const LOOP_MIN: usize = 3;
const FILE_BYTES_MAX: u64 = 1024;

static OWN: Mutex<Crashes> = Mutex::new(Crashes([None; LOOP_MIN]));
static FILE: OnceLock<PathBuf> = OnceLock::new();

/// Identifies a program across restarts: the same parent starts the same image with the same settings.
#[derive(Clone, Copy, Debug, Deserialize, Eq, PartialEq, Serialize)]
pub(super) struct ProgramId(pub(super) u64);

/// The times of a program's last crashes, oldest first. A record with more or later crashes compares as greater.
#[derive(Clone, Copy, Debug, Default, Deserialize, Eq, Ord, PartialEq, PartialOrd, Serialize)]
pub(super) struct Crashes([Option<SystemTime>; LOOP_MIN]);

// === impl ProgramId ===

impl ProgramId {
    pub(super) fn of_this_process(image: &str, settings: &Effective) -> Self {
        let mut hasher = DefaultHasher::new();
        image.hash(&mut hasher);
        settings.file.hash(&mut hasher);
        for (name, entry) in settings.explicit_entries() {
            (name, entry.value).hash(&mut hasher);
        }
        std::os::unix::process::parent_id().hash(&mut hasher);
        // Replicas may share a volume at /tmp.
        rustix::system::uname().nodename().hash(&mut hasher);
        Self(hasher.finish())
    }
}

// === impl Crashes ===

impl Crashes {
    pub(super) fn add(&mut self, time: SystemTime) {
        self.0.rotate_left(1);
        self.0[LOOP_MIN - 1] = Some(time);
    }

    pub(super) fn is_loop(&self, now: SystemTime) -> bool {
        let oldest_age = self.0[0].and_then(|time| now.duration_since(time).ok());
        oldest_age.is_some_and(|age| age < event_lifetime())
    }
}

/// Reads the crashes that earlier processes of this container have recorded.
pub(super) fn load(program: ProgramId, in_kubernetes: bool) {
    // At a restart, Docker keeps the container's files but empties /dev/shm. Kubernetes does the opposite.
    let dir = Path::new(if in_kubernetes { "/dev/shm" } else { "/tmp" });
    let path =
        FILE.get_or_init(|| dir.join(format!(".container-patterns-crashes-{:016x}", program.0)));
    if let Ok(crashes) = read(path) {
        learn(crashes);
    }
}

/// Adopts a record of this program's crashes, unless a more complete one is known.
pub(super) fn learn(crashes: Crashes) {
    let mut own = OWN.lock();
    *own = crashes.max(*own);
}

/// Counts a crash of the program that this process stands for.
pub fn record() {
    let mut own = OWN.lock();
    own.add(SystemTime::now());
    if let Some(path) = FILE.get() {
        // On a read-only file system, only the neighbours can count.
        let _ = write(path, &own);
    }
}

/// Lets the next start of this container begin a new count.
pub(super) fn forget() {
    if let Some(path) = FILE.get() {
        // The file exists only after a crash.
        let _ = fs::remove_file(path);
    }
}

/// Adds a finding during a crash loop.
pub fn describe(facts: &mut Facts) {
    let crashes = *OWN.lock();
    if crashes.is_loop(SystemTime::now())
        && let [.., Some(last)] = crashes.0
    {
        let age = rough_duration(last.elapsed().unwrap_or_default());
        let cause = format!("the program keeps crashing, most recently {age} ago");
        let remedy = "read its container's log from before the restart, and check its memory limit";
        facts.report(Level::Trouble, "crashes", &cause, remedy);
    }
}

fn read(path: &Path) -> io::Result<Crashes> {
    // Every user can put a link or a named pipe into the directory.
    let flags = OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::CLOEXEC;
    let file = File::from(rustix::fs::open(path, flags, Mode::empty())?);
    let mut bytes = Vec::new();
    file.take(FILE_BYTES_MAX).read_to_end(&mut bytes)?;
    Ok(serde_json::from_slice(&bytes)?)
}

fn write(path: &Path, crashes: &Crashes) -> io::Result<()> {
    // Creating a new file follows no link, and fails if this removal has failed.
    let _ = fs::remove_file(path);
    File::create_new(path)?.write_all(&serde_json::to_vec(crashes)?)
}

#[test]
fn a_crash_loop_is_three_crashes_within_five_minutes() {
    let minute = |number| SystemTime::UNIX_EPOCH + std::time::Duration::from_mins(number);
    let mut crashes = Crashes::default();
    for (number, is_loop) in [(0, false), (3, false), (6, false), (7, true)] {
        crashes.add(minute(number));
        assert_eq!(crashes.is_loop(minute(number)), is_loop, "{number}");
    }
    assert!(!crashes.is_loop(minute(8)));
}
