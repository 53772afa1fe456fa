//! Finds the Git commit from which a binary is built.
//!
//! With a build script, cargo would compile all libraries and tests of an image again after each commit. This macro is
//! used in `main.rs`, so only that file is compiled again.

use std::path::Path;
use std::process::Command;

use proc_macro::TokenStream;

/// Variable that names the commit where Git is not available, as in `docker build`.
const VARIABLE: &str = "BUILD_GIT_COMMIT";

/// Expands to the hash of the commit as a string, or to `"unknown"`.
#[proc_macro]
pub fn commit(_: TokenStream) -> TokenStream {
    // Cargo compiles the caller again when a variable or a file changes that the caller has read.
    let mut code = format!("const _: Option<&str> = option_env!({VARIABLE:?});");
    let commit = match std::env::var_os(VARIABLE).filter(|commit| !commit.is_empty()) {
        Some(commit) => commit.into_string().ok(),
        None => {
            for file in files_of_head() {
                code += &format!("const _: &[u8] = include_bytes!({file:?});");
            }
            // Unpacked sources may lie inside an unrelated repository.
            git(&["ls-files", "--error-unmatch", "Cargo.toml"])
                .and_then(|_| git(&["rev-parse", "HEAD"]))
        }
    };
    let commit = commit.as_deref().unwrap_or("unknown");
    format!("{{ {code} {commit:?} }}")
        .parse()
        .expect("the code is valid")
}

/// The files of which at least one changes when another commit is checked out.
fn files_of_head() -> Vec<String> {
    let branch = git(&["symbolic-ref", "HEAD"]);
    ["HEAD", "logs/HEAD", "reftable/tables.list"]
        .into_iter()
        .chain(branch.as_deref())
        .filter_map(|name| git(&["rev-parse", "--path-format=absolute", "--git-path", name]))
        .filter(|path| Path::new(path).is_file())
        .collect()
}

/// The output of Git in the directory of the crate that is being compiled. `None` if Git fails or is missing.
fn git(arguments: &[&str]) -> Option<String> {
    let output = Command::new("git")
        .args(arguments)
        .current_dir(std::env::var_os("CARGO_MANIFEST_DIR")?)
        .output()
        .ok()?;
    let text = String::from_utf8(output.stdout).ok()?;
    output.status.success().then(|| text.trim_end().to_owned())
}
