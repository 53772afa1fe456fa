//! Turns the configuration file into a valid [`Config`], and reads the command line.

pub(crate) mod args;
mod file;
#[cfg(test)]
mod generated;
mod keys;
mod outline;
mod short_form;

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use management::settings::ProcessEnvironment;
use management::{ConfigError, Environment, Invocation, LoadError, Loaded, Subcommand, UsualFile};
use redaction::Redaction;
use tailing::generation::Compression;
use tailing::seal::Layout;
use tailing::tail::Policy;

use crate::IMAGE;
use crate::pattern::{Captures, Pattern};
use crate::times::Descriptions;
pub(crate) use args::{Args, OwnSubcommand, command};
pub(crate) use file::read_settings;
pub(crate) use object_storage::StoreConfig;
pub(crate) use short_form::equivalent_file;

const USUAL_FILE: UsualFile = UsualFile("/etc/log-sidecar/log-sidecar.yml");
/// The placeholders that come from the environment, unless the path of a log has them.
pub(crate) const PROCESS_NAMES: [&str; 3] = ["namespace", "pod", "host"];

/// The configuration of the process.
#[derive(Debug)]
pub(crate) struct Config {
    /// Patterns of the files that are saved.
    pub(crate) logs: Vec<Logs>,
    /// How the timestamps of these files are read.
    pub(crate) descriptions: Descriptions,
    /// Directory of the journal.
    pub(crate) state: PathBuf,
    /// The store to which objects are uploaded.
    pub(crate) store: StoreConfig,
    /// Whether the credentials may only create objects, so that the process never lists or reads the store.
    pub(crate) is_write_only: bool,
    /// When lines are uploaded, and when saved files are deleted.
    pub(crate) policy: Policy,
    /// How objects are compressed.
    pub(crate) compression: Compression,
    /// How seals are written.
    pub(crate) layout: Layout,
    /// The source of the date and the hour in a key prefix.
    pub(crate) date_from: DateFrom,
    /// Rules that replace secrets before the upload.
    pub(crate) redaction: Arc<Redaction>,
    /// Limits that keep the application fast.
    pub(crate) spare: Spare,
    /// Messages about values that are accepted, but probably do not mean what their author expects.
    pub(crate) warnings: Vec<String>,
}

/// The source of the date and the hour in a key prefix.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub(crate) enum DateFrom {
    #[default]
    Upload,
    Lines,
}

/// Resource limits that protect the application.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) struct Spare {
    /// Maximum number of bytes that are read in a second. `None` means no limit.
    pub(crate) rate: Option<u64>,
    /// The limits are lifted while an upload is overdue by more than this.
    pub(crate) max_lag: Duration,
    /// Number of uploads at the same time.
    pub(crate) uploads: usize,
}

/// Files that are saved in the same way.
#[derive(Clone, Debug)]
pub(crate) struct Logs {
    /// Pattern of the files' paths.
    pub(crate) path: Pattern,
    /// Whether links may lead out of the pattern's directory.
    pub(crate) follow_links: bool,
    /// Whether only text is saved of the files without `.log` in their names.
    pub(crate) skips_binary: bool,
    /// The common parent of all pods' key prefixes, if the prefix of these logs depends on the pod that saves them.
    pub(crate) pod_parent: Option<Arc<str>>,
    /// Name of the stream, with names in braces such as `{app}`.
    stream: Arc<str>,
    place: Arc<str>,
    /// Whether the files are Docker's, so that `{id}` stands for a container.
    is_docker: bool,
}

// === impl Logs ===

impl Logs {
    /// The stream of a file.
    #[must_use]
    pub(crate) fn stream(&self, captures: &Captures) -> Arc<str> {
        filled(&self.stream, captures)
    }

    /// The stream of all these files; `None` if it depends on their paths.
    #[must_use]
    pub(crate) fn only_stream(&self) -> Option<&str> {
        Some(&*self.stream).filter(|stream| !stream.contains('{'))
    }

    /// Name of the stream, with names in braces. The id of a Docker container is written as `{container}`.
    #[must_use]
    pub(crate) fn stream_template(&self) -> String {
        self.with_container_for_id(&self.stream)
    }

    /// Writes the id of a Docker container in a template as `{container}`.
    #[must_use]
    pub(crate) fn with_container_for_id(&self, template: &str) -> String {
        if self.is_docker {
            return template.replace("{id}", "{container}");
        }
        template.to_owned()
    }

    /// Prefix of the stream in the store, with names in braces such as `{date}`.
    #[must_use]
    pub(crate) fn place(&self, captures: &Captures) -> Arc<str> {
        filled(&self.place, captures)
    }
}

/// Fills in the placeholders of a template. Without captures, all files share one allocation, because there may
/// be thousands of files.
fn filled(template: &Arc<str>, captures: &Captures) -> Arc<str> {
    captures
        .iter()
        .fold(Arc::clone(template), |text, (name, value)| {
            text.replace(&format!("{{{name}}}"), value).into()
        })
}

/// The names in braces of a template.
pub(crate) fn names(template: &str) -> impl Iterator<Item = &str> {
    template
        .split('{')
        .skip(1)
        .filter_map(|rest| Some(rest.split_once('}')?.0))
}

// === impl Config ===

impl Config {
    /// Reads the file that `--config` names.
    ///
    /// # Errors
    /// A value is invalid. The error names the first one and its line.
    pub(crate) fn load(path: Option<&Path>) -> Result<Self, ConfigError> {
        file::load(path, &ProcessEnvironment)
    }

    /// Reads the file or `--store`, and lets the other flags replace its keys.
    ///
    /// # Errors
    /// See [`Config::load`].
    pub(crate) fn of(loaded: &Loaded<Args>) -> Result<Self, ConfigError> {
        let mut config = match equivalent_file(&loaded.args) {
            Some(text) => short_form::load(loaded, &text)?,
            None => Self::load(loaded.shared.config.as_deref())?,
        };
        if let Some(state) = &loaded.args.state_dir {
            config.state.clone_from(state);
        }
        Ok(config)
    }
}

/// Reads flags, environment and file.
///
/// # Errors
/// A value is invalid, or the user requested the help text.
pub(crate) fn load() -> Result<Invocation<Args>, LoadError> {
    USUAL_FILE.load(command, needs_file, |command| {
        let argv = std::env::args_os();
        management::load(&IMAGE, command, argv, &ProcessEnvironment, read_settings)
    })
}

fn needs_file(loaded: &Loaded<Args>) -> bool {
    match &loaded.subcommand {
        Subcommand::Run
        | Subcommand::Check(_)
        | Subcommand::Own(
            OwnSubcommand::Run | OwnSubcommand::Drain(_) | OwnSubcommand::Archive(_),
        ) => true,
        Subcommand::Own(OwnSubcommand::Docs(_)) => false,
    }
}

/// Reads the value of a placeholder such as `{pod}` from the environment.
pub(crate) fn placeholder_value(name: &str, env: &dyn Environment) -> Option<String> {
    let variables: &[&str] = match name {
        "namespace" => &["POD_NAMESPACE"],
        "pod" => &["POD_NAME", "HOSTNAME"],
        "host" => &["NODE_NAME", "HOSTNAME"],
        _ => &[],
    };
    let value = variables
        .iter()
        .find_map(|name| env.get(name).filter(|value| !value.is_empty()));
    value.map(|value| tailing::generation::escaped(value.as_bytes()))
}
