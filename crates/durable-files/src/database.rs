//! Cleans up after an interrupted creation of a redb database.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;

/// Size of the page with the header. All records are on later pages.
const PAGE_BYTES: usize = 4096;
/// redb writes the first bytes of a new file last, and never opens a file without them.
const MAGIC_BYTES: usize = 8;

/// Empties a redb database whose creation was interrupted. A file that has anything but a header stays as it is.
///
/// The caller must keep other processes from creating the database meanwhile.
///
/// # Errors
/// The file cannot be read or truncated.
pub fn discard_unfinished_database(database: &File) -> io::Result<()> {
    let mut page = [0; PAGE_BYTES];
    let length = database.metadata()?.len();
    for offset in (0..length).step_by(PAGE_BYTES) {
        let read = database.read_at(&mut page, offset)?;
        let checked = if offset == 0 { MAGIC_BYTES } else { read };
        if page[..checked].iter().any(|byte| *byte != 0) {
            return Ok(());
        }
    }
    database.set_len(0)
}
