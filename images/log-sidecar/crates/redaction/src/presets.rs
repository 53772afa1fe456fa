//! The rules that have a name of their own: `token`, `email`, `address` and `card`.

use std::ops::Range;

use crate::{cards, ipv6};

/// A filter that receives a line and the range of a match, and adds the ranges that must be replaced.
pub(crate) type Parts = fn(&[u8], Range<usize>, &mut Vec<Range<usize>>);

/// The rule that also replaces the values of fields by their names.
pub(crate) const TOKEN: &str = "token";
/// The rule for mail addresses.
pub(crate) const EMAIL: &str = "email";

/// A letter, also with an accent or of the Cyrillic alphabet, or a digit.
macro_rules! letter {
    () => {
        r"(?:[a-z0-9]|[\xc3-\xca\xd0-\xd3][\x80-\xbf])"
    };
}

/// The rule for IP addresses.
pub(crate) const ADDRESS: &str = "address";
/// The rule for numbers of payment cards.
pub(crate) const CARD: &str = "card";

/// Name, pattern and parts of each rule. The module `baseline` adds further matches, such as IPv4 addresses.
pub(crate) const PRESETS: [(&str, &str, Parts); 4] = [
    (TOKEN, SECRETS, secrets),
    (
        EMAIL,
        concat!(
            "(?i-u)",
            letter!(),
            "(?:",
            letter!(),
            "|[._%+-]|'[a-z0-9])*@(?:",
            letter!(),
            "+(?:-+",
            letter!(),
            r"+)*\.)+(?:xn--[a-z0-9-]+|[a-z]{2,}|(?:[\xc3-\xca\xd0-\xd3][\x80-\xbf]){2,})",
        ),
        emails,
    ),
    (ADDRESS, ipv6::RUN, ipv6::find),
    (CARD, cards::DIGITS, cards::find),
];

/// Pattern of secrets that are recognised by their format alone. Most services begin their tokens with a unique
/// prefix.
const SECRETS: &str = concat!(
    r"(?-u)\b(?:",
    r"(?i:bearer|basic|apikey)[ \t]+[A-Za-z0-9._~+/=-]{8,}",
    // JSON web tokens
    r"|eyJ[A-Za-z0-9_-]+\.[A-Za-z0-9_-]+(?:\.[A-Za-z0-9_-]*){0,3}",
    // Amazon, Google, Microsoft
    r"|(?:AKIA|ASIA|ABIA|ACCA)[A-Z0-9]{16,}|AIza[A-Za-z0-9_-]{35,}|ya29\.[A-Za-z0-9_-]{20,}|GOCSPX-[A-Za-z0-9_-]{20,}",
    // GitHub, GitLab, Atlassian
    r"|gh[pousr]_[A-Za-z0-9]{20,}|github_pat_[A-Za-z0-9_]{20,}|gl(?:pat|dt|rt|cbt|ptt|ft|soat|agent)-[A-Za-z0-9_.-]{16,}",
    r"|AT(?:ATT|CTT|BB)[A-Za-z0-9_=-]{20,}",
    // Slack, Discord, Telegram
    r"|xox[a-z](?:\.xox[a-z])?-[A-Za-z0-9-]{10,}|xapp-[A-Za-z0-9-]{10,}|[0-9]{8,10}:AA[A-Za-z0-9_-]{32,}",
    r"|hooks\.slack\.com/(?:services|workflows)/[A-Za-z0-9/]+|discord(?:app)?\.com/api/webhooks/[0-9]+/[A-Za-z0-9_-]+",
    // Payments and mail: Stripe, Square, SendGrid, Mailgun, Twilio
    r"|(?:sk|rk|whsec)_(?:live_|test_|prod_)?[A-Za-z0-9]{16,}|sq0(?:atp|csp)-[A-Za-z0-9_-]{20,}",
    r"|SG\.[A-Za-z0-9_-]{16,}\.[A-Za-z0-9_-]{16,}|key-[0-9a-f]{32,}",
    // Models: OpenAI, Anthropic, Hugging Face
    r"|sk-(?:[a-z0-9]+-)*[A-Za-z0-9_-]{20,}|hf_[A-Za-z0-9]{30,}",
    // Registries and clouds: npm, PyPI, Docker, DigitalOcean, Databricks, HashiCorp, Grafana, Shopify
    r"|npm_[A-Za-z0-9]{30,}|pypi-[A-Za-z0-9_-]{40,}|dckr_[a-z]+_[A-Za-z0-9_-]{20,}|do[opr]_v1_[a-f0-9]{40,}",
    r"|dapi[a-f0-9]{32,}|hv[sbr]\.[A-Za-z0-9_-]{20,}|[A-Za-z0-9]{14}\.atlasv1\.[A-Za-z0-9_=-]{40,}",
    r"|gl(?:sa|c)_[A-Za-z0-9+/=_]{20,}|shp(?:at|ca|pa|ss)_[a-fA-F0-9]{32}|NRAK-[A-Z0-9]{20,}|AGE-SECRET-KEY-1[A-Z0-9]{50,}",
    r")",
);

/// Adds the whole match. Custom patterns use this filter.
pub(crate) fn whole(_line: &[u8], found: Range<usize>, parts: &mut Vec<Range<usize>>) {
    parts.push(found);
}

/// Adds a token, unless the match is ordinary words such as `apikey required` or `sk-fading-circle`.
fn secrets(line: &[u8], found: Range<usize>, parts: &mut Vec<Range<usize>>) {
    let text = &line[found.clone()];
    let credential = match text.iter().position(u8::is_ascii_whitespace) {
        Some(scheme_end) => text[scheme_end..].trim_ascii_start(),
        None => text,
    };
    let may_be_words = credential.len() < text.len() || text.starts_with(b"sk-");
    if !may_be_words || looks_random(credential) {
        parts.push(found);
    }
}

/// Whether a text looks like a random token rather than words: it has at least 8 bytes and no space, and it
/// mixes letters with digits, has an upper-case letter after a lower-case one, or ends with `=`.
pub(crate) fn looks_random(text: &[u8]) -> bool {
    let has_letter = text.iter().any(u8::is_ascii_alphabetic);
    let has_digit = text.iter().any(u8::is_ascii_digit);
    let has_inner_capital = text
        .windows(2)
        .any(|pair| pair[0].is_ascii_lowercase() && pair[1].is_ascii_uppercase());
    text.len() >= 8
        && !text.contains(&b' ')
        && (has_letter && has_digit || has_inner_capital || text.ends_with(b"="))
}

/// Adds a mail address, unless the match is the password and the host of a URL.
fn emails(line: &[u8], found: Range<usize>, parts: &mut Vec<Range<usize>>) {
    if !is_user_of_url(line, found.start) {
        parts.push(found);
    }
}

/// Whether the offset `at` is between the scheme and the path of a URL, as `secret` is in
/// `https://eve:secret@example.com`.
pub(crate) fn is_user_of_url(line: &[u8], at: usize) -> bool {
    line[..at]
        .iter()
        .rposition(|byte| b" \t/\"'<>?&".contains(byte))
        .is_some_and(|last| line[..=last].ends_with(b"://"))
}
