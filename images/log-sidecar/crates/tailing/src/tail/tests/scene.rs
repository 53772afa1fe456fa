//! Logs and files for tests of the types that decide, without a [`Tail`].

use super::*;
use crate::disk::Window;
use crate::fingerprint::Fingerprint;
use crate::generation::Generation;
use crate::tail::log::{self, Event, Followed, Log, Rotation, Trust};
use crate::tail::unidentified::UnidentifiedFile;

/// Files are written at second 0.
pub(in crate::tail) struct Scene {
    pub(in crate::tail) files: Files,
    pub(in crate::tail) known: Inventory<Open>,
    pub(in crate::tail) scans: Scans,
}

pub(in crate::tail) fn at(second: u64) -> Now {
    Now {
        monotonic: MonotonicMs::new(DAY_MS + second * 1000),
        wall: WallMs::new(DAY_MS + second * 1000),
    }
}

impl Scene {
    /// `delete-after` is one hour.
    pub(in crate::tail) fn new() -> Self {
        let journal = Arc::new(Journal::new(Box::new(NullMedium), std::iter::empty()));
        Self {
            files: Files::default(),
            known: Inventory::new(policy(Some(Duration::from_hours(1))), journal),
            scans: Scans::new(),
        }
    }

    /// Writes a file, and opens it as a scan does.
    pub(in crate::tail) fn file(&self, name: &str, text: &str) -> UnidentifiedFile<Open> {
        self.files.write(name, text, DAY_MS);
        let path = Path::new("/logs").join(name);
        let file = Arc::new(self.files.open(&path).unwrap());
        let stat = file.stat().unwrap();
        let found = Found {
            path,
            stat,
            stream: "web".into(),
            dir: "web".into(),
        };
        UnidentifiedFile {
            file: Some(file),
            stat,
            ..UnidentifiedFile::new(found, None, at(0))
        }
    }

    /// Adds a log that has its file, and whose first `saved` bytes are in the store.
    pub(in crate::tail) fn log(&mut self, name: &str, text: &str, saved: usize) -> Slot {
        let UnidentifiedFile {
            found, file, stat, ..
        } = self.file(name, text);
        let window = |end: usize| Window::over(end as u64, &text.as_bytes()[..end]);
        let generation = Generation {
            saved: saved as u64,
            seen: stat.size,
            objects: u32::from(saved > 0),
            signature: window(text.len().min(1024)),
            tail: window(saved),
            content: Fingerprint::read(text.as_bytes(), saved as u64).unwrap(),
            ..Generation::first(found, 1, 0, 0)
        };
        let followed = Followed {
            stat,
            trust: Trust::Known,
            ..Followed::new(file, stat.size, window(text.len()))
        };
        self.known
            .add(generation, log::State::Followed(followed), at(0))
    }

    pub(in crate::tail) fn get(&mut self, slot: Slot) -> &mut Log<Open> {
        self.known.logs.get_mut(&slot).unwrap()
    }

    pub(in crate::tail) fn apply(&mut self, slot: Slot, event: Event<Open>) {
        let scans = self.scans.count();
        self.get(slot).apply(event, at(0).monotonic, scans);
    }

    /// Adds a saved log, whose old name has later lines.
    pub(in crate::tail) fn rotated_log(&mut self, name: &str) -> Slot {
        let slot = self.log(name, "a line\n", 7);
        self.get(slot).rotation = Rotation::Superseded;
        slot
    }

    pub(in crate::tail) fn set_writers(&self, writers: Writers) {
        self.files.0.lock().writers = writers;
    }
}
