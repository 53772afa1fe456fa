//! Recognises the logs that were saved together with their [leading hole](super::hole).
//!
//! Versions up to 224771a saved the zeros, so their offsets count from the first byte of the file. Later versions count
//! from the end of the hole. No record says which form it has, but its windows match the file in only one of them. A log
//! keeps its form to its end, and so do its copies, because only the content decides.

use std::collections::BTreeMap;
use std::io;

use parking_lot::Mutex;
use tailing::disk::{WINDOW_BYTES, Window};

/// The zeros at the beginning of a file.
pub(super) struct Hole {
    pub(super) length: u64,
    /// The first kilobyte of text after the zeros, or less if the file ends there.
    pub(super) text: Vec<u8>,
}

/// The windows at both ends of the saved part of a log.
#[derive(Clone, Copy)]
pub(super) struct SavedPart {
    pub(super) signature: Window,
    pub(super) tail: Window,
}

/// Decides for each hole whether the offsets of its file include it.
#[derive(Default)]
pub(super) struct SavedHoles {
    /// Whether every hole is included, to compare a file with the objects in the store.
    includes_all: bool,
    parts: Mutex<Vec<SavedPart>>,
    /// The text after each hole that was found to be saved, by the length of the hole. It identifies copies that are
    /// still being written.
    recognised: Mutex<BTreeMap<u64, Vec<Window>>>,
}

/// Changes whenever [`SavedHoles`] learns of a log, which makes its earlier decisions stale.
#[derive(Clone, Copy, Default, PartialEq)]
pub(super) struct Revision(u32);

/// Where the offsets of a record begin.
#[derive(Clone, Copy, Eq, Ord, PartialEq, PartialOrd)]
enum Form {
    WithHole,
    AfterHole,
}

// === impl SavedHoles ===

impl SavedHoles {
    pub(super) fn all() -> Self {
        Self {
            includes_all: true,
            ..Self::default()
        }
    }

    pub(super) fn add(&self, part: SavedPart) {
        self.parts.lock().push(part);
    }

    pub(super) fn revision(&self) -> Revision {
        Revision(self.parts.lock().len() as u32)
    }

    /// Whether the offsets of a file include its hole. `read_at` reads the file with its zeros, in ascending order.
    pub(super) fn includes(
        &self,
        hole: &Hole,
        mut read_at: impl FnMut(&mut [u8], u64) -> io::Result<usize>,
    ) -> io::Result<bool> {
        let is_recognised = self
            .recognised
            .lock()
            .get(&hole.length)
            .is_some_and(|signatures| {
                signatures
                    .iter()
                    .any(|signature| begins_with(&hole.text, *signature))
            });
        if self.includes_all || is_recognised {
            return Ok(true);
        }
        let candidates = self.candidates(hole);
        if candidates
            .iter()
            .all(|(_, form, _)| *form == Form::AfterHole)
        {
            return Ok(false);
        }

        // If the file was saved in both forms, the record that reaches further wins.
        let mut furthest = Form::AfterHole;
        for (end, form, tail) in candidates {
            let length = tail.end.min(WINDOW_BYTES);
            let mut bytes = vec![0; length as usize];
            if read_at(&mut bytes, end - length)? < bytes.len() {
                break;
            }
            if Window::over(tail.end, &bytes) == tail {
                furthest = form;
            }
        }
        if furthest == Form::WithHole {
            let signature = Window::over(hole.text.len() as u64, &hole.text);
            self.recognised
                .lock()
                .entry(hole.length)
                .or_default()
                .push(signature);
        }
        Ok(furthest == Form::WithHole)
    }

    /// The last windows of the logs that begin like this file, sorted by the position in the file at which they end.
    fn candidates(&self, hole: &Hole) -> Vec<(u64, Form, Window)> {
        let mut with_zeros = vec![0; hole.length.min(WINDOW_BYTES) as usize];
        with_zeros.extend(&hole.text);

        // Most signatures have the same length, so each length is hashed once.
        let mut signatures = BTreeMap::new();
        let mut candidates = Vec::new();
        for SavedPart { signature, tail } in self.parts.lock().iter().copied() {
            let [with_hole, after_hole] = *signatures.entry(signature.end).or_insert_with(|| {
                [&with_zeros, &hole.text].map(|it| signature_of(it, signature.end))
            });
            if with_hole == Some(signature) && tail.end > hole.length {
                candidates.push((tail.end, Form::WithHole, tail));
            } else if after_hole == Some(signature) {
                candidates.push((hole.length + tail.end, Form::AfterHole, tail));
            }
        }
        candidates.sort_by_key(|(end, form, _)| (*end, *form));
        candidates
    }
}

fn signature_of(bytes: &[u8], end: u64) -> Option<Window> {
    Some(Window::over(end, bytes.get(..end as usize)?))
}

fn begins_with(bytes: &[u8], signature: Window) -> bool {
    signature_of(bytes, signature.end) == Some(signature)
}
