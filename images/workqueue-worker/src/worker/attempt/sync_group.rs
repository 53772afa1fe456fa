//! Lets short commands write their results to the disk together.
//!
//! A result needs three syncs: of its file, of its directory, and of the queue's log. Together they take as much CPU
//! time as a short command. The attempts of a group sync their files at the same time and each directory once. They
//! then report at the same time, so they also share the sync of the log.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::{Condvar, Mutex};
use rustix::fs::{Mode, OFlags, fsync, open};
use rustix::io::Errno;

/// Most attempts in one group.
pub(crate) const GROUP_SIZE: u64 = 16;
/// Longest time for which an attempt waits for further members of its group.
const GATHER_TIME_MAX: Duration = Duration::from_millis(40);

/// Forms groups of the attempts that have results to publish.
#[derive(Default)]
pub(crate) struct SyncGroups {
    latest: Mutex<Arc<Group>>,
}

/// An attempt that publishes its results. The group does not wait for a member that is dropped.
pub(super) struct Member {
    group: Arc<Group>,
    /// Directories that have got new files.
    dirs: BTreeSet<PathBuf>,
}

#[derive(Default)]
struct Group {
    state: Mutex<State>,
    changed: Condvar,
}

#[derive(Default)]
struct State {
    /// Number of members that have not yet published all their results.
    publishing: u64,
    /// Whether further attempts must form a new group.
    is_closed: bool,
    dirs: BTreeSet<PathBuf>,
    /// Result of the sync of all directories.
    synced: Option<Result<(), Errno>>,
}

// === impl SyncGroups ===

impl SyncGroups {
    /// Joins a group, and waits until the group is full or has waited long enough.
    pub(super) fn join(&self) -> Member {
        let (group, is_full) = self.enter();
        if is_full {
            group.changed.notify_all();
        }

        let is_open = |state: &mut State| !state.is_closed;
        let mut state = group.state.lock();
        let waited = group
            .changed
            .wait_while_for(&mut state, is_open, GATHER_TIME_MAX);
        state.is_closed = true;
        drop(state);
        if waited.timed_out() {
            group.changed.notify_all();
        }
        Member::of(group)
    }

    /// Adds a member to the group that is open. Returns the group, and whether it is full.
    fn enter(&self) -> (Arc<Group>, bool) {
        let mut latest = self.latest.lock();
        loop {
            let mut state = latest.state.lock();
            if !state.is_closed {
                state.publishing += 1;
                state.is_closed = state.publishing == GROUP_SIZE;
                return (Arc::clone(&latest), state.is_closed);
            }
            drop(state);
            *latest = Arc::default();
        }
    }
}

// === impl Member ===

impl Member {
    /// The only member of a group, which waits for no other attempt.
    pub(super) fn alone() -> Self {
        let group = Group::default();
        group.state.lock().publishing = 1;
        Self::of(Arc::new(group))
    }

    fn of(group: Arc<Group>) -> Self {
        Self {
            group,
            dirs: BTreeSet::new(),
        }
    }

    /// Notes that a file was moved to this path.
    pub(super) fn add(&mut self, published: &Path) {
        self.dirs.extend(published.parent().map(Path::to_owned));
    }

    /// Waits until the names of all published files of the group are on the disk.
    pub(super) fn sync_dirs(self) -> Result<(), Errno> {
        let group = Arc::clone(&self.group);
        drop(self);

        let mut state = group.state.lock();
        loop {
            if let Some(synced) = state.synced {
                return synced;
            }
            group.changed.wait(&mut state);
        }
    }
}

impl Drop for Member {
    /// The last member syncs the directories of all.
    fn drop(&mut self) {
        let mut state = self.group.state.lock();
        state.dirs.append(&mut self.dirs);
        state.publishing -= 1;
        if state.publishing > 0 {
            return;
        }
        state.synced = Some(state.dirs.iter().try_for_each(|it| sync_dir(it)));
        drop(state);
        self.group.changed.notify_all();
    }
}

fn sync_dir(dir: &Path) -> Result<(), Errno> {
    let flags = OFlags::RDONLY | OFlags::CLOEXEC;
    fsync(open(dir, flags, Mode::empty())?)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::thread;

    use rustix::io::Errno;

    use super::{GROUP_SIZE, Member, SyncGroups};

    #[test]
    fn a_full_group_takes_no_further_member() {
        let groups = SyncGroups::default();
        let (first, _) = groups.enter();
        for count in 2..=GROUP_SIZE {
            let (group, is_full) = groups.enter();
            assert!(Arc::ptr_eq(&group, &first));
            assert_eq!(is_full, count == GROUP_SIZE);
        }
        assert!(!Arc::ptr_eq(&groups.enter().0, &first));
    }

    #[test]
    fn a_group_that_does_not_fill_up_syncs_too() {
        let dir = tempfile::tempdir().unwrap();
        let groups = SyncGroups::default();
        for name in ["first", "second"] {
            let mut member = groups.join();
            member.add(&dir.path().join(name));
            assert_eq!(member.sync_dirs(), Ok(()));
        }
    }

    #[test]
    fn a_member_waits_for_the_last_one_and_learns_of_a_failed_sync() {
        let dir = tempfile::tempdir().unwrap();
        let groups = SyncGroups::default();
        let [mut first, last] = [(); 2].map(|()| Member::of(groups.enter().0));
        let group = Arc::clone(&last.group);

        first.add(&dir.path().join("missing/result"));
        let waiting = thread::spawn(|| first.sync_dirs());
        testing::wait::until("the first member has published", || {
            group.state.lock().publishing == 1
        });
        assert_eq!(group.state.lock().synced, None);

        drop(last);
        assert_eq!(waiting.join().unwrap(), Err(Errno::NOENT));
    }
}
