//! Writes text into HTML pages.

/// Escapes a text, so that a browser shows it as it is, also within an attribute in double quotes.
#[must_use]
pub fn escape_html(text: &str) -> String {
    text.replace('&', "&amp;")
        .replace('<', "&lt;")
        .replace('>', "&gt;")
        .replace('"', "&quot;")
}
