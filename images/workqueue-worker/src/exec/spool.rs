//! Keeps all bytes of a stream, however many there are: the first ones in memory, the others in a file.

use std::fs::{self, File};
use std::io::{self, Seek, SeekFrom, Write};
use std::path::PathBuf;

/// Most commands print less, and need no file.
const MEMORY_BYTES_MAX: usize = 256 * 1024;

#[derive(Debug)]
pub(crate) struct Spool {
    memory: Vec<u8>,
    /// The bytes that come after those in memory.
    file: Option<File>,
    /// Where the file is made.
    dir: PathBuf,
    last: Option<u8>,
}

// === impl Spool ===

impl Spool {
    pub(super) fn new(dir: PathBuf) -> Self {
        Self {
            memory: Vec::new(),
            file: None,
            dir,
            last: None,
        }
    }

    /// Adds bytes to the end.
    ///
    /// # Errors
    /// The disk is full or broken.
    pub(super) fn push(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.last = bytes.last().copied().or(self.last);
        if self.file.is_none() && self.memory.len() + bytes.len() <= MEMORY_BYTES_MAX {
            self.memory.extend(bytes);
            return Ok(());
        }
        let file = match &mut self.file {
            Some(file) => file,
            None => self.file.insert(nameless_file(&self.dir.join("spool"))?),
        };
        file.write_all(bytes)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.last.is_none()
    }

    /// Whether the cursor of a terminal is at the beginning of a line after these bytes.
    pub(crate) fn ends_line(&self) -> bool {
        self.last.is_none_or(|byte| byte == b'\n')
    }

    /// Writes all bytes to another place.
    ///
    /// # Errors
    /// Reading the file failed, or writing to the other place.
    pub(crate) fn copy_to(&self, writer: &mut impl Write) -> io::Result<()> {
        writer.write_all(&self.memory)?;
        if let Some(mut file) = self.file.as_ref() {
            file.seek(SeekFrom::Start(0))?;
            io::copy(&mut file, writer)?;
        }
        writer.flush()
    }
}

/// A file that is gone when it is closed, also after a crash.
fn nameless_file(path: &std::path::Path) -> io::Result<File> {
    let file = File::options()
        .read(true)
        .write(true)
        .create_new(true)
        .open(path)?;
    fs::remove_file(path)?;
    Ok(file)
}

#[cfg(test)]
mod tests {
    use super::{MEMORY_BYTES_MAX, Spool};

    #[test]
    fn spooled_bytes_are_read_back_in_order() {
        let dir = tempfile::tempdir().unwrap();
        let all: Vec<u8> = (0..3 * MEMORY_BYTES_MAX)
            .map(|at| (at % 251) as u8)
            .collect();
        for length in [0, 10, MEMORY_BYTES_MAX, MEMORY_BYTES_MAX + 1, all.len()] {
            let mut spool = Spool::new(dir.path().to_owned());
            for chunk in all[..length].chunks(1000) {
                spool.push(chunk).unwrap();
            }
            let mut copy = Vec::new();
            spool.copy_to(&mut copy).unwrap();
            assert!(copy == all[..length], "{length} bytes");
            assert_eq!(std::fs::read_dir(dir.path()).unwrap().count(), 0);
        }
    }
}
