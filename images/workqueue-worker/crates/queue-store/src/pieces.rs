//! Stores large records in pieces, so that no value on a Redis server grows with the size of a join.
//!
//! A record with pieces only has their number. A piece that stays equal is not written again. The input files of an
//! item come before its state, so a change of the state writes only the last pieces.

use anyhow::{Context, Result};
use queue::records::{LAST_KEY, Record, Records};

/// Size of the largest value. The lowest limit that a Redis server can have for values is 1 MiB.
const PIECE_BYTES: usize = 256 * 1024;
/// Beginning of a record that has pieces. Their number follows.
const MARK: &[u8] = b"\0pieces ";
/// Greater than all keys, including those of pieces.
pub(crate) const END_OF_PIECES: &[u8] = &[0xff, 0xff];

/// Shows whole records, and keeps the large ones in pieces.
pub(crate) struct Pieces<'a> {
    stored: &'a mut dyn Records,
    /// While this is false, a change need not look for old pieces.
    may_have_pieces: bool,
}

impl<'a> Pieces<'a> {
    pub(crate) fn new(stored: &'a mut dyn Records) -> Result<Self> {
        Ok(Self {
            may_have_pieces: has_pieces(stored)?,
            stored,
        })
    }

    /// Returns the whole value of a record from its stored one.
    fn join(&self, key: &[u8], value: Vec<u8>) -> Result<Vec<u8>> {
        let Some(count) = piece_count(&value) else {
            return Ok(value);
        };
        let mut whole = Vec::new();
        for number in 0..count {
            let piece = self.stored.get(&piece_key(key, number))?;
            whole.extend(piece.with_context(|| {
                let key = String::from_utf8_lossy(key);
                format!("the record {key} of the queue is damaged: a piece of it is missing")
            })?);
        }
        Ok(whole)
    }

    /// Removes the pieces of a record from the number `first` on.
    fn remove_pieces(&mut self, key: &[u8], first: u32) -> Result<()> {
        if !self.may_have_pieces {
            return Ok(());
        }
        let count = self.stored.get(key)?.and_then(|value| piece_count(&value));
        for number in first..count.unwrap_or(0) {
            self.stored.remove(&piece_key(key, number))?;
        }
        Ok(())
    }
}

impl Records for Pieces<'_> {
    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>> {
        let value = self.stored.get(key)?;
        value.map(|value| self.join(key, value)).transpose()
    }

    fn put(&mut self, key: &[u8], value: &[u8]) -> Result<()> {
        if value.len() <= PIECE_BYTES && piece_count(value).is_none() {
            self.remove_pieces(key, 0)?;
            return self.stored.put(key, value);
        }

        let count = u32::try_from(value.len().div_ceil(PIECE_BYTES))?;
        self.remove_pieces(key, count)?;
        self.may_have_pieces = true;
        for (number, piece) in (0..).zip(value.chunks(PIECE_BYTES)) {
            let key = piece_key(key, number);
            if self.stored.get(&key)?.as_deref() != Some(piece) {
                self.stored.put(&key, piece)?;
            }
        }
        self.stored.put(key, &[MARK, &count.to_be_bytes()].concat())
    }

    fn remove(&mut self, key: &[u8]) -> Result<()> {
        self.remove_pieces(key, 0)?;
        self.stored.remove(key)
    }

    fn scan(&self, from: &[u8], to: &[u8], limit: usize) -> Result<Vec<Record>> {
        let mut records = self.stored.scan(from, to.min(LAST_KEY), limit)?;
        for (key, value) in &mut records {
            *value = self.join(key, std::mem::take(value))?;
        }
        Ok(records)
    }
}

/// Whether any of these stored records has pieces.
pub(crate) fn has_pieces(stored: &dyn Records) -> Result<bool> {
    Ok(!stored.scan(LAST_KEY, END_OF_PIECES, 1)?.is_empty())
}

/// Whether this is the key of a piece.
pub(crate) fn is_piece(key: &[u8]) -> bool {
    key.starts_with(LAST_KEY)
}

fn piece_key(key: &[u8], number: u32) -> Vec<u8> {
    [LAST_KEY, key, &number.to_be_bytes()].concat()
}

/// The number of pieces that a stored value stands for. `None` if it is an ordinary value.
fn piece_count(value: &[u8]) -> Option<u32> {
    let count = value.strip_prefix(MARK)?.try_into().ok()?;
    Some(u32::from_be_bytes(count))
}

#[cfg(test)]
mod tests {
    use queue::records::MemoryRecords;

    use super::*;
    use crate::recorder::Recorder;

    #[test]
    fn a_record_of_any_size_is_read_whole_and_leaves_no_pieces() {
        let mut stored = MemoryRecords::default();
        let sizes = [3 * PIECE_BYTES + 1, PIECE_BYTES + 1, PIECE_BYTES, 0];
        let mut values =
            Vec::from(sizes.map(|size| (0..size).map(|at| (at % 251) as u8).collect()));
        values.push([MARK, &[0, 0, 0, 9]].concat());

        for (value, stored_count) in values.into_iter().zip([5, 3, 1, 1, 2]) {
            let mut records = Pieces::new(&mut stored).unwrap();
            records.put(b"key", &value).unwrap();
            assert!(records.get(b"key").unwrap().as_ref() == Some(&value));
            assert!(records.scan(&[], END_OF_PIECES, 9).unwrap() == [(b"key".to_vec(), value)]);
            assert_eq!(stored.0.len(), stored_count);
            assert!(stored.0.values().all(|value| value.len() <= PIECE_BYTES));
        }
        Pieces::new(&mut stored).unwrap().remove(b"key").unwrap();
        assert!(stored.0.is_empty());
    }

    #[test]
    fn a_change_at_the_end_of_a_record_writes_only_its_last_piece() {
        let mut stored = MemoryRecords::default();
        let mut value = vec![1; 4 * PIECE_BYTES + 1];
        let mut records = Pieces::new(&mut stored).unwrap();
        records.put(b"key", &value).unwrap();

        value.push(2);
        let mut recorder = Recorder::new(&mut stored);
        let mut records = Pieces::new(&mut recorder).unwrap();
        records.put(b"key", &value).unwrap();
        let keys: Vec<_> = recorder.changes.into_keys().collect();
        assert_eq!(keys, [b"key".to_vec(), piece_key(b"key", 4)]);
    }
}
