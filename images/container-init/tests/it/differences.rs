//! The cases in which container-init differs from tini, dumb-init or catatonit. A comparison must name one of them to
//! expect different results, and the compiler reports a case that no comparison names.

/// The first cell of a row in the table of differences in `docs/migrate/tini.md`.
#[derive(Clone, Copy)]
pub(crate) struct Difference(
    #[expect(dead_code, reason = "the text only links a comparison to the manual")] &'static str,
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
    FAULT_SIGNALS = "Another process sends SIGILL, SIGTRAP, SIGABRT, SIGBUS, SIGFPE, SIGSEGV, SIGSYS, SIGTTIN or SIGTTOU";
    BLOCKED_SIGNALS = "The program's blocked signals";
    IGNORED_SIGNALS = "SIGPIPE or SIGCHLD is ignored at startup";
    CLOSED_STREAM = "stdin, stdout or stderr is closed at startup";
    SOCKET_ACTIVATION = "Socket activation (`LISTEN_PID`)";
    LATE_FLAGS = "`tini ls -l`";
    SIGNAL_NAMES = "A signal in `tini -p` or `dumb-init -r`";
    TINI_VERBOSE = "`tini -v`";
    TINI_WARNING = "tini is not PID 1 and has no `-s`";
    DUMB_INIT_TERMINAL = "dumb-init is the first process on a terminal";
    DUMB_INIT_ORPHANS = "dumb-init is not PID 1";
}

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
