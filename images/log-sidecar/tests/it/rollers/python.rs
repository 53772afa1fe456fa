//! The handlers of Python's module `logging.handlers`.

use super::compare_program;

/// Writes each line of the standard input with a handler, and runs a command after every hundred lines.
const APPLICATION: &str = r#"
import logging, logging.handlers, subprocess, sys
handler, *command = sys.argv[1:]
handler = eval("logging.handlers." + handler)
handler.setFormatter(logging.Formatter("%(message)s"))
logger = logging.getLogger()
logger.addHandler(handler)
for number, line in enumerate(sys.stdin, 1):
    logger.warning(line.rstrip("\n"))
    if command and number % 100 == 0:
        subprocess.run(command, check=True)
"#;

/// Tests a handler, which is given as its call in Python.
fn compare_handler(handler: &str, command: &[&str]) {
    compare_program("app.log*", |logs| {
        let mut python = testing::needs::command("python3");
        python.current_dir(logs);
        python.args(["-c", APPLICATION, handler]).args(command);
        python
    });
}

#[test]
fn rotating_file_handler() {
    compare_handler(
        "RotatingFileHandler('app.log', maxBytes=4000, backupCount=20)",
        &[],
    );
}

/// With two backups, Python deletes most logs soon after they were written.
#[test]
fn rotating_file_handler_with_few_backups() {
    compare_handler(
        "RotatingFileHandler('app.log', maxBytes=8000, backupCount=2)",
        &[],
    );
}

#[test]
fn timed_rotating_file_handler() {
    compare_handler(
        "TimedRotatingFileHandler('app.log', when='S', backupCount=20)",
        &[],
    );
}

/// The handler opens a new log when another program has renamed the old one. `savelog` gives a log two names for a
/// moment, and compresses it when it is rotated again.
#[test]
fn watched_file_handler_with_savelog() {
    compare_handler(
        "WatchedFileHandler('app.log')",
        &["savelog", "-q", "-c", "20", "app.log"],
    );
}
