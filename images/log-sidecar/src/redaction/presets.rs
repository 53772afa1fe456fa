//! The rules that have a name of their own: `token`, `email`, `address` and `card`.

use std::net::Ipv6Addr;
use std::ops::Range;

use super::names;

/// A filter that receives a line and the range of a match, and adds the ranges that must be replaced.
pub(super) type Parts = fn(&[u8], Range<usize>, &mut Vec<Range<usize>>);

/// The rule that also replaces the values of fields by their names.
pub(super) const TOKEN: &str = "token";
/// The rule for mail addresses.
pub(super) const EMAIL: &str = "email";

/// A letter, also with an accent or of the Cyrillic alphabet, or a digit.
macro_rules! letter {
    () => {
        r"(?:[a-z0-9]|[\xc3-\xca\xd0-\xd3][\x80-\xbf])"
    };
}

/// The rule for IP addresses.
pub(super) const ADDRESS: &str = "address";
/// The rule for numbers of payment cards.
pub(super) const CARD: &str = "card";
/// Number of digits in the shortest card numbers.
pub(super) const CARD_DIGITS_MIN: usize = 13;

/// An address such as 10.0.0.1.
macro_rules! ipv4 {
    () => {
        r"(?-u)\b(?:25[0-5]|2[0-4]\d|1?\d?\d)(?:\.(?:25[0-5]|2[0-4]\d|1?\d?\d)){3}\b"
    };
}

/// Pattern of IPv4 addresses for the quick scan. The scan finds IPv6 addresses by counting colons, which is
/// faster.
pub(super) const IPV4: &str = ipv4!();

/// Name, pattern and parts of each rule.
pub(super) const PRESETS: [(&str, &str, Parts); 4] = [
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
    (
        ADDRESS,
        concat!(
            ipv4!(),
            // All eight groups of an IPv6 address, or fewer with two colons in the place of zeros. Times have less.
            r"|\b[0-9A-Fa-f]{1,4}(?::[0-9A-Fa-f]{1,4}){7}\b",
            r"|(?:\b[0-9A-Fa-f]{1,4}(?::[0-9A-Fa-f]{1,4}){0,6})?::(?:[0-9A-Fa-f]{1,4}(?::[0-9A-Fa-f]{1,4}){0,6}\b)?",
        ),
        addresses,
    ),
    (CARD, r"(?-u)\b\d(?:[ -]?\d){12,}\b", cards),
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

/// Words that mark the following number as a counter or an identifier rather than a card number.
const COUNTED_WORDS: [&str; 9] = [
    "id",
    "offset",
    "seq",
    "sequence",
    "serial",
    "span",
    "timestamp",
    "trace",
    "ts",
];

/// Adds the whole match. Custom patterns use this filter.
pub(super) fn whole(_line: &[u8], found: Range<usize>, parts: &mut Vec<Range<usize>>) {
    parts.push(found);
}

/// Adds a token, unless the match is ordinary words such as `Basic authentication` or `sk-fading-circle`.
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
pub(super) fn looks_random(text: &[u8]) -> bool {
    let has_letter = text.iter().any(u8::is_ascii_alphabetic);
    let has_digit = text.iter().any(u8::is_ascii_digit);
    let has_inner_capital = text
        .windows(2)
        .any(|pair| pair[0].is_ascii_lowercase() && pair[1].is_ascii_uppercase());
    text.len() >= 8
        && !text.contains(&b' ')
        && (has_letter && has_digit || has_inner_capital || text.ends_with(b"="))
}

/// Adds a mail address, unless the match is a repository such as `git@github.com:owner/name` or the user of a
/// URL, as in `https://eve:secret@example.com`.
fn emails(line: &[u8], found: Range<usize>, parts: &mut Vec<Range<usize>>) {
    let is_repository =
        line[found.clone()].starts_with(b"git@") && line.get(found.end) == Some(&b':');
    let before = &line[..found.start];
    let word_start = before
        .iter()
        .rposition(|byte| b" \t/\"'<>?&".contains(byte))
        .map_or(0, |last| last + 1);
    let is_user_of_url = before[..word_start].ends_with(b"://");
    if !is_repository && !is_user_of_url {
        parts.push(found);
    }
}

/// Adds an IP address, unless the match is a browser version such as `Chrome/120.0.0.0`, a number with more
/// than four parts, or text that only looks like IPv6, such as `std::fs`.
fn addresses(line: &[u8], found: Range<usize>, parts: &mut Vec<Range<usize>>) {
    let text = &line[found.clone()];
    let before = &line[..found.start];
    if text.contains(&b':') {
        let is_address = str::from_utf8(text).is_ok_and(|text| text.parse::<Ipv6Addr>().is_ok());
        let has_digit = text.iter().any(u8::is_ascii_digit);
        let is_of_path = |byte: &u8| byte.is_ascii_alphanumeric() || *byte == b':' || *byte == b'_';
        let is_in_path =
            before.last().is_some_and(is_of_path) || line.get(found.end).is_some_and(is_of_path);
        if is_address && has_digit && !is_in_path {
            parts.push(found);
        }
        return;
    }

    let follows_name = matches!(before, [.., letter, b'/'] if letter.is_ascii_alphabetic());
    let is_version = follows_name && text.ends_with(b".0.0.0");
    if !is_version && !is_in_number(line, &found, b".") {
        parts.push(found);
    }
}

/// Adds the card numbers in a run of digits. A card number has the prefix of an issuer, a length that this
/// issuer uses, and a correct check digit. Timestamps in milliseconds begin with 1, which no card number does.
fn cards(line: &[u8], found: Range<usize>, parts: &mut Vec<Range<usize>>) {
    let mut groups = Vec::new();
    let mut group_start = found.start;
    for end in found.clone() {
        if !line[end].is_ascii_digit() {
            groups.push(group_start..end);
            group_start = end + 1;
        }
    }
    groups.push(group_start..found.end);

    // Another number may stand before the card, and its security code behind it.
    let mut first = 0;
    while first < groups.len() {
        let mut candidates = (first..groups.len()).take(5).rev();
        let last = candidates.find(|last| is_card(line, &groups[first..=*last]));
        if let Some(last) = last {
            parts.push(groups[first].start..groups[last].end);
        }
        first = last.unwrap_or(first) + 1;
    }
}

/// Whether these groups of digits are the number of a card.
fn is_card(line: &[u8], groups: &[Range<usize>]) -> bool {
    let lengths: Vec<usize> = groups.iter().map(Range::len).collect();
    let is_grouped_like_card = matches!(
        lengths[..],
        [13..=19] | [4, 4, 4, 2..=4] | [4, 4, 4, 4, 3] | [4, 6, 4 | 5] | [4, 5, 6] | [8, 6..=8]
    );
    if !is_grouped_like_card {
        return false;
    }

    let digits: Vec<u8> = groups
        .iter()
        .flat_map(|group| &line[group.clone()])
        .map(|byte| byte - b'0')
        .collect();
    let whole = groups[0].start..groups[groups.len() - 1].end;
    is_of_issuer(&digits)
        && has_check_digit(&digits)
        && !is_in_number(line, &whole, b".-")
        && !is_counted(line, &whole)
}

/// Whether the digits are part of a longer number, such as 0.4111111111111111. `signs` are the separators that
/// can join the parts of a number.
fn is_in_number(line: &[u8], digits: &Range<usize>, signs: &[u8]) -> bool {
    let before = &line[..digits.start];
    let after = line.get(digits.end..).unwrap_or_default();
    let goes_on_before =
        matches!(before, [.., digit, sign] if digit.is_ascii_digit() && signs.contains(sign));
    let goes_on_after =
        matches!(after, [sign, digit, ..] if digit.is_ascii_digit() && signs.contains(sign));
    goes_on_before || goes_on_after
}

/// Whether the surrounding text marks the digits as an identifier, a counter or a measurement, as in
/// `"trace_id": 4…`, `offset 4…` and `4… ns`.
fn is_counted(line: &[u8], digits: &Range<usize>) -> bool {
    let is_padding = |byte: &u8| b" \t\"'\\".contains(byte);
    let is_of_name = |byte: &u8| byte.is_ascii_alphanumeric() || b"_.-".contains(byte);
    let end = |text: &[u8]| {
        let last = text.iter().rposition(|byte| !is_padding(byte));
        last.map_or(0, |last| last + 1)
    };
    let before = &line[..end(&line[..digits.start])];
    let before_separator = before
        .strip_suffix(b":")
        .or_else(|| before.strip_suffix(b"="));
    let name = before_separator.unwrap_or(before);
    let name = &name[..end(name)];
    let start = name
        .iter()
        .rposition(|byte| !is_of_name(byte))
        .map_or(0, |last| last + 1);
    let name = &name[start..];

    let after = line[digits.end..].trim_ascii_start();
    let unit = after
        .split(|byte| !byte.is_ascii_alphabetic())
        .next()
        .unwrap_or_default();
    let has_unit = [&b"ns"[..], b"us", b"ms", b"bytes"].contains(&unit);
    let is_word_before = COUNTED_WORDS
        .iter()
        .any(|word| name.eq_ignore_ascii_case(word.as_bytes()));
    has_unit || is_word_before || before_separator.is_some() && names::is_of_number(name)
}

/// Whether the first digits belong to an issuer of cards, whose numbers have this length (ISO/IEC 7812).
fn is_of_issuer(digits: &[u8]) -> bool {
    let prefix = digits
        .iter()
        .take(6)
        .fold(0_u32, |sum, digit| sum * 10 + u32::from(*digit));
    let length = digits.len();

    match prefix {
        // Visa
        400_000..=499_999 => [13, 16, 19].contains(&length),
        // Mastercard
        510_000..=559_999 | 222_100..=272_099 => length == 16,
        // American Express
        340_000..=349_999 | 370_000..=379_999 => length == 15,
        // Diners Club
        300_000..=305_999 | 309_500..=309_599 | 360_000..=369_999 | 380_000..=399_999 => {
            [14, 16].contains(&length)
        }
        // JCB
        352_800..=358_999 => [16, 19].contains(&length),
        // Discover, RuPay and UnionPay
        601_100..=601_199 | 620_000..=629_999 | 644_000..=659_999 | 810_000..=817_199 => {
            [16, 19].contains(&length)
        }
        // Maestro
        501_800..=501_899
        | 502_000..=502_099
        | 503_800..=503_899
        | 589_300..=589_399
        | 630_400..=630_499
        | 675_900..=676_399 => (13..=19).contains(&length),
        // Mir and Troy
        220_000..=220_499 | 979_200..=979_299 => length == 16,
        _ => false,
    }
}

/// Whether the last digit is a valid Luhn check digit (ISO/IEC 7812-1, annex B).
fn has_check_digit(digits: &[u8]) -> bool {
    let weighted = digits.iter().rev().enumerate().map(|(place, digit)| {
        let digit = u32::from(*digit);
        match place % 2 {
            0 => digit,
            _ => digit * 2 / 10 + digit * 2 % 10,
        }
    });
    weighted.sum::<u32>().is_multiple_of(10)
}
