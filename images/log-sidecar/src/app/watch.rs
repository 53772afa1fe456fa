//! The thread that looks at log files, and searches for new ones.

use std::collections::BTreeSet;
use std::os::fd::OwnedFd;
use std::time::{Duration, Instant};

use management::Heartbeat;
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::fs::inotify::{self, CreateFlags, WatchFlags};
use tailing::tail::Tail;
use timestamps::MonotonicMs;
use tracing::{info, warn};

use super::tailer::Tailer;
use crate::disk::local::Local;

/// Time between two polls at files that change.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// Time between two polls at files after a request to stop.
const DRAIN_POLL_INTERVAL: Duration = Duration::from_millis(200);
/// Longest time between two searches for files. Some file systems report no new files.
const SCAN_INTERVAL: Duration = Duration::from_secs(10);
/// The same while `ignore-older` or `skip-binary` skips files. Only a search notices their new lines, which a truncation may erase.
const SKIPPED_SCAN_INTERVAL: Duration = Duration::from_secs(3);
/// The pause after a search is this multiple of the search's duration, so that searching takes at most a tenth
/// of a CPU.
const PAUSE_AFTER_SEARCH: u32 = 10;
/// While a drain has uploads to do, the time between two searches is this long for each file. With a fixed time, ten
/// times the files would cause ten times as many searches, each ten times as long.
const DRAIN_SEARCH_PER_FILE: Duration = Duration::from_millis(1);

impl Tailer {
    /// Looks at files until the process exits.
    pub(super) fn watch(&self, heartbeat: &Heartbeat) {
        let events = open_inotify();
        let mut watches = BTreeSet::new();
        let mut last_search: Option<Instant> = None;
        let mut has_event = true;
        let mut next_poll = MonotonicMs::ZERO;
        let mut postponed_until = None;
        let mut has_reported_shortage = false;
        while !self.is_exiting() {
            heartbeat.beat();
            if last_search.is_some() {
                self.snapshot
                    .lock()
                    .checks
                    .begin(self.now().monotonic, POLL_INTERVAL);
            }
            self.lock().disk().read_events();
            let has_unjudged_files = self.lock().disk().has_unjudged_files();
            let scan_interval = if has_unjudged_files || self.snapshot.lock().lag.ignored_files > 0
            {
                SKIPPED_SCAN_INTERVAL
            } else {
                SCAN_INTERVAL
            };
            let is_search_due = postponed_until.is_none()
                && last_search.is_none_or(|searched_at| searched_at.elapsed() >= scan_interval);
            if !has_event && !is_search_due && self.now().monotonic < next_poll {
                has_event = self.wait_for_events(events.as_ref(), Duration::ZERO, POLL_INTERVAL);
                continue;
            }

            let is_draining = self.is_draining();
            let mut pause = Duration::ZERO;
            let mut tail = self.lock();
            if is_draining {
                tail.drain(self.now());
            } else {
                tail.undrain();
            }
            next_poll = MonotonicMs::ZERO;
            let mut wants_search = has_event || is_search_due || tail.wants_scan(self.now());
            if !wants_search {
                next_poll = tail.poll(self.now());
                // Some changes can only be explained by a search, and the lines may be gone a second later.
                wants_search = tail.wants_scan(self.now());
            }
            if wants_search {
                let search_started = Instant::now();
                tail.scan(self.now());
                pause = search_started.elapsed() * PAUSE_AFTER_SEARCH;
                if last_search.replace(Instant::now()).is_none() {
                    let files = tail.lag(self.now()).files;
                    info!(files, unread = tail.unread().len(), "following logs");
                    tail.disk().warn_of_mounted_files();
                }
                if let Some(events) = &events {
                    let earlier = std::mem::replace(&mut watches, watch_dirs(events, &tail));
                    if !watches.is_subset(&earlier) {
                        // A file that was created between the search and the start of a watch causes no event.
                        self.wake();
                    }
                }
            }
            self.take_snapshot(&mut tail);
            let waiting_files = self.snapshot.lock().lag.waiting_files;
            if waiting_files > 0 && !has_reported_shortage {
                has_reported_shortage = true;
                warn!(
                    waiting_files,
                    "there are more logs than file descriptors, so files wait for their turn; raise the limit (`ulimit -n`, or `--ulimit nofile=65536` with docker run)"
                );
            }
            postponed_until = self.postponed_search(&mut tail);
            next_poll = postponed_until.unwrap_or(next_poll);
            self.snapshot.lock().is_search_postponed = postponed_until.is_some();
            self.wake_uploads_if_due(&mut tail);
            drop(tail);

            let interval = if is_draining {
                DRAIN_POLL_INTERVAL
            } else {
                POLL_INTERVAL
            };
            has_event = self.wait_for_events(events.as_ref(), pause.min(interval), interval);
        }
    }

    /// The time until which a drain of many files leaves the CPU to its uploads. The last upload ends that time.
    fn postponed_search(&self, tail: &mut Tail<Local>) -> Option<MonotonicMs> {
        let now = self.now();
        let lag = tail.lag(now);
        let delay = DRAIN_SEARCH_PER_FILE * u32::try_from(lag.files).unwrap_or(u32::MAX);
        let is_postponed = lag.draining && delay > DRAIN_POLL_INTERVAL && tail.is_due(now);
        is_postponed.then(|| now.monotonic + delay)
    }

    /// Waits up to `interval` for a change in a directory. During the initial `pause`, only [`Tailer::wake`] ends
    /// the wait. Returns whether an event has arrived.
    fn wait_for_events(
        &self,
        events: Option<&OwnedFd>,
        pause: Duration,
        interval: Duration,
    ) -> bool {
        let mut sources = vec![PollFd::new(&self.wake, PollFlags::IN)];
        let mut has_event = wait(&mut sources, pause);
        if !has_event {
            sources.extend(events.map(|events| PollFd::new(events, PollFlags::IN)));
            has_event = wait(&mut sources, interval - pause);
        }
        // The events only wake this thread, so their content is discarded. The next search finds the changes.
        discard(&self.wake);
        if let Some(events) = events {
            discard(events);
        }
        has_event
    }
}

fn open_inotify() -> Option<OwnedFd> {
    let events = inotify::init(CreateFlags::NONBLOCK | CreateFlags::CLOEXEC);
    if let Err(error) = &events {
        warn!(%error, "inotify is not available; new files are found only by periodic scans");
    }
    events.ok()
}

/// Watches the directories in which files may appear. Returns the watches, of which a directory always gets the same.
fn watch_dirs(events: &OwnedFd, tail: &Tail<Local>) -> BTreeSet<i32> {
    let changes = WatchFlags::CREATE | WatchFlags::MOVE | WatchFlags::DELETE;
    let dirs = tail.disk().dirs().into_iter();
    // File systems without inotify are searched regularly.
    dirs.filter_map(|dir| inotify::add_watch(events, dir, changes).ok())
        .collect()
}

/// Whether one of the sources becomes readable within this time.
fn wait(sources: &mut [PollFd<'_>], timeout: Duration) -> bool {
    let timeout = Timespec::try_from(timeout).unwrap_or_default();
    poll(sources, Some(&timeout)).is_ok_and(|count| count > 0)
}

/// Reads and discards all pending events of a file descriptor.
fn discard(source: &OwnedFd) {
    let mut buffer = [0; 16 * 1024];
    while rustix::io::read(source, &mut buffer).is_ok_and(|length| length == buffer.len()) {}
}
