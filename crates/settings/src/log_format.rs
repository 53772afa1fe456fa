//! The values of the flag `--log-format`.

use clap::ValueEnum;

/// The format of log lines: plain text, or one JSON object per line.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
#[expect(missing_docs, reason = "clap would show them in --help")]
pub enum LogFormat {
    #[default]
    Plain,
    Json,
}
