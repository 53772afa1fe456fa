//! Reads paths as people write them in flags, variables and configuration files.
//!
//! No shell expands these texts. Without this module, `~/results` would be in a folder named `~`, and `s3://bucket`
//! in a folder named `s3:`.

use std::path::PathBuf;

/// Reads a path in which `~/` stands for the home directory `home`.
///
/// # Errors
/// The text is a URL, a path of Windows, or has a variable that only a shell would replace. The error says what
/// was expected.
/// A path that begins with `./`, or has `/./` in it, is taken as written.
pub(super) fn parse(text: &str, home: Option<&str>) -> Result<PathBuf, String> {
    if text.starts_with("./") || text.contains("/./") {
        return Ok(PathBuf::from(text));
    }
    if text == "~" || text.starts_with("~/") {
        let home = home.filter(|home| !home.is_empty());
        let home = home.ok_or("a full path, because the variable HOME is not set")?;
        return Ok(PathBuf::from(format!("{home}{}", &text[1..])));
    }

    let first = text.split('/').next().unwrap_or_default();
    if first.starts_with('~') && text.contains('/') {
        return Err(format!(
            "a full path, or ~/ for the home directory of this user; write ./{text} for a folder of the \
             name {first}"
        ));
    }
    if let Some(name) = text.split('/').find(|name| is_variable(name)) {
        return Err(format!(
            "a path without variables, such as ~/results; write /./{name} for a folder of the name {name}"
        ));
    }
    if let Some((scheme, path)) = text.split_once("://")
        && !scheme.is_empty()
        && scheme.bytes().all(|byte| byte.is_ascii_alphanumeric())
    {
        return Err(match scheme {
            "file" => format!("a path without file://, such as {path}"),
            _ => "a path on this machine instead of a URL".to_owned(),
        });
    }
    if let [drive, b':', b'\\' | b'/', ..] = text.as_bytes()
        && drive.is_ascii_alphabetic()
    {
        let drive = char::from(*drive).to_ascii_lowercase();
        return Err(format!(
            "a path of Linux; in WSL, this drive of Windows is /mnt/{drive}"
        ));
    }
    Ok(PathBuf::from(text))
}

/// Whether the text has the form `$NAME` or `${NAME}`, which a shell would replace.
fn is_variable(text: &str) -> bool {
    let Some(name) = text.strip_prefix('$') else {
        return false;
    };
    let name = match name.strip_prefix('{') {
        Some(name) => name.strip_suffix('}').unwrap_or_default(),
        None => name,
    };
    let is_part = |c: char| c.is_ascii_alphanumeric() || c == '_';
    !name.is_empty() && name.chars().all(is_part)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_tilde_is_the_home_directory() {
        for (text, path) in [
            ("~", "/srv/ann"),
            ("~/results", "/srv/ann/results"),
            ("./~/results", "./~/results"),
            ("~lock", "~lock"),
            ("a/~/b", "a/~/b"),
            ("/data/./$USER", "/data/./$USER"),
            ("$1,000.txt", "$1,000.txt"),
            ("写真/a:b", "写真/a:b"),
            ("", ""),
        ] {
            assert_eq!(parse(text, Some("/srv/ann")), Ok(path.into()), "{text}");
        }
    }

    #[test]
    fn urls_variables_and_windows_paths_are_refused() {
        for (text, expected) in [
            ("~ann/results", "./~ann/results"),
            ("$HOME/results", "without variables"),
            ("/data/${USER}/results", "without variables"),
            ("s3://bucket/results", "instead of a URL"),
            ("file:///data", "such as /data"),
            ("C:\\Users\\ann", "/mnt/c"),
        ] {
            let error = parse(text, Some("/srv/ann")).unwrap_err();
            assert!(error.contains(expected), "{text}: {error}");
        }
        assert!(parse("~/a", None).unwrap_err().contains("HOME"));
    }
}
