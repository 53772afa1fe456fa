//! The cases in which container-init differs from tini, dumb-init or catatonit. A comparison must name one of them to
//! expect different results, and the compiler reports a case that no comparison names.

/// A case that the manual lists, by the first cell of its row in `docs/migrate/tini.md`, or a rare one, described here.
#[derive(Clone, Copy)]
pub(crate) struct Difference(
    #[expect(dead_code, reason = "the text only explains a comparison")] &'static str,
);

macro_rules! differences {
    ($($name:ident = $case:literal;)*) => {
        $(pub(crate) const $name: Difference = Difference($case);)*
        const CASES: &[&str] = &[$($case),*];
    };
}

differences! {
    NOT_STARTED = "The program cannot be started";
    NO_PATH = "`PATH` is not set";
    INIT_KILLED = "The init process gets SIGKILL and is not PID 1";
    SOCKET_ACTIVATION = "Socket activation (`LISTEN_PID`)";
    LATE_FLAGS = "`tini ls -l`";
    DUMB_INIT_ORPHANS = "dumb-init is not PID 1";
}

pub(crate) const FAULT_SIGNALS: Difference = Difference(
    "Signals such as SIGSEGV or SIGTTIN from another process are forwarded, unlike with tini and catatonit",
);
pub(crate) const BLOCKED_SIGNALS: Difference = Difference(
    "The program starts without blocked signals, whereas tini and catatonit pass theirs on",
);
pub(crate) const IGNORED_SIGNALS: Difference = Difference(
    "An ignored SIGPIPE or SIGCHLD is reset; with an ignored SIGCHLD, tini and catatonit miss the program's exit",
);
pub(crate) const CLOSED_STREAM: Difference =
    Difference("A closed stdin, stdout or stderr is opened as /dev/null");
pub(crate) const SIGNAL_NAMES: Difference =
    Difference("`tini -p` and `dumb-init -r` take any name or number of a signal");
pub(crate) const TINI_VERBOSE: Difference =
    Difference("`tini -v` logs to stderr instead of stdout, in other words");
pub(crate) const TINI_WARNING: Difference =
    Difference("As tini without `-s`, a process that is not PID 1 does not warn");
pub(crate) const DUMB_INIT_TERMINAL: Difference = Difference(
    "As the first process on a terminal, dumb-init gives the program a foreground group instead of a session",
);

#[test]
fn the_manual_lists_exactly_these_differences() {
    let page = testing::readme::read("docs/migrate/tini.md");
    let (_, table) = page
        .split_once("| Case | container-init | The original |\n")
        .unwrap();
    let cases: Vec<&str> = table
        .lines()
        .skip(1)
        .take_while(|line| line.starts_with('|'))
        .map(|row| row.split('|').nth(1).unwrap().trim())
        .collect();
    assert_eq!(cases, CASES);
}
