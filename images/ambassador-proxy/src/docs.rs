//! Generates the tables of the reference page: commands, flags, routes and metrics.

use cache_protocol::commands::{self, Keyless, Route};
use cache_protocol::keys::Layout;
use management::docs::{MarkerError, reference_page, splice};

use crate::config::args::command;
use crate::{IMAGE, metrics};

/// Replaces all generated tables in the text of the reference page.
pub(crate) fn splice_all(text: &str) -> Result<String, MarkerError> {
    let text = splice(text, "commands", &commands())?;
    reference_page(
        &text,
        &IMAGE,
        &command(),
        &[management::RELOAD],
        &metrics::declared(),
    )
}

/// The table of all Redis commands, grouped by how the proxy handles them.
fn commands() -> String {
    let treatment = |route| match route {
        Route::Key(_) | Route::Scan => "routed by key or channel",
        Route::Keys(Layout::Streams) => {
            "keys must share a server; `BLOCK` uses a dedicated connection"
        }
        Route::Keys(_) => "keys must share a server",
        Route::SplitArray | Route::SplitSum | Route::SplitPairs => "split across servers",
        Route::Anywhere => "sent to any server",
        Route::Blocking(_) | Route::Watch => {
            "keys must share a server; uses a dedicated connection"
        }
        Route::Subscribe(_) | Route::Unsubscribe(_) => {
            "routed by channel, on dedicated connections"
        }
        Route::Keyless(Keyless::Script) => {
            "`LOAD`, `EXISTS` and `FLUSH` go to all servers; `KILL` and `DEBUG` are rejected"
        }
        Route::Keyless(Keyless::Keys | Keyless::Count) => {
            "sent to all servers; needs `keyspace_commands: true` if there are several"
        }
        Route::Keyless(Keyless::Flush) => "sent to all servers; needs `keyspace_commands: true`",
        Route::Keyless(Keyless::PubSub) => {
            "routed by channel; `NUMSUB` channels must share a server"
        }
        Route::Keyless(Keyless::Function | Keyless::Wait | Keyless::Other) => {
            "single-server pools only; `FUNCTION KILL` is rejected"
        }
        Route::ScanServers => "iterates over all servers",
        Route::Transaction => "keys must share a server, unless `split_transactions: true`",
        Route::Local(_) => "handled by the proxy",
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
    let mut table = String::from("| Handling | Commands |\n| --- | --- |\n");
    for (text, is_refused, mut names) in groups {
        names.sort_unstable();
        let prefix = if is_refused { "rejected: " } else { "" };
        table += &format!("| {prefix}{text} | {} |\n", names.join(" "));
    }
    table
}
