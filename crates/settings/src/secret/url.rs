//! The rule that hides secrets in URLs: user information, query values, and the path of a webhook.

use super::REDACTED;

/// Endings of the names of the flags, variables and keys that take a webhook.
const WEBHOOK_SETTINGS: [&str; 3] = ["notify", "on-lost", "replicate"];
/// Characters at the end of a URL that belong to the surrounding text.
const CLOSING: [char; 8] = ['"', '\'', '`', '\\', ')', ',', ':', ';'];

/// Hides the secrets of every URL in a text: `http://u:p@h/a?b=c` gives `http://***@h/a?b=***`. A URL with the prefix
/// `webhook:` also loses its path.
///
/// A password may contain characters that normally end the host part or the URL, as in `u:pa/ss@h`. So if the URL
/// begins like `user:password`, everything up to its last `@` is hidden. Hiding too much is better than showing a
/// part of a password.
#[must_use]
pub fn redact_text(text: &str) -> String {
    hide_after_hosts(&hide_users(text, &[' ', '\n', '"', '\'', '`']))
}

/// Like [`redact_text`], for a text that is a single value. Spaces and quotes do not end a URL there, except for the
/// query of a URL within a command.
#[must_use]
pub fn redact_one(text: &str) -> String {
    let text = hide_users(text, &[]);
    let first_word = text.split_whitespace().next().unwrap_or_default();
    if first_word.contains("://") {
        hide_after_host(&text)
    } else {
        hide_after_hosts(&text)
    }
}

/// Like [`redact_one`], for the value of the flag, variable or key `name`, which may take a webhook.
pub(crate) fn redact_setting(name: &str, value: &str) -> String {
    let name = name.to_ascii_lowercase().replace('_', "-");
    let is_webhook = name
        .split('.')
        .any(|part| WEBHOOK_SETTINGS.iter().any(|it| part.ends_with(it)));
    let value = redact_one(value);
    if is_webhook { hide_path(&value) } else { value }
}

/// Hides the user information of every URL in a text. Each of the characters in `ends` ends a URL.
fn hide_users(text: &str, ends: &[char]) -> String {
    let mut out = String::with_capacity(text.len());
    let mut rest = text;
    while let Some(at) = rest.find("://")
        && rest.contains('@')
    {
        let (head, tail) = rest.split_at(at + 3);
        out.push_str(head);
        rest = tail;
        if let Some(end) = user_information(tail, ends) {
            out.push_str(REDACTED);
            rest = &tail[end..];
            if tail[..end].contains('?') {
                // The `@` may be part of a query, whose other values follow.
                rest = &rest[rest.find(ends).unwrap_or(rest.len())..];
            }
        }
    }
    out.push_str(rest);
    out
}

/// Returns the position of the `@` that ends the user information. `tail` is the text after `://`.
fn user_information(tail: &str, ends: &[char]) -> Option<usize> {
    let until = |end: &dyn Fn(char) -> bool| &tail[..tail.find(end).unwrap_or(tail.len())];
    let word = until(&|it| ends.contains(&it));
    // A space may be part of a password.
    let line = until(&|it| it != ' ' && ends.contains(&it));
    let authority = word.split(['/', '?', '#']).next().unwrap_or_default();
    let port = authority.rsplit_once(':').map(|(_, port)| port);
    match word.rfind('@') {
        Some(sign) if authority.contains('@') || port.is_some() => Some(sign),
        None if port.is_some_and(|it| !it.bytes().all(|byte| byte.is_ascii_digit())) => {
            line.rfind('@')
        }
        _ => None,
    }
}

fn hide_after_hosts(text: &str) -> String {
    text.split_inclusive(char::is_whitespace)
        .map(hide_after_host)
        .collect()
}

/// Hides the query values of one URL, or the whole path if the URL is marked as a webhook.
fn hide_after_host(word: &str) -> String {
    let (url, closing) = word.split_at(word.trim_end().trim_end_matches(CLOSING).len());
    let Some((scheme, rest)) = url.split_once("://") else {
        return word.to_owned();
    };
    if scheme.contains("webhook:") {
        return hide_path(url) + closing;
    }
    let Some((path, query)) = rest.split_once('?') else {
        return word.to_owned();
    };
    let parameters: Vec<String> = query.split('&').map(hide_value).collect();
    format!("{scheme}://{path}?{}{closing}", parameters.join("&"))
}

fn hide_value(parameter: &str) -> String {
    // A parameter without a value may be a token, and base64 pads tokens with `=`.
    match parameter.trim_end_matches('=').split_once('=') {
        Some((name, _)) => format!("{name}={REDACTED}"),
        None if parameter.is_empty() => String::new(),
        None => REDACTED.to_owned(),
    }
}

fn hide_path(url: &str) -> String {
    let Some((scheme, rest)) = url.split_once("://") else {
        return url.to_owned();
    };
    match rest.split_once(['/', '?', '#']) {
        Some((host, path)) if !path.is_empty() => format!("{scheme}://{host}/{REDACTED}"),
        _ => url.to_owned(),
    }
}
