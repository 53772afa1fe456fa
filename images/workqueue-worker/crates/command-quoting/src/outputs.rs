//! Says which files a command will write, as far as its arguments tell.

use std::ffi::OsString;
use std::path::PathBuf;

use crate::fill::{Values, fill_argument, text_bytes};
use crate::interpreter::{Reader, readers};
use crate::shell;

/// Ways to name the output in shell text, and the names in braces that mean the same.
const VARIABLES: [(&str, &str); 3] = [
    ("${WQ_OUT%.*}", "{out.}"),
    ("${WQ_OUT}", "{out}"),
    ("$WQ_OUT", "{out}"),
];

/// All outputs that a command names. Returns `None` if the command may write others.
///
/// Two inputs with the same result overwrite each other's outputs.
pub fn outputs(command: &[String], values: Values<'_>) -> Option<Vec<PathBuf>> {
    let words: Vec<&str> = command.iter().map(String::as_str).collect();
    let mut found = Vec::new();
    for (reader, word) in readers(&words).into_iter().zip(words) {
        match reader {
            Reader::Program => {
                // `--output={out.}.jpg`.
                if let Some(at) = word.find("{out") {
                    found.push(output(&word[at..], values)?);
                }
            }
            Reader::Shell | Reader::ShellWithoutVariables | Reader::ShellPart => {
                in_shell_text(word, values, &mut found)?
            }
            _ if word.contains("{out") || word.contains("WQ_OUT") => return None,
            _ => {}
        }
    }
    (!found.is_empty()).then_some(found)
}

/// The outputs that a command names, also if it adds something to their names, as `tesseract` does with
/// `{out.}`. Names that only the command can complete are left out.
pub fn named_outputs(command: &[String], values: Values<'_>) -> Vec<PathBuf> {
    let dir = values("out_dir").map(PathBuf::from);
    let words: Vec<&str> = command.iter().map(String::as_str).collect();
    let mut found = Vec::new();
    for (reader, word) in readers(&words).into_iter().zip(words) {
        match reader {
            Reader::Program => {
                // `ffmpeg` replaces `%03d`, and `name:label` or `name,option` are more than a name.
                let name = word.find("{out").map(|at| &word[at..]);
                let name = name.filter(|name| !name.contains(['%', ':', ',', '=', '|', '*']));
                found.extend(name.map(|name| PathBuf::from(fill_argument(name, values))));
            }
            Reader::Shell | Reader::ShellWithoutVariables | Reader::ShellPart => {
                let mut inside = Vec::new();
                if in_shell_text(word, values, &mut inside).is_some() {
                    found.extend(inside);
                }
            }
            _ => {}
        }
    }
    found.retain(|path| Some(path) != dir.as_ref());
    found
}

/// Whether one of the arguments is a program itself. Such a program may use outputs only for a while.
pub fn has_program(command: &[String]) -> bool {
    let words: Vec<&str> = command.iter().map(String::as_str).collect();
    readers(&words)
        .into_iter()
        .any(|reader| !matches!(reader, Reader::Program))
}

fn in_shell_text(text: &str, values: Values<'_>, found: &mut Vec<PathBuf>) -> Option<()> {
    // In directories, files get their names in other ways.
    let directory_signs = ["WQ_OUT_DIR", "mkdir", "cd "];
    if directory_signs.iter().any(|sign| text.contains(sign)) {
        return None;
    }
    let mut text = text.to_owned();
    for (variable, name) in VARIABLES {
        text = text.replace(variable, name);
    }
    if text.contains("WQ_OUT") {
        return None;
    }
    let is_known = |name: &str| values(name).is_some();
    let placeholders = shell::placeholders(&text_bytes(&text), &is_known, true, 0);
    for placeholder in placeholders.into_values() {
        if placeholder.name.starts_with("out") {
            let word = text.get(placeholder.word)?.replace(['"', '\''], "");
            found.push(output(&word, values)?);
        }
    }
    Some(())
}

/// The path of an output; none if only the command knows it.
fn output(word: &str, values: Values<'_>) -> Option<PathBuf> {
    let is_open = word.contains(['$', '`', '*', '?', '\\']) || word.ends_with('/');
    // The command may add an extension of its own to `{out.}`, and a name to `{out_dir}`.
    let is_begun = word.ends_with("{out.}") || word.ends_with("{out_dir}");
    let path: OsString = fill_argument(word, values);
    (!is_open && !is_begun).then(|| path.into())
}
