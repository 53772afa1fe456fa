//! Lets descriptors 1 and 2 of this process lead where those of the program do. Many images write their logs to
//! `/proc/1/fd/1`, which would otherwise bypass `--logs-dir`.

use std::io;
use std::os::fd::{AsFd, OwnedFd};
use std::sync::Arc;

use management::logging;
use rustix::stdio::{dup2_stderr, dup2_stdout};

use super::Streams;
use crate::log_file::LogFile;

/// The original descriptors. Dropping this puts them back, so that the program's streams can reach their end.
pub(crate) struct Redirect {
    stdout: OwnedFd,
    stderr: OwnedFd,
}

impl Redirect {
    /// The log of this process goes directly to the original descriptor and to `log_file`. So it cannot get into the
    /// middle of a line of the program, and needs no thread that copies it.
    pub(crate) fn to(streams: &Streams, log_file: Arc<LogFile>) -> io::Result<Self> {
        let redirect = Self {
            stdout: io::stdout().as_fd().try_clone_to_owned()?,
            stderr: io::stderr().as_fd().try_clone_to_owned()?,
        };
        let stderr = redirect.stderr.try_clone()?.into();
        logging::move_stderr(stderr, move |line| log_file.push_own(line));

        if let [_, Some(stdout), Some(stderr)] = streams.descriptors() {
            dup2_stdout(stdout)?;
            dup2_stderr(stderr)?;
        }
        Ok(redirect)
    }
}

impl Drop for Redirect {
    fn drop(&mut self) {
        // Both descriptors are open, so neither call can fail.
        let _ = dup2_stdout(&self.stdout);
        let _ = dup2_stderr(&self.stderr);
    }
}
