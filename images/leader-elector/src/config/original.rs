//! Accepts the command line of the Kubernetes leader-elector.
//!
//! Such a command line is recognized by the name of the program, or by its flags: a command line for
//! the group of sidecars would name the other members. It gets the backend and the mode of the
//! original. If a flag occurs twice, the last value counts. Flags for the original's
//! log are ignored.

use std::collections::BTreeMap;
use std::ffi::{OsStr, OsString};
use std::path::Path;

use management::Environment;

/// Name of the original program.
const PROGRAM: &str = "server";
/// Flags that stand for the default behaviour of the original.
const DEFAULTS: [&str; 4] = [
    "--backend=kubernetes",
    "--mode=auto",
    "--ttl=10s",
    "--http-names-only",
];
/// Flags with the same name and meaning in both programs.
const FLAGS: [&str; 6] = [
    "election",
    "election-namespace",
    "http",
    "id",
    "kubeconfig",
    "ttl",
];
/// Flags that have a value only after an equals sign.
const SWITCHES: [&str; 3] = ["use-cluster-credentials", "alsologtostderr", "logtostderr"];
/// Flags for the original's log. They are ignored.
const LOG_FLAGS: [&str; 8] = [
    "alsologtostderr",
    "log-backtrace-at",
    "log-dir",
    "log-flush-frequency",
    "logtostderr",
    "stderrthreshold",
    "v",
    "vmodule",
];
/// If one of these variables is set, the command line is not that of the original.
const VARIABLES: [&str; 6] = [
    "BACKEND",
    "CONFIG",
    "PEERS",
    "PEERS_DNS",
    "PEERS_FILE",
    "PEERS_TEMPLATE",
];

/// Returns the command line of this process. A command line of the original is translated.
#[must_use]
pub fn translate(argv: impl IntoIterator<Item = OsString>, env: &dyn Environment) -> Vec<OsString> {
    let argv: Vec<OsString> = argv.into_iter().collect();
    let Some((program, arguments)) = argv.split_first() else {
        return argv;
    };
    let (mut flags, other_arguments) = split_flags(arguments);
    if !is_original(program, &flags, &other_arguments, env) {
        return argv;
    }
    flags.retain(|name, _| !LOG_FLAGS.contains(&name.as_str()));

    let mut translated = vec![program.clone()];
    for default in DEFAULTS {
        let name = default[2..].split('=').next().unwrap_or_default();
        if !flags.contains_key(name) {
            translated.push(default.into());
        }
    }
    for (name, value) in &flags {
        translated.push(format!("--{name}={value}").into());
    }
    translated.extend(other_arguments);
    translated
}

/// Whether a command line is that of the original program.
fn is_original(
    program: &OsStr,
    flags: &BTreeMap<String, String>,
    other_arguments: &[OsString],
    env: &dyn Environment,
) -> bool {
    if Path::new(program).file_name() == Some(OsStr::new(PROGRAM)) {
        return true;
    }
    let is_set = |name: &str| env.get(name).is_some_and(|value| !value.is_empty());
    let has_only_known_flags = other_arguments.is_empty() && flags.contains_key("election");
    let has_own_variable = VARIABLES
        .iter()
        .any(|name| is_set(&format!("LEADER_ELECTOR_{name}")));
    has_only_known_flags && is_set("KUBERNETES_SERVICE_HOST") && !has_own_variable
}

/// Returns the flags of the original with their last values, and all other arguments.
fn split_flags(arguments: &[OsString]) -> (BTreeMap<String, String>, Vec<OsString>) {
    let mut flags = BTreeMap::new();
    let mut others = Vec::new();
    let mut arguments = arguments.iter();
    while let Some(word) = arguments.next() {
        let text = word
            .to_str()
            .filter(|text| text.starts_with('-'))
            .unwrap_or_default()
            .trim_start_matches('-');
        let (name, value) = match text.split_once('=') {
            Some((name, value)) => (name, Some(value)),
            None => (text, None),
        };
        let name = name.replace('_', "-");
        let is_switch = SWITCHES.contains(&name.as_str());
        if !is_switch && !FLAGS.contains(&name.as_str()) && !LOG_FLAGS.contains(&name.as_str()) {
            others.push(word.clone());
            continue;
        }
        let value = match value {
            Some(value) => value,
            None if is_switch => "true",
            None => arguments
                .next()
                .and_then(|next| next.to_str())
                .unwrap_or_default(),
        };
        flags.insert(name, value.to_owned());
    }
    (flags, others)
}

#[cfg(test)]
mod tests {
    use super::*;

    const POD: (&str, &str) = ("KUBERNETES_SERVICE_HOST", "10.0.0.1");

    fn read(arguments: &str, env: &[(&str, &str)]) -> String {
        let translated = translate(arguments.split(' ').map(OsString::from), &env);
        let words: Vec<&str> = translated
            .iter()
            .map(|word| word.to_str().unwrap())
            .collect();
        words.join(" ").replace(&DEFAULTS.join(" "), "DEFAULTS")
    }

    #[test]
    fn command_lines_of_the_original_are_translated() {
        let table = [
            // The manifest of the original's documentation.
            (
                "x --election=e --http=localhost:4040",
                "x DEFAULTS --election=e --http=localhost:4040",
            ),
            (
                "x --election=e --http=0.0.0.0:4040",
                "x DEFAULTS --election=e --http=0.0.0.0:4040",
            ),
            // The original's image puts an id before the flags of the user.
            (
                "x --id=a --election e --id b -v=4 --logtostderr",
                "x DEFAULTS --election=e --id=b",
            ),
        ];
        for (arguments, expected) in table {
            assert_eq!(read(arguments, &[POD]), expected);
            assert_eq!(
                read(&arguments.replace('x', "/server"), &[]),
                expected.replace('x', "/server")
            );
        }
        let more = read(
            "/server --election=e --ttl=3s --use-cluster-credentials --log=debug",
            &[],
        );
        let ours = "/server --backend=kubernetes --mode=auto --http-names-only --election=e --ttl=3s \
                    --use-cluster-credentials=true --log=debug";
        assert_eq!(more, ours);
    }

    #[test]
    fn other_command_lines_are_not_changed() {
        for arguments in ["x --election=e --peers-dns=a:1 --expect=3", "x check", "x"] {
            assert_eq!(read(arguments, &[POD]), arguments);
        }
        assert_eq!(read("x --election=e", &[]), "x --election=e");
        let peers = [POD, ("LEADER_ELECTOR_PEERS", "a=a:1")];
        assert_eq!(read("x --election=e", &peers), "x --election=e");
    }
}
