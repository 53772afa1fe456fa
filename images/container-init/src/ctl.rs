//! `ctl signal`, which sends a signal to the program.

use clap::{Arg, ArgMatches, Command};
use management::ctl::{Ctl, CtlCommand, Failure};
use serde_json::{Value, json};

use crate::signal::{self, Signal};

/// The commands that this image adds to `ctl`.
pub(crate) const COMMANDS: &[CtlCommand] = &[CtlCommand {
    name: "signal",
    describe,
    run: |ctl, arguments| Box::pin(run(ctl, arguments)),
}];

fn describe(command: Command) -> Command {
    let name = Arg::new("name")
        .value_name("NAME")
        .required(true)
        .value_parser(signal::parse)
        .help("Name or number of the signal, such as HUP, SIGUSR1 or 15");
    command
        .about("Send a signal to the program, such as HUP to make it reload its configuration")
        .arg(name)
}

async fn run(ctl: &Ctl<'_>, arguments: &ArgMatches) -> Result<(), Failure> {
    let name = arguments
        .get_one::<Signal>("name")
        .copied()
        .map(signal::name);
    let response = ctl.post("signal", json!({"signal": name})).await?;
    ctl.print(response, |sent: &Value| {
        let name = sent["signal"].as_str().unwrap_or_default();
        format!("sent {name} to process {}", sent["pid"])
    })
}
