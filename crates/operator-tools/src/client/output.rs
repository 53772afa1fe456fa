//! The files that `ctl` reads and writes. The name `-` stands for the standard input or output.

use std::fs::{self, File};
use std::io::{self, IsTerminal, Write};
use std::os::fd::AsFd;
use std::path::{Path, PathBuf};

use super::{Failure, note};

/// A file that is being written. An existing file is replaced only when the new one is complete.
pub(crate) struct Output {
    file: File,
    path: PathBuf,
    /// The name of the incomplete file; `None` for a pipe or a device, which is written directly.
    part: Option<PathBuf>,
}

/// Prints a line to the standard output.
pub(crate) fn print(line: &str) -> Result<(), Failure> {
    writeln!(io::stdout(), "{line}").map_err(|error| match error.kind() {
        io::ErrorKind::BrokenPipe => Failure::OutputClosed,
        _ => failed(Path::new("-"), &error),
    })
}

/// Opens a file for reading.
pub(crate) fn open(path: &Path) -> Result<File, Failure> {
    let file = if path == "-" {
        io::stdin().as_fd().try_clone_to_owned().map(File::from)
    } else if path.is_dir() {
        Err(io::ErrorKind::IsADirectory.into())
    } else {
        File::open(path)
    };
    file.map_err(|error| Failure::Usage(format!("reading {} failed: {error}", path.display())))
}

impl Output {
    /// Creates the file at once, so that a wrong name is noticed before any long work.
    pub(crate) fn create(path: &Path) -> Result<Self, Failure> {
        if path == "-" && io::stdout().is_terminal() {
            return Err(Failure::Usage(
                "the output is not text, and a terminal would damage it; redirect it to a file, and run \
                 `docker exec` without -t".to_owned(),
            ));
        }
        Self::open(path).map_err(|error| {
            Failure::Usage(format!(
                "creating {} failed: {error}; the name - writes to the standard output instead",
                path.display()
            ))
        })
    }

    fn open(path: &Path) -> io::Result<Self> {
        let direct = |file| Self {
            file,
            path: path.to_owned(),
            part: None,
        };
        if path == "-" || path == "/dev/stdout" {
            return Ok(direct(io::stdout().as_fd().try_clone_to_owned()?.into()));
        }
        if path.metadata().is_ok_and(|it| !it.is_file()) {
            return Ok(direct(File::options().write(true).open(path)?));
        }

        // If the name is a link, the file behind it is replaced.
        let path = path.canonicalize().unwrap_or_else(|_| path.to_owned());
        let part = path.with_added_extension("ctl.part");
        // A state or a log may have data that other users must not read.
        let file = durable_files::create_temporary(&part, 0o600)?;
        Ok(Self {
            file,
            path,
            part: Some(part),
        })
    }

    pub(crate) fn write(&mut self, bytes: &[u8]) -> Result<(), Failure> {
        self.file
            .write_all(bytes)
            .map_err(|error| failed(&self.path, &error))
    }

    pub(crate) fn finish(mut self) -> Result<(), Failure> {
        let Some(part) = &self.part else {
            return Ok(());
        };
        self.file
            .try_clone()
            .and_then(|file| durable_files::replace(file, part, &self.path))
            .map_err(|error| failed(&self.path, &error))?;
        self.part = None;
        note(&format!("wrote {}", self.path.display()));
        Ok(())
    }
}

impl Drop for Output {
    fn drop(&mut self) {
        if let Some(part) = &self.part {
            // The command has failed already, and reports that.
            let _ = fs::remove_file(part);
        }
    }
}

fn failed(path: &Path, error: &io::Error) -> Failure {
    if path == "-" {
        return Failure::Refused(format!("writing to the standard output failed: {error}"));
    }
    Failure::Refused(format!("writing {} failed: {error}", path.display()))
}
