//! The flags that all commands of `ctl` have, and the settings that locate the process.

use std::path::PathBuf;

use clap::Args;

/// How `ctl` may reach the process.
#[derive(Debug)]
pub(crate) struct Options {
    pub(crate) args: CtlArgs,
    /// The admin address from the variable, the configuration file or the default. It is used if no single running
    /// process is found.
    pub(crate) configured_address: String,
    /// Whether neither a variable nor the configuration file names the address.
    pub(crate) is_default_address: bool,
    /// Whether the command line names a configuration file, and so the process with `configured_address`.
    pub(crate) names_process: bool,
    /// The token file from the variable or the configuration file.
    pub(crate) configured_token_file: Option<PathBuf>,
}

#[derive(Args, Debug)]
pub(crate) struct CtlArgs {
    /// Address of the admin interface, such as 127.0.0.1:9612 or a URL. Default: auto-detected
    #[arg(long, global = true, value_name = "URL")]
    pub(crate) url: Option<String>,
    /// Unix socket of the admin interface, instead of --url
    #[arg(long, global = true, value_name = "PATH")]
    pub(crate) socket: Option<PathBuf>,
    /// File with the token. Default: the file that the running process uses
    #[arg(long, global = true, value_name = "FILE")]
    pub(crate) token_file: Option<PathBuf>,
    /// Print the response as JSON
    #[arg(long, global = true)]
    pub(crate) json: bool,
}
