//! The command lines and variables of tini, dumb-init and catatonit, for links with their names.
//!
//! Under these names there is no management interface, and no program is ever killed after a grace period.

use std::collections::VecDeque;
use std::ffi::OsString;
use std::path::Path;

use super::{Config, JobControl, Target, Verbosity, values};
use crate::signal::{self, Signal};
use crate::spawn::Isolation;

/// The names of the links that `install` creates.
pub(crate) const NAMES: [&str; 3] = ["tini", "dumb-init", "catatonit"];

const LICENCE: &str = "This is container-init, which has the licence Apache-2.0.";

const TINI_HELP: &str = "\
Usage: tini [OPTIONS] [--] PROGRAM [ARGUMENTS]

This is container-init with the command line of tini.

  -s         Adopt orphans even if this is not PID 1 [variable: TINI_SUBREAPER]
  -g         Send signals to the whole process group [variable: TINI_KILL_PROCESS_GROUP]
  -p SIGNAL  Receive this signal when the parent process exits
  -e CODE    Exit with 0 if the program exits with this code
  -w         Report each orphan that is reaped
  -v         Report all events [variable: TINI_VERBOSITY=2]
  -l         Show the licence
  -h         Show this text
  --version  Show the version of tini that is imitated";

const DUMB_INIT_HELP: &str = "\
Usage: dumb-init [OPTIONS] [--] PROGRAM [ARGUMENTS]

This is container-init with the command line of dumb-init.

  -c, --single-child  Send signals only to the program's first process [variable: DUMB_INIT_SETSID=0]
  -r, --rewrite A:B   Forward signal A as signal B; with B = 0, drop it
  -v, --verbose       Report all events [variable: DUMB_INIT_DEBUG=1]
  -h, --help          Show this text
  -V, --version       Show the version of dumb-init that is imitated";

const CATATONIT_HELP: &str = "\
Usage: catatonit [OPTIONS] [--] PROGRAM [ARGUMENTS]

This is container-init with the command line of catatonit.

  -g             Send signals to the whole process group
  -P             Run no program, and only reap orphans until SIGTERM or SIGINT arrives
  -L             Show the licence
  -h             Show this text
  -V, --version  Show the version of catatonit that is imitated";

/// A replaced tool.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Tool {
    Tini,
    DumbInit,
    Catatonit,
}

/// A text to print instead of running a program.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Message {
    pub(crate) text: String,
    pub(crate) is_on_stderr: bool,
    pub(crate) exit_code: u8,
}

/// The words of a command line, read as `getopt` does. Options end at the first other word.
struct Options {
    words: VecDeque<OsString>,
    /// The rest of a group of short options such as `-sg`, or the value after `=` in a long one.
    rest: String,
    /// Whether the options have ended with `--`.
    has_dashes: bool,
}

/// Reads the command line if this process was started under the name of a replaced tool.
pub(crate) fn load() -> Option<Result<Config, Message>> {
    let mut words: VecDeque<OsString> = std::env::args_os().collect();
    let path = words.pop_front()?;
    let options = Options {
        words,
        rest: String::new(),
        has_dashes: false,
    };
    // Engines mount their init program under a name of their own, and downloads have the CPU in their names.
    match Path::new(&path).file_name()?.to_str()? {
        name if name == "docker-init" || name == "tini" || name.starts_with("tini-") => {
            Some(tini(options))
        }
        name if name == "dumb-init" || name.starts_with("dumb-init_") => Some(dumb_init(options)),
        name if name == "podman-init" || name.split('.').next() == Some("catatonit") => {
            Some(catatonit(options))
        }
        _ => None,
    }
}

fn tini(mut options: Options) -> Result<Config, Message> {
    let usage_error = |problem: String| Message::usage_error(&problem, TINI_HELP);
    let mut config = Config::plain(Target::Nothing);
    config.tool = Some(Tool::Tini);
    config.adopts_orphans = variable("TINI_SUBREAPER").is_some();
    config.signals_group = variable("TINI_KILL_PROCESS_GROUP").is_some();
    if options.words == ["--version"] {
        return Err(Message::on_stdout("tini version 0.19.0"));
    }

    while let Some(option) = options.next() {
        match option.as_str() {
            "-s" => config.adopts_orphans = true,
            "-g" => config.signals_group = true,
            "-w" => config.verbosity = config.verbosity.max(Verbosity::Orphans),
            "-v" => config.verbosity = Verbosity::Everything,
            "-p" => {
                config.parent_death_signal =
                    Some(options.value(&option, signal::parse).map_err(usage_error)?)
            }
            "-e" => {
                let code = |text: &str| {
                    text.parse()
                        .map_err(|_| "expected an exit code from 0 to 255".to_owned())
                };
                config
                    .exit_map
                    .push((options.value(&option, code).map_err(usage_error)?, 0));
            }
            "-l" => return Err(Message::on_stdout(LICENCE)),
            "-h" => return Err(Message::on_stdout(TINI_HELP)),
            "--version" => {
                return Err(usage_error(
                    "--version must be the only argument".to_owned(),
                ));
            }
            _ => return Err(usage_error(format!("unknown option {option}"))),
        }
    }
    // The variable outranks -v, and a text that is not a number counts as 0.
    if let Some(level) = variable("TINI_VERBOSITY") {
        config.verbosity = match level.trim().parse().unwrap_or(0_u32) {
            0 => Verbosity::Quiet,
            1 => config.verbosity.min(Verbosity::Orphans),
            _ => Verbosity::Everything,
        };
    }
    options.remove_late_dashes();
    options.finish(config).map_err(usage_error)
}

fn dumb_init(mut options: Options) -> Result<Config, Message> {
    let usage_error = |problem: String| Message::usage_error(&problem, DUMB_INIT_HELP);
    let mut config = Config::plain(Target::Nothing);
    config.tool = Some(Tool::DumbInit);
    config.not_started_code = Some(2);
    config.job_control = JobControl::FollowsSignals;
    config.resets_ignored_signals = true;
    let mut has_session = variable("DUMB_INIT_SETSID").as_deref() != Some("0");
    if variable("DUMB_INIT_DEBUG").as_deref() == Some("1") {
        config.verbosity = Verbosity::Everything;
    }

    while let Some(option) = options.next() {
        let option = unabbreviated(&option);
        if option.starts_with("--") && option != "--rewrite" && !options.rest.is_empty() {
            return Err(usage_error(format!("{option} takes no value")));
        }
        match option {
            "-c" | "--single-child" => has_session = false,
            "-r" | "--rewrite" => config.rewrites.push(
                options
                    .value(option, values::signal_pair)
                    .map_err(usage_error)?,
            ),
            "-v" | "--verbose" => config.verbosity = Verbosity::Everything,
            "-h" | "--help" => return Err(Message::on_stderr(DUMB_INIT_HELP)),
            "-V" | "--version" => return Err(Message::on_stderr("dumb-init v1.2.5")),
            _ => return Err(usage_error(format!("unknown option {option}"))),
        }
    }
    config.signals_group = has_session;
    config.adopts_orphans = has_session;
    config.isolation = if has_session {
        Isolation::Session
    } else {
        Isolation::None
    };
    if has_session {
        // The kernel ignores these signals for a group that has no parent in its session.
        let job_control = [Signal::TSTP, Signal::TTIN, Signal::TTOU];
        config
            .rewrites
            .splice(0..0, job_control.map(|signal| (signal, Some(Signal::STOP))));
    }
    options.finish(config).map_err(usage_error)
}

/// The long option of dumb-init that begins with this text, if there is exactly one. Otherwise the text itself.
fn unabbreviated(option: &str) -> &str {
    let names = [
        "--single-child",
        "--rewrite",
        "--verbose",
        "--help",
        "--version",
    ];
    let mut matching = names.into_iter().filter(|name| name.starts_with(option));
    match (matching.next(), matching.next()) {
        (Some(name), None) => name,
        _ => option,
    }
}

fn catatonit(mut options: Options) -> Result<Config, Message> {
    let usage_error = |problem: String| Message::usage_error(&problem, CATATONIT_HELP);
    let mut config = Config::plain(Target::Nothing);
    config.tool = Some(Tool::Catatonit);
    config.not_started_code = Some(1);
    if variable("CATATONIT_DEBUG").is_some() {
        config.verbosity = Verbosity::Everything;
    }

    if variable("CATATONIT_LOG").is_some() {
        return Err(usage_error(
            "catatonit reserves the variable CATATONIT_LOG; remove it".to_owned(),
        ));
    }

    let mut has_program = true;
    while let Some(option) = options.next() {
        match option.as_str() {
            "-g" => config.signals_group = true,
            "-P" => has_program = false,
            "-L" => return Err(Message::on_stdout(LICENCE)),
            "-h" => return Err(Message::on_stderr(CATATONIT_HELP)),
            name if name == "-V" || "--version".starts_with(name) => {
                return Err(Message::on_stdout("tini version 0.1.7_catatonit"));
            }
            _ => return Err(usage_error(format!("unknown option {option}"))),
        }
    }
    if !has_program {
        return Ok(config);
    }
    options.remove_late_dashes();
    options.finish(config).map_err(usage_error)
}

fn variable(name: &str) -> Option<String> {
    std::env::var_os(name).map(|value| value.to_string_lossy().into_owned())
}

// === impl Message ===

impl Message {
    fn on_stdout(text: &str) -> Self {
        Self {
            text: text.to_owned(),
            is_on_stderr: false,
            exit_code: 0,
        }
    }

    fn on_stderr(text: &str) -> Self {
        Self {
            is_on_stderr: true,
            ..Self::on_stdout(text)
        }
    }

    /// All three tools exit with 1 after a wrong command line.
    fn usage_error(problem: &str, help: &str) -> Self {
        Self {
            text: format!("{problem}\n\n{help}"),
            is_on_stderr: true,
            exit_code: 1,
        }
    }
}

// === impl Options ===

impl Options {
    /// The next option, such as `-s` or `--verbose`.
    fn next(&mut self) -> Option<String> {
        if self.rest.is_empty() {
            let word = self.words.front()?.to_str()?.to_owned();
            let letters = word
                .strip_prefix('-')
                .filter(|letters| !letters.is_empty())?;
            self.words.pop_front();
            if word == "--" {
                self.has_dashes = true;
                return None;
            }
            if letters.starts_with('-') {
                let (name, value) = word.split_once('=').unwrap_or((&word, ""));
                value.clone_into(&mut self.rest);
                return Some(name.to_owned());
            }
            letters.clone_into(&mut self.rest);
        }
        Some(format!("-{}", self.rest.remove(0)))
    }

    /// The value of the option that was read last.
    fn value<T>(
        &mut self,
        option: &str,
        parse: impl Fn(&str) -> Result<T, String>,
    ) -> Result<T, String> {
        let mut text = std::mem::take(&mut self.rest);
        if text.is_empty() {
            let word = self
                .words
                .pop_front()
                .ok_or_else(|| format!("{option} needs a value"))?;
            text = word.to_string_lossy().into_owned();
        }
        parse(&text).map_err(|expected| format!("{option}: found {text:?}, {expected}"))
    }

    /// Removes the dashes of `tini PROGRAM -- ARGUMENTS`, which tini and catatonit do not pass on. With
    /// `POSIXLY_CORRECT`, they leave all words after the program alone.
    fn remove_late_dashes(&mut self) {
        if !self.has_dashes
            && variable("POSIXLY_CORRECT").is_none()
            && let Some(dashes) = self.words.iter().position(|word| word == "--")
        {
            self.words.remove(dashes);
        }
    }

    /// Takes the remaining words as the program.
    fn finish(self, config: Config) -> Result<Config, String> {
        if self.words.is_empty() {
            return Err("missing argument PROGRAM: what to run".to_owned());
        }
        let target = Target::Command(self.words.into());
        Ok(Config { target, ..config })
    }
}
