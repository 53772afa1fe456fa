//! Generates the tables of the README: keys of a pool, commands, flags, routes and metrics.

use management::docs::{MarkerError, readme, splice};

use crate::config::POOL_KEYS;
use crate::config::args::command;
use crate::protocol::commands::{self, Route};
use crate::{IMAGE, metrics};

/// Replaces all generated tables in the text of the README.
pub(crate) fn splice_all(text: &str) -> Result<String, MarkerError> {
    let text = splice(text, "pool-keys", &pool_keys())?;
    let text = splice(&text, "commands", &commands())?;
    readme(
        &text,
        &IMAGE,
        &command(),
        &[management::RELOAD],
        &metrics::declared(),
    )
}

/// The table of the keys that a pool can have.
fn pool_keys() -> String {
    let mut table =
        String::from("| Key | Default | In nutcracker | Meaning |\n| --- | --- | --- | --- |\n");
    for key in POOL_KEYS {
        let in_nutcracker = if key.extension { "no" } else { "yes" };
        let default = if key.default.is_empty() {
            String::new()
        } else {
            format!("`{}`", key.default)
        };
        table += &format!(
            "| `{}` | {default} | {in_nutcracker} | {} |\n",
            key.name, key.meaning
        );
    }
    table
}

/// The table of all Redis commands, grouped by how the proxy handles them.
fn commands() -> String {
    let treatment = |route| match route {
        Route::Key(_) | Route::Scan => "sent to the server of the first key",
        Route::Counted(_) => {
            "sent to the server of the first key, which stands after the number of keys"
        }
        Route::SplitArray | Route::SplitSum | Route::SplitPairs => {
            "split: each server gets its keys, and the client gets one reply"
        }
        Route::Anywhere => "sent to one server, because any of them can reply",
        Route::Streams => {
            "sent to the server of the keys; refused if the keys are on different servers, or with `BLOCK`"
        }
        Route::Script => {
            "`LOAD`, `EXISTS` and `FLUSH` are sent to all servers; other subcommands are refused"
        }
        Route::ScanServers => "sent to one server after the other, as the cursor says",
        Route::Transaction => {
            "begin and end a transaction, which is sent as a whole to the server of its keys; refused if the keys are on different servers"
        }
        Route::Local(_) => "answered by the proxy",
        Route::Refused(why) => why,
    };
    let mut groups: Vec<(&str, bool, Vec<&str>)> = Vec::new();
    for command in commands::all() {
        let is_refused = matches!(command.route, Route::Refused(_));
        let text = treatment(command.route);
        match groups.iter_mut().find(|group| group.0 == text) {
            Some((_, _, names)) => names.push(command.name),
            None => groups.push((text, is_refused, vec![command.name])),
        }
    }
    let mut table = String::from("| Treatment | Commands |\n| --- | --- |\n");
    for (text, is_refused, mut names) in groups {
        names.sort_unstable();
        let prefix = if is_refused { "refused: " } else { "" };
        table += &format!("| {prefix}{text} | {} |\n", names.join(" "));
    }
    table
}
