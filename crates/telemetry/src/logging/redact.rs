//! Hides the secrets of URLs in each log line of this process, including the lines of libraries.

use std::borrow::Cow;

use serde_json::{Deserializer, Value};
use settings::secret::redact_text;

/// Redacts a plain line as a whole, and a JSON line string by string, so that the JSON stays valid.
pub(super) fn redact_line(line: &str) -> Cow<'_, str> {
    if !line.contains("://") && !line.contains('@') {
        return line.into();
    }
    let mut out = String::with_capacity(line.len());
    let mut rest = line;
    while line.starts_with('{')
        && let Some(start) = rest.find('"')
    {
        let mut strings = Deserializer::from_str(&rest[start..]).into_iter::<String>();
        let Some(Ok(text)) = strings.next() else {
            break;
        };
        out.push_str(&rest[..start]);
        out.push_str(&Value::from(redact(&text)).to_string());
        rest = &rest[start + strings.byte_offset()..];
    }
    out.push_str(&redact(rest));
    out.into()
}

fn redact(text: &str) -> String {
    // hyper's connection pool writes a URL as `("http", user:password@host)`.
    let text = text
        .replace("(\"http\", ", "(http://")
        .replace("(\"https\", ", "(https://");
    redact_text(&text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_secrets_of_a_line_change() {
        for line in [
            r#"{"z":"GET \"http://h/?t=hush\"\nfailed","n":1.50,"url":"a://hush@h","to":"a@b"}"#,
            "WARN failed url=\"http://hush@h/?t=hush\" n=1\n",
        ] {
            assert_eq!(redact_line(line), line.replace("hush", "***"));
        }
    }
}
