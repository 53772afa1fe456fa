//! Creates the pipes or the terminal to which the program writes with `--logs tee` or `--logs-dir`.

use std::fs::File;
use std::io::{self, IsTerminal};
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::os::unix::fs::{FileTypeExt, MetadataExt};

use rustix::fs::{Mode, fchmod};

use super::pseudo_terminal::PseudoTerminal;

/// The standard streams that the program gets in place of those of this process.
#[derive(Default)]
pub(crate) struct Streams {
    /// A terminal that must become the controlling terminal of the program.
    input: Option<OwnedFd>,
    /// Standard output and error. A single descriptor stands for both.
    outputs: Vec<OwnedFd>,
    terminals: Vec<PseudoTerminal>,
}

/// How the program gets what is typed into this process's terminal.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum TerminalInput {
    /// This process may read it, and pass it on to a terminal of the program.
    Relayed,
    /// The program keeps the standard input of this process.
    Inherited,
}

/// A stream of the program, and where it is copied to.
pub(super) struct Route {
    pub(super) source: File,
    pub(super) destination: File,
    pub(super) kind: DestinationKind,
}

/// The kind of file to which a stream is copied.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum DestinationKind {
    Pipe,
    /// A pipe that gets the log of this process too.
    PipeWithLog,
    Other,
}

impl Streams {
    /// Returns the streams, and the routes of standard output and error. If both lead to the same place, they share one
    /// route, which keeps their lines whole and in order.
    pub(super) fn open(input: TerminalInput) -> io::Result<(Self, Vec<Route>)> {
        let stdout = duplicate(io::stdout())?;
        let stderr = duplicate(io::stderr())?;
        let mut streams = Self::default();
        let mut routes = Vec::new();

        if !is_same_place(&stdout, &stderr) {
            routes.push(streams.add(stdout, input)?);
        }
        let mut last = streams.add(stderr, input)?;
        if last.kind == DestinationKind::Pipe {
            last.kind = DestinationKind::PipeWithLog;
        }
        routes.push(last);
        Ok((streams, routes))
    }

    /// Standard input, output and error for the program. `None` leaves ours to it.
    pub(crate) fn descriptors(&self) -> [Option<BorrowedFd<'_>>; 3] {
        let all = [
            self.input.as_ref(),
            self.outputs.first(),
            self.outputs.last(),
        ];
        all.map(|stream| stream.map(AsFd::as_fd))
    }

    /// Whether the program's standard input is a terminal of its own.
    pub(crate) fn has_own_terminal(&self) -> bool {
        self.input.is_some()
    }

    /// Passes on a new size of the real terminal.
    pub(crate) fn copy_size(&self) {
        self.terminals.iter().for_each(PseudoTerminal::copy_size);
    }

    fn add(&mut self, destination: File, input: TerminalInput) -> io::Result<Route> {
        let (source, writer) = match self.open_terminal(&destination, input)? {
            Some(ends) => ends,
            None => {
                let (reader, writer) = io::pipe()?;
                (OwnedFd::from(reader).into(), writer.into())
            }
        };
        // Programs that change their user open /dev/stdout again, which needs the permission of the pipe.
        let _ = fchmod(&writer, Mode::from_raw_mode(0o622));
        self.outputs.push(writer);
        let kind = if destination.metadata()?.file_type().is_fifo() {
            DestinationKind::Pipe
        } else {
            DestinationKind::Other
        };
        Ok(Route {
            source,
            destination,
            kind,
        })
    }

    /// Returns the ends for reading and for writing. `None` if the destination is not a terminal, or if the container
    /// has no `/dev/ptmx`.
    fn open_terminal(
        &mut self,
        destination: &File,
        input: TerminalInput,
    ) -> io::Result<Option<(File, OwnedFd)>> {
        if !destination.is_terminal() {
            return Ok(None);
        }
        let Ok((mut terminal, writer)) = PseudoTerminal::open(destination) else {
            return Ok(None);
        };
        let reader = terminal.reader()?;
        if input == TerminalInput::Relayed && is_same_place(&duplicate(io::stdin())?, destination) {
            self.input = Some(writer.try_clone()?);
            terminal.relay_input()?;
        }
        self.terminals.push(terminal);
        Ok(Some((reader, writer)))
    }
}

fn duplicate(stream: impl AsFd) -> io::Result<File> {
    stream.as_fd().try_clone_to_owned().map(File::from)
}

/// Whether a reader gets the bytes of both files as one stream. `/dev/null` has no reader.
fn is_same_place(first: &File, second: &File) -> bool {
    let (Ok(one), Ok(other)) = (first.metadata(), second.metadata()) else {
        return false;
    };
    let has_reader = !one.file_type().is_char_device() || first.is_terminal();
    has_reader && one.dev() == other.dev() && one.ino() == other.ino()
}
