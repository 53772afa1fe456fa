//! Reads the configuration of an image in layers: flags, then environment, then a file, then defaults.
//!
//! Read [`CommandLine`] first, which combines the layers, then [`yaml`] and [`Field`], which read files, and then
//! [`ConfigError`]. A section of a file is a struct with serde, whose fields have the types in [`values`].
//! [`duration`], [`bytes`] and [`secret`] read single values. [`config_files`] and
//! [`WatchedFile`] notice that a file has changed.
//!
//! Every long flag has an environment variable whose name is derived from it: `--probe-addr` of `ambassador-proxy` is
//! `AMBASSADOR_PROXY_PROBE_ADDR`. Each value from the environment or the file is checked with the flag's own parser,
//! and then passed to clap as if it were on the command line.
//!
//! clap's `env` feature is not used. It reads the process environment while the command is built, so tests could not
//! inject their own, and it does not support a file.
//!
//! An empty variable counts as unset, because `${X:-}` in a Compose file gives an empty value when `X` is unset.

#![forbid(unsafe_code)]

mod command_line;
mod effective;
mod environment;
mod error;
mod file_settings;
mod image;
mod layers;

mod field;
mod pasted;
mod spelling;
pub mod values;
pub mod yaml;

pub mod bytes;
pub mod duration;
pub mod listen_address;
mod log_format;
mod number;
mod path;
pub mod secret;

pub mod config_files;
mod files;
pub mod for_tests;
mod watched_file;

pub use command_line::{CommandLine, Resolved, typed_value};
pub use config_files::{needs_restart_on_change, reload_on_change};
pub use effective::{ConfigEntry, ConfigReport, Effective, EffectiveValue, Source};
pub use environment::{Environment, ProcessEnvironment};
pub use error::{ConfigError, Expected, LoadError, Location};
pub use field::{Field, key_names};
pub use file_settings::{
    FileSettings, FileValue, yaml_settings, yaml_settings_beside, yaml_settings_file,
};
pub use files::{
    NotText, decode, ensure_writable, explain_denied, file_in_place_of_dir, read_bytes, read_text,
};
pub use image::Image;
pub use layers::{flag_value, settable};
pub use log_format::LogFormat;
pub use path::take_warnings as take_path_warnings;
pub use secret::Secret;
pub use spelling::one_of;
pub use watched_file::WatchedFile;
