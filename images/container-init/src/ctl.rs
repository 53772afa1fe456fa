//! `ctl signal`, which sends a signal to the program.

use clap::Subcommand;
use management::ctl::{CommandFuture, Ctl, Failure, ImageCommand};
use serde_json::{Value, json};

use crate::signal::{self, Signal};

/// The commands that this image adds to `ctl`.
#[derive(Debug, Subcommand)]
pub(crate) enum CtlCommand {
    /// Send a signal to the program, such as HUP to make it reload its configuration
    Signal {
        /// Name or number of the signal, such as HUP, SIGUSR1 or 15
        #[arg(value_name = "NAME", value_parser = signal::parse)]
        signal: Signal,
    },
}

impl ImageCommand for CtlCommand {
    fn run<'a>(&'a self, ctl: &'a Ctl<'a>) -> CommandFuture<'a> {
        let Self::Signal { signal } = self;
        Box::pin(send(ctl, *signal))
    }
}

async fn send(ctl: &Ctl<'_>, signal: Signal) -> Result<(), Failure> {
    let name = signal::name(signal);
    let response = ctl.post("signal", json!({"signal": name})).await?;
    ctl.print(response, |sent: &Value| {
        let name = sent["signal"].as_str().unwrap_or_default();
        format!("sent {name} to process {}", sent["pid"])
    })
}
