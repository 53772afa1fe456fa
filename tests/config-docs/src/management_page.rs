//! Generates the tables of `docs/operate/reference.md`, which hold for all images.

use clap::{Arg, Args, Command};
use management::Image;
use management::docs::{
    MarkerError, PLACEHOLDER_IMAGE, endpoints_table, flags_table, metrics_table, splice, table,
};
use operator_tools::api::{PROBES, admin_endpoints};

/// The flags of an image that has only the shared ones.
#[derive(Args)]
struct NoFlags;

impl management::ImageArgs for NoFlags {
    type Subcommand = ();
}

/// Updates the tables in the text of `docs/operate/reference.md`: the endpoints, flags and metrics that all images share.
///
/// # Errors
/// The text lacks a marker.
pub fn management_page(text: &str) -> Result<String, MarkerError> {
    let image = PLACEHOLDER_IMAGE;
    let command = management::command::<NoFlags>(&image);
    // The default ports differ between images, so the page shows a placeholder.
    let flags = flags_table(&command).replace(":0`", ":PORT`");
    let text = splice(text, "probes", &endpoints_table(PROBES))?;
    let admin = [admin_endpoints(), vec![management::RELOAD]].concat();
    let text = splice(&text, "admin", &endpoints_table(&admin))?;
    let text = splice(&text, "commands", &commands_table(&image))?;
    let text = splice(&text, "flags", &flags)?;
    splice(&text, "metrics", &metrics_table(&management::metrics()))
}

/// Renders the commands of `ctl` as a table.
fn commands_table(image: &Image) -> String {
    let ctl = operator_tools::ctl::full_command::<()>(image);
    let rows = ctl
        .get_subcommands()
        .filter(|it| !it.is_hide_set())
        .map(|command| {
            let mut words = vec![command.get_name().to_owned()];
            words.extend(command.get_arguments().map(usage));
            let inner: Vec<&str> = command.get_subcommands().map(Command::get_name).collect();
            if !inner.is_empty() {
                words.push(format!("[{}] [FILE]", inner.join(" or ")));
            }
            let about = command.get_about().map(ToString::to_string);
            vec![format!("`{}`", words.join(" ")), about.unwrap_or_default()]
        });
    table(&["Command", "Meaning"], rows)
}

/// An argument as it is written in a usage line, such as `[--for DURATION]`.
fn usage(arg: &Arg) -> String {
    let flag = match (arg.get_short(), arg.get_long()) {
        (Some(short), _) => Some(format!("-{short}")),
        (None, long) => long.map(|long| format!("--{long}")),
    };
    let values = arg.get_value_names().unwrap_or_default();
    let value = values.first().filter(|_| arg.get_action().takes_values());
    let words: Vec<String> = flag
        .into_iter()
        .chain(value.map(ToString::to_string))
        .collect();
    if arg.is_required_set() {
        words.join(" ")
    } else {
        format!("[{}]", words.join(" "))
    }
}
