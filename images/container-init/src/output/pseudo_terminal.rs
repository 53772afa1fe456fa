//! Gives the program a terminal whose output can be copied, for `--logs tee` on a terminal.

use std::fs::File;
use std::io::{self, Read, Write};
use std::os::fd::{AsFd, OwnedFd};

use rustix::io::{FdFlags, fcntl_setfd};
use rustix::termios::{self, OptionalActions, OutputModes, Termios};

/// A terminal that stands between the program and the real terminal.
pub(super) struct PseudoTerminal {
    /// The real terminal.
    outer: File,
    /// The end that this process reads and writes.
    master: File,
    /// The settings that the real terminal had before [`PseudoTerminal::relay_input`].
    outer_settings: Option<Termios>,
}

impl PseudoTerminal {
    /// Opens a terminal with the settings and the size of `outer`. Also returns the end for the program.
    pub(super) fn open(outer: &File) -> io::Result<(Self, OwnedFd)> {
        let ends = nix::pty::openpty(None, None)?;
        fcntl_setfd(&ends.master, FdFlags::CLOEXEC)?;
        fcntl_setfd(&ends.slave, FdFlags::CLOEXEC)?;

        // The real terminal adds the carriage returns, also to the log lines of this process.
        let mut settings = termios::tcgetattr(outer)?;
        settings.output_modes.remove(OutputModes::OPOST);
        termios::tcsetattr(&ends.slave, OptionalActions::Now, &settings)?;

        let terminal = Self {
            outer: outer.try_clone()?,
            master: ends.master.into(),
            outer_settings: None,
        };
        terminal.copy_size();
        Ok((terminal, ends.slave))
    }

    /// A descriptor from which the output of the program is read.
    pub(super) fn reader(&self) -> io::Result<File> {
        self.master.try_clone()
    }

    pub(super) fn copy_size(&self) {
        // This fails only if the real terminal has been closed.
        let _ = termios::tcgetwinsize(&self.outer)
            .and_then(|size| termios::tcsetwinsize(&self.master, size));
    }

    /// Passes on all keys from the standard input unchanged, so that Ctrl-C and the echo are left to this terminal.
    pub(super) fn relay_input(&mut self) -> io::Result<()> {
        let input = File::from(io::stdin().as_fd().try_clone_to_owned()?);
        let master = self.master.try_clone()?;

        let settings = termios::tcgetattr(&self.outer)?;
        let mut raw = settings.clone();
        raw.make_raw();
        raw.output_modes = settings.output_modes;
        termios::tcsetattr(&self.outer, OptionalActions::Now, &raw)?;
        self.outer_settings = Some(settings);

        let thread = std::thread::Builder::new().name("stdin".to_owned());
        thread.spawn(move || copy_keys(input, master)).map(drop)
    }
}

impl Drop for PseudoTerminal {
    fn drop(&mut self) {
        if let Some(settings) = &self.outer_settings {
            // This fails only if the real terminal has been closed.
            let _ = termios::tcsetattr(&self.outer, OptionalActions::Now, settings);
        }
    }
}

/// Copies until one of the terminals is closed.
fn copy_keys(mut input: File, mut master: File) {
    let mut keys = [0; 1024];
    while let Ok(length @ 1..) = input.read(&mut keys) {
        if master.write_all(&keys[..length]).is_err() {
            return;
        }
    }
}
