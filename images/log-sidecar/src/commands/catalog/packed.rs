//! Packs the listing of a generation into a few bytes per object.

use std::collections::HashMap;
use std::rc::Rc;

use timestamps::WallMs;

/// Stands for a text in [`Texts`].
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub(super) struct TextId(u32);

/// The parts of keys, each stored once.
#[derive(Clone, Default)]
pub(super) struct Texts {
    texts: Vec<Rc<str>>,
    ids: HashMap<Rc<str>, TextId>,
}

/// An object without its directory.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub(super) struct Row {
    pub(super) start: u64,
    /// The file name, or only its extension if it begins with the offset as usual.
    pub(super) name: TextId,
    pub(super) bytes: u64,
    pub(super) stored_at: WallMs,
}

/// The sums over some objects.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(in crate::commands) struct Totals {
    pub(in crate::commands) objects: usize,
    /// How many of the objects are known only by these sums.
    pub(in crate::commands) omitted: usize,
    pub(in crate::commands) bytes: u64,
    pub(in crate::commands) last_upload: WallMs,
}

/// Totals, the names of seals, and the differences between rows, as numbers with seven bits in each byte.
#[derive(Clone)]
pub(super) struct Packed(Box<[u8]>);

/// Reads the numbers of a [`Packed`].
struct Numbers<'a>(&'a [u8]);

// === impl Texts ===

impl Texts {
    pub(super) fn id(&mut self, text: &str) -> TextId {
        if let Some(id) = self.ids.get(text) {
            return *id;
        }
        let id = TextId(self.texts.len() as u32);
        let text = Rc::from(text);
        self.texts.push(Rc::clone(&text));
        self.ids.insert(text, id);
        id
    }

    pub(super) fn text(&self, id: TextId) -> &str {
        &self.texts[id.0 as usize]
    }
}

// === impl Totals ===

impl Totals {
    pub(in crate::commands) fn of_object(bytes: u64, stored_at: WallMs) -> Self {
        Self {
            objects: 1,
            omitted: 0,
            bytes,
            last_upload: stored_at,
        }
    }
}

impl std::iter::Sum for Totals {
    fn sum<I: Iterator<Item = Self>>(parts: I) -> Self {
        parts.fold(Self::default(), |sum, part| Self {
            objects: sum.objects + part.objects,
            omitted: sum.omitted + part.omitted,
            bytes: sum.bytes.saturating_add(part.bytes),
            last_upload: sum.last_upload.max(part.last_upload),
        })
    }
}

// === impl Packed ===

impl Packed {
    /// The `rows` must be sorted.
    pub(super) fn new(totals: Totals, seals: &[TextId], rows: &[Row]) -> Self {
        let mut bytes = Vec::new();
        let mut push = |mut number: u64| {
            while number >= 0x80 {
                bytes.push(number as u8 | 0x80);
                number >>= 7;
            }
            bytes.push(number as u8);
        };
        push(totals.objects as u64);
        push(totals.omitted as u64);
        push(totals.bytes);
        push(totals.last_upload.ticks());
        push(seals.len() as u64);
        for seal in seals {
            push(seal.0.into());
        }

        let mut start = 0;
        let mut stored_at = totals.last_upload;
        for row in rows {
            push(row.start - start);
            push(row.name.0.into());
            push(row.bytes);
            // Close times differ in their low bits, whichever of them is earlier.
            push(row.stored_at.ticks() ^ stored_at.ticks());
            start = row.start;
            stored_at = row.stored_at;
        }
        Self(bytes.as_slice().into())
    }

    pub(super) fn size(&self) -> usize {
        self.0.len()
    }

    pub(super) fn totals(&self) -> Totals {
        Numbers(&self.0).totals()
    }

    pub(super) fn seals(&self) -> Vec<TextId> {
        let mut numbers = Numbers(&self.0);
        numbers.totals();
        numbers.seals()
    }

    pub(super) fn rows(&self) -> impl Iterator<Item = Row> {
        let mut numbers = Numbers(&self.0);
        let totals = numbers.totals();
        numbers.seals();
        let mut start = 0;
        let mut stored_at = totals.last_upload;
        (totals.omitted..totals.objects).map(move |_| {
            start += numbers.read();
            let name = TextId(numbers.read() as u32);
            let bytes = numbers.read();
            stored_at = WallMs::new(stored_at.ticks() ^ numbers.read());
            Row {
                start,
                name,
                bytes,
                stored_at,
            }
        })
    }
}

// === impl Numbers ===

impl Numbers<'_> {
    fn read(&mut self) -> u64 {
        let mut number = 0;
        let mut shift = 0;
        while let [byte, rest @ ..] = self.0 {
            self.0 = rest;
            number |= u64::from(byte & 0x7f) << shift;
            shift += 7;
            if *byte < 0x80 {
                break;
            }
        }
        number
    }

    fn totals(&mut self) -> Totals {
        Totals {
            objects: self.read() as usize,
            omitted: self.read() as usize,
            bytes: self.read(),
            last_upload: WallMs::new(self.read()),
        }
    }

    fn seals(&mut self) -> Vec<TextId> {
        (0..self.read())
            .map(|_| TextId(self.read() as u32))
            .collect()
    }
}
