//! Keeps the [`Record`] in the locked directory. Only the holder of the lock uses the file.
//!
//! The file is overwritten in place, so it needs neither free space nor a writable directory once it exists. No
//! failure stops the job.

use std::fs::File;
use std::io::{self, Read};
use std::os::fd::{BorrowedFd, OwnedFd};
use std::os::unix::fs::FileExt;

use management::LoggedReasons;
use rustix::fs::{Mode, OFlags, fchmod, fsync, openat};
use rustix::io::Errno;
use tracing::warn;

use super::record::Record;

const NAME: &str = "last-run";
/// The size of a sector, which a disk writes completely or not at all. Only a very long schedule needs more.
const RECORD_BYTES: usize = 512;
const FILE_BYTES_MAX: u64 = 64 * 1024;
/// A link or a named pipe in place of the file must neither redirect nor block the job.
const FLAGS: OFlags = OFlags::NOFOLLOW
    .union(OFlags::NONBLOCK)
    .union(OFlags::CLOEXEC);
/// The next deployment may have another user. Any user who can open the directory can block the job anyway.
const MODE: Mode = Mode::from_raw_mode(0o666);

pub(super) struct RecordFile {
    /// Opened again, so that it does not hold the lock.
    directory: Result<OwnedFd, Errno>,
    logged_reasons: LoggedReasons,
}

impl RecordFile {
    pub(super) fn beside(lock: BorrowedFd<'_>) -> Self {
        Self {
            directory: openat(lock, ".", FLAGS | OFlags::DIRECTORY, Mode::empty()),
            logged_reasons: LoggedReasons::default(),
        }
    }

    /// Returns `None` if there is no usable record.
    pub(super) fn load(&self) -> Option<Record> {
        let error = match self.read() {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return None,
            Err(error) => error.to_string(),
            // The volume was full when the file was created.
            Ok(bytes) if bytes.is_empty() => return None,
            Ok(bytes) => match Record::parse(&bytes) {
                Ok(record) => return Some(record),
                Err(error) => error.to_string(),
            },
        };
        warn!(
            file = NAME,
            error,
            remedy = "check the result of the last run yourself; the record is replaced",
            "the record in the directory of --lock cannot be read"
        );
        None
    }

    /// Returns whether the record is on the disk.
    pub(super) fn save(&mut self, record: &Record) -> bool {
        let Err(error) = self.write(record) else {
            self.logged_reasons.clear();
            return true;
        };
        if self.logged_reasons.is_new(&error.to_string()) {
            warn!(
                file = NAME,
                %error,
                remedy = "free space on that volume, and let every user write to the directory and the file",
                "the record in the directory of --lock cannot be written; the job runs, but a restart forgets its results"
            );
        }
        false
    }

    fn directory(&self) -> Result<&OwnedFd, Errno> {
        self.directory.as_ref().map_err(|error| *error)
    }

    fn read(&self) -> io::Result<Vec<u8>> {
        let file = File::from(openat(self.directory()?, NAME, FLAGS, Mode::empty())?);
        let mut bytes = Vec::new();
        file.take(FILE_BYTES_MAX).read_to_end(&mut bytes)?;
        Ok(bytes)
    }

    fn write(&self, record: &Record) -> io::Result<()> {
        let mut bytes = serde_json::to_vec(record)?;
        bytes.resize(bytes.len().max(RECORD_BYTES - 1), b' ');
        bytes.push(b'\n');

        let file = self.open_or_create()?;
        file.write_all_at(&bytes, 0)?;
        file.set_len(bytes.len() as u64)?;
        file.sync_data()
    }

    /// With `fs.protected_regular`, `O_CREAT` fails for the file of another user, so it is only the second attempt.
    fn open_or_create(&self) -> io::Result<File> {
        let directory = self.directory()?;
        let flags = FLAGS | OFlags::WRONLY;
        match openat(directory, NAME, flags, Mode::empty()) {
            Err(Errno::NOENT) => {}
            existing => return Ok(existing?.into()),
        }
        let file = openat(directory, NAME, flags | OFlags::CREATE | OFlags::EXCL, MODE)?;
        // Some file systems have neither modes nor a way to sync a directory.
        let _ = fchmod(&file, MODE);
        let _ = fsync(directory);
        Ok(file.into())
    }
}
