//! The command lines and variables of tini, dumb-init and catatonit, for links with their names.
//!
//! Under these names there is no management interface, and no program is ever killed after a grace period.

use std::collections::VecDeque;
use std::ffi::OsString;
use std::path::Path;

use super::{Config, JobControl, Target, Verbosity, values};
use crate::invalid_value::InvalidValue;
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
pub(crate) enum Message {
    Stdout(&'static str),
    Stderr(&'static str),
    /// A usage error: the error message, followed by the help text of the emulated tool.
    UsageError(String, &'static str),
}

/// The words of a command line, read as `getopt` does. Options end at the first other word.
struct Options {
    words: VecDeque<OsString>,
    /// The rest of a group of short options such as `-sg`, or the value after `=` in a long one.
    rest: String,
    /// Whether the options have ended with `--`.
    has_dashes: bool,
    /// The help text of the tool, for errors.
    help: &'static str,
}

/// Reads the command line if this process was started under the name of a replaced tool.
pub(crate) fn load() -> Option<Result<Config, Message>> {
    let mut words: VecDeque<OsString> = std::env::args_os().collect();
    let path = words.pop_front()?;
    let options = |help| Options {
        words,
        rest: String::new(),
        has_dashes: false,
        help,
    };
    // Engines mount their init program under a name of their own, and downloads have the CPU in their names.
    match Path::new(&path).file_name()?.to_str()? {
        name if name == "docker-init" || name == "tini" || name.starts_with("tini-") => {
            Some(tini(options(TINI_HELP)))
        }
        name if name == "dumb-init" || name.starts_with("dumb-init_") => {
            Some(dumb_init(options(DUMB_INIT_HELP)))
        }
        name if name == "podman-init" || name.split('.').next() == Some("catatonit") => {
            Some(catatonit(options(CATATONIT_HELP)))
        }
        _ => None,
    }
}

fn tini(mut options: Options) -> Result<Config, Message> {
    let mut config = Config::plain(Target::Nothing);
    config.tool = Some(Tool::Tini);
    config.adopts_orphans = variable("TINI_SUBREAPER").is_some();
    config.signals_group = variable("TINI_KILL_PROCESS_GROUP").is_some();
    if options.words == ["--version"] {
        return Err(Message::Stdout("tini version 0.19.0"));
    }

    while let Some(option) = options.next() {
        match option.as_str() {
            "-s" => config.adopts_orphans = true,
            "-g" => config.signals_group = true,
            "-w" => config.verbosity = config.verbosity.max(Verbosity::Orphans),
            "-v" => config.verbosity = Verbosity::Everything,
            "-p" => config.parent_death_signal = Some(options.value(&option, signal::parse)?),
            "-e" => {
                let code = options.value(&option, exit_code)?;
                config.exit_map.push((code, 0));
            }
            "-l" => return Err(Message::Stdout(LICENCE)),
            "-h" => return Err(Message::Stdout(TINI_HELP)),
            "--version" => return Err(options.error("--version must be the only argument")),
            _ => return Err(options.error(format!("unknown option {option}"))),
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
    options.finish(config)
}

fn exit_code(text: &str) -> Result<u8, InvalidValue> {
    text.parse()
        .map_err(|_| InvalidValue("expected an exit code from 0 to 255".to_owned()))
}

fn dumb_init(mut options: Options) -> Result<Config, Message> {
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
            return Err(options.error(format!("{option} takes no value")));
        }
        match option {
            "-c" | "--single-child" => has_session = false,
            "-r" | "--rewrite" => {
                let rule = options.value(option, values::signal_pair)?;
                config.rewrites.push(rule);
            }
            "-v" | "--verbose" => config.verbosity = Verbosity::Everything,
            "-h" | "--help" => return Err(Message::Stderr(DUMB_INIT_HELP)),
            "-V" | "--version" => return Err(Message::Stderr("dumb-init v1.2.5")),
            _ => return Err(options.error(format!("unknown option {option}"))),
        }
    }
    config.signals_group = has_session;
    config.adopts_orphans = has_session;
    config.isolation = Isolation::None;
    if has_session {
        config.isolation = Isolation::Session;
        // The kernel ignores these signals for a group that has no parent in its session.
        let job_control = [Signal::TSTP, Signal::TTIN, Signal::TTOU];
        config
            .rewrites
            .splice(0..0, job_control.map(|signal| (signal, Some(Signal::STOP))));
    }
    options.finish(config)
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
    let mut config = Config::plain(Target::Nothing);
    config.tool = Some(Tool::Catatonit);
    config.not_started_code = Some(1);
    if variable("CATATONIT_DEBUG").is_some() {
        config.verbosity = Verbosity::Everything;
    }

    if variable("CATATONIT_LOG").is_some() {
        return Err(options.error("catatonit reserves the variable CATATONIT_LOG; remove it"));
    }

    let mut has_program = true;
    while let Some(option) = options.next() {
        match option.as_str() {
            "-g" => config.signals_group = true,
            "-P" => has_program = false,
            "-L" => return Err(Message::Stdout(LICENCE)),
            "-h" => return Err(Message::Stderr(CATATONIT_HELP)),
            name if name == "-V" || "--version".starts_with(name) => {
                return Err(Message::Stdout("tini version 0.1.7_catatonit"));
            }
            _ => return Err(options.error(format!("unknown option {option}"))),
        }
    }
    if !has_program {
        return Ok(config);
    }
    options.remove_late_dashes();
    options.finish(config)
}

fn variable(name: &str) -> Option<String> {
    std::env::var_os(name).map(|value| value.to_string_lossy().into_owned())
}

// === impl Options ===

impl Options {
    fn error(&self, problem: impl Into<String>) -> Message {
        Message::UsageError(problem.into(), self.help)
    }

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
        parse: impl Fn(&str) -> Result<T, InvalidValue>,
    ) -> Result<T, Message> {
        let mut text = std::mem::take(&mut self.rest);
        if text.is_empty() {
            let word = self
                .words
                .pop_front()
                .ok_or_else(|| self.error(format!("{option} needs a value")))?;
            text = word.to_string_lossy().into_owned();
        }
        parse(&text).map_err(|expected| self.error(format!("{option}: found {text:?}, {expected}")))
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
    fn finish(self, config: Config) -> Result<Config, Message> {
        if self.words.is_empty() {
            return Err(self.error("missing argument PROGRAM: what to run"));
        }
        let target = Target::Command(self.words.into());
        Ok(Config { target, ..config })
    }
}
