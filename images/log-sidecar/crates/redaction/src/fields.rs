//! Finds secrets by their names in text other than JSON, as in `password=…`, `X-Api-Key: …` and
//! `--token …`.

use std::ops::Range;
use std::sync::LazyLock;

use memchr::{memchr, memmem};
use regex::bytes::Regex;

use crate::names::{self, Meaning};
use crate::presets::{TOKEN, looks_random};
use crate::{Edit, json};

/// Pattern of substrings that may belong to the name of a secret. [`names`] makes the final decision.
const STEM: &str = concat!(
    "(?:(?:access|account|admin|aes|api|app|application|auth|authentication|cipher|client|consumer|database|db",
    "|decryption|deploy|encryption|functions?|hmac|ingest|ingestion|instrumentation|integration|jwt|license|master",
    "|preshared|priv|privacy|private|root|rsa|secret|security|service|session|shared|signing|ssh|storage|subscription",
    "|webhook|write)[ _.-]?key",
    "|sess(?:ion)?[ _.-]?id|connect\\.sid|(?:recovery|backup|verification|security)[ _-]?code",
    "|pass|pwd|secret|token|credential|bearer|authori[sz]ation|cookie|csrf|xsrf|session|jwt|kennwort|motdepasse",
    "|contrase|community_?string|saml_?response|client_?assertion|code_?verifier|mnemonic|webhook_?url|seed[ _]?phrase",
    "|signature",
    "|(?:\\b|_)(?:t?otp|pin|cvv|cvc|ssn|sid|sig|pw|psk|auth|salt|nonce)",
    "|(?-i:[a-z](?:Otp|Pin|Cvv|Cvc|Ssn|Sid|Sig|Pw|Psk|Auth)))",
);

/// The regular expressions that find secrets in text other than JSON.
struct Patterns {
    /// A name and its value, in the notations of most languages and formats.
    named: Regex,
    /// An element of XML.
    element: Regex,
    /// A URL with a password or a token before its host.
    url: Regex,
    /// The key of an API in the query of a URL: `?key=…`.
    api_key: Regex,
    /// Programs that take a secret without naming it, such as `curl -u eve:secret`.
    command: Regex,
    /// Names of the programs in `command`, for a quick check before that slower pattern runs.
    program: Regex,
    /// Values of headers that have several parts: `Digest username="eve", response="…"`.
    parameters: Regex,
    /// The response to an HTTP Digest challenge, with any text between the scheme and `response=`.
    digest: Regex,
    /// The cookies of a header, from the first one on.
    cookies: Regex,
}

static PATTERNS: LazyLock<Patterns> = LazyLock::new(|| {
    // The patterns are constant, and the tests use each.
    let regex = |text: String| Regex::new(&text).expect("a constant pattern");
    let quote = r#"\\*["'`]"#;
    let parameter = r#"[a-z0-9_.-]+=(?:\\*"[^"]*"|[^\s,"']*)"#;
    let content = r"(?:[ \t]*<!\[CDATA\[(.*?)(?:\]\]>|$)|([^<]+))";
    Patterns {
        named: regex([
            // The name, and quotes and brackets after it
            format!(r#"(?i-u)({STEM}[a-z0-9_.\x80-\xff-]*)((?:{quote}|\])*)(?:"#),
            // `name=value`, `name: value`, `name => value`
            r"[ \t]*(?:=>|->|\xe2\x86\x92|:=|={1,3}|:)[ \t]*".to_owned(),
            // `Password("secret")`
            r"|\(".to_owned(),
            // `s:8:"password";s:6:"secret";` in PHP
            r"|;s:[0-9]+:".to_owned(),
            // `name="password" value="secret"`
            format!(r#"|,?[ \t]*(?:{quote})?value(?:{quote})?[ \t]*[=:][ \t]*"#),
            // `--password secret`, `('password', 'secret')`, and names that end a line or an object
            r"|(,?(?:[ \t]|\\+t)+(?:(?:is|was|to)[ \t:]+)?|[,}]|\\+[nr]|$))".to_owned(),
        ].concat()),
        element: regex([
            // `<password>…</password>`
            format!(r"(?i-u)<([a-z0-9_.:-]*{STEM}[a-z0-9_.-]*)(?:[ \t][^<>]*)?>{content}"),
            // `<string name="password">…</string>`
            format!(r#"|<[a-z0-9_.:-]+[ \t][^<>]*?(?:name|key|id)="([^"<>]+)"[^<>]*>{content}"#),
            // `<key>password</key><string>…</string>`
            format!(r"|<(?:key|name)>([^<]+)</(?:key|name)>[ \t]*<(?:string|value)>{content}"),
        ].concat()),
        url: regex(
            r#"(?i-u)[a-z][a-z0-9+.-]*://(?:[^\s/:@"'`<>\\]*:([^\s"'`<>\\]+)@|([a-z0-9_-]{20,})@)|jdbc:oracle:[a-z]+:[^\s/]+/([^\s@"']+)@"#
                .to_owned(),
        ),
        api_key: regex(r#"(?i-u)[?&;]key=([^\s&;#"'`<>\\]+)"#.to_owned()),
        command: regex(
            r#"(?i-u)\bcurl\b.*?[ \t](?:-u|--user|--proxy-user|-U)[ =]?["']?[^\s:"']+:([^\s"']+)|\bmysql[a-z]*\b.*?[ \t]-p([^\s"']+)|\bsshpass[ \t]+-p[ \t]*["']?([^\s"']+)|\bredis-cli\b.*?[ \t]-a[ \t]+["']?([^\s"']+)|\bdocker[ \t]+login\b.*?[ \t]-p[ \t]+["']?([^\s"']+)|\btemporary password is generated for [^:]+: (\S+)|\bidentified[ \t].*?\bby[ \t]+["']([^"']+)"#
                .to_owned(),
        ),
        program: regex("curl|mysql|temporary password|sshpass|redis-cli|docker|identified|IDENTIFIED|Identified".to_owned()),
        // Clients also send words without a value, which must not end the list.
        parameters: regex(format!(
            r#"(?i-u)^[a-z0-9-]+[ \t]+{parameter}(?:(?:,[^,="']*)*,[ \t]*{parameter})*"#
        )),
        digest: regex(
            r#"(?i-u)(?:authorization\W+digest\b|\bdigest[ \t]+[a-z]+=).*?\bresponse[ \t]*=[ \t]*\\*["']?([^\s,"'\\]+)"#
                .to_owned(),
        ),
        cookies: regex(r#"(?-u)^[^\s;=,"']+=[^\s;,"']*(?:[;,][ \t]*[^\s;=,"']+(?:=(?:[A-Z][a-z]{2}, )?[^;,"']*)?)*"#.to_owned()),
    }
});

/// Words before the secret itself, as in `Authorization: Bearer …`.
const SCHEMES: [&[u8]; 9] = [
    b"bearer",
    b"basic",
    b"token",
    b"digest",
    b"apikey",
    b"negotiate",
    b"ntlm",
    b"hmac",
    b"aws4-hmac-sha256",
];

/// Values that mean that no secret is set.
const HARMLESS_VALUES: [&str; 12] = [
    "null",
    "none",
    "nil",
    "<nil>",
    "undefined",
    "true",
    "false",
    "yes",
    "no",
    "on",
    "off",
    "n/a",
];

/// Words that follow the name of a secret in messages, as in `token: expired`.
const HARMLESS_WORDS: [&str; 31] = [
    "accepted",
    "authentication",
    "changed",
    "correct",
    "create",
    "delete",
    "disabled",
    "empty",
    "enabled",
    "expired",
    "failed",
    "incorrect",
    "invalid",
    "malformed",
    "manage",
    "mismatch",
    "missing",
    "ok",
    "read",
    "refresh",
    "rejected",
    "required",
    "revoke",
    "revoked",
    "unexpected",
    "unknown",
    "unset",
    "update",
    "valid",
    "write",
    "wrong",
];

/// First words of a sentence about a secret, as in `password: must have 8 characters`.
const SENTENCE_BEGINS: [&str; 7] = ["must", "should", "cannot", "is", "was", "has", "not"];

/// The position of a field's value in a line.
struct Value {
    /// The byte range of the value including its quotes.
    whole: Range<usize>,
    /// The byte range of the value without its quotes.
    inner: Range<usize>,
}

/// Adds all secrets in a line that is not JSON. Returns the offset of a secret JSON value that does not end in
/// this line, if any.
pub(crate) fn find(line: &[u8], edits: &mut Vec<Edit>) -> Option<usize> {
    let unfinished = find_named(line, edits);
    if memchr(b'<', line).is_some() {
        find_elements(line, edits);
    }
    if memchr(b'@', line).is_some() {
        find_in_urls(line, edits);
    }
    if memchr(b'?', line).is_some() {
        find_api_keys(line, edits);
    }
    if PATTERNS.program.is_match(line) {
        find_captures(&PATTERNS.command, line, edits);
    }
    if PATTERNS.digest.is_match(line) {
        find_captures(&PATTERNS.digest, line, edits);
    }
    unfinished
}

/// Adds the values of secret names, as [`find`] does.
fn find_named(line: &[u8], edits: &mut Vec<Edit>) -> Option<usize> {
    let named = &PATTERNS.named;
    let mut at = 0;
    while let Some(found) = named.find_at(line, at) {
        let groups = named.captures_at(line, found.start())?;
        // The groups for the name and for its closing quotes are part of every match.
        let name = groups.get(1)?.range();
        let field = Field {
            name: name_start(line, name.start)..name.end,
            closing: groups.get(2)?.range(),
            is_apart: groups.get(3).is_some(),
            value_at: found.end(),
        };
        if field.is_unfinished(line) {
            return Some(field.value_at);
        }
        let edit = field.secret(line);
        // The text after a name may itself be the name of a secret, so the search continues there.
        at = edit.as_ref().map_or(name.end, |edit| edit.end).max(at + 1);
        edits.extend(edit);
        if at > line.len() {
            break;
        }
    }
    None
}

/// Adds secrets in XML, as in `<password>…</password>`.
fn find_elements(line: &[u8], edits: &mut Vec<Edit>) {
    for found in PATTERNS.element.captures_iter(line) {
        let mut groups = found.iter().skip(1).flatten();
        let (Some(name), Some(value)) = (groups.next(), groups.next()) else {
            continue;
        };
        let is_text = !value.as_bytes().trim_ascii().is_empty();
        if is_text && names::meaning(name.as_bytes()) == Meaning::Secret {
            edits.push(edit(name.start(), value.range(), b""));
        }
    }
}

/// Adds the passwords of URLs, as in `postgres://app:…@db`.
fn find_in_urls(line: &[u8], edits: &mut Vec<Edit>) {
    for found in PATTERNS.url.captures_iter(line) {
        let url_at = found.get(0).map_or(0, |url| url.start());
        let password = found
            .get(1)
            .filter(|password| !is_port(password.as_bytes()));
        if let Some(secret) = password.or(found.get(2)).or(found.get(3)) {
            edits.push(edit(url_at, secret.range(), b""));
        }
    }
}

/// Adds the random values of `key` in the queries of URLs. Elsewhere, a `key` is rarely a secret.
fn find_api_keys(line: &[u8], edits: &mut Vec<Edit>) {
    for found in PATTERNS.api_key.captures_iter(line) {
        let value = found.get(1).map_or(0..0, |value| value.range());
        if is_random_secret(&line[value.clone()]) {
            edits.push(edit(value.start - b"key=".len(), value, b""));
        }
    }
}

/// Adds the text that each match of a pattern captures.
fn find_captures(pattern: &Regex, line: &[u8], edits: &mut Vec<Edit>) {
    for found in pattern.captures_iter(line) {
        let found_at = found.get(0).map_or(0, |whole| whole.start());
        if let Some(secret) = found.iter().skip(1).flatten().next() {
            edits.push(edit(found_at, secret.range(), b""));
        }
    }
}

/// Adds the replacement for the value at `start`, without checking its name.
pub(crate) fn add_value(line: &[u8], start: usize, edits: &mut Vec<Edit>) {
    let value =
        value(line, start).filter(|value| !is_harmless(b"", &line[value.inner.clone()], true));
    edits.extend(value.map(|value| edit(start, value.inner, b"")));
}

/// Whether an apparent password is really the port and the path of a URL that has an `@` in its path.
fn is_port(text: &[u8]) -> bool {
    text.iter()
        .position(|byte| *byte == b'/')
        .is_some_and(|end| text[..end].iter().all(u8::is_ascii_digit))
}

/// A name that may be that of a secret.
struct Field {
    name: Range<usize>,
    /// Quotes and brackets after the name.
    closing: Range<usize>,
    /// Whether only a space or a comma separates the name from what follows.
    is_apart: bool,
    value_at: usize,
}

impl Field {
    /// Whether the value is an object or a list in JSON that goes on in the next line.
    fn is_unfinished(&self, line: &[u8]) -> bool {
        let is_separated = line[self.closing.end..self.value_at].contains(&b':');
        let value = &line[self.value_at..];
        let [b'{' | b'[', members @ ..] = value else {
            return false;
        };
        let is_json = matches!(
            members.trim_ascii_start().first(),
            None | Some(b'"' | b'\'' | b'{' | b'[')
        );
        is_separated
            && is_json
            && nested_length(value).is_none()
            && names::meaning(&line[self.name.clone()]) == Meaning::Secret
    }

    /// Returns the replacement for the field's value if the value is a secret.
    fn secret(&self, line: &[u8]) -> Option<Edit> {
        let name = &line[self.name.clone()];
        let meaning = names::meaning(name);
        if meaning == Meaning::Harmless {
            return None;
        }

        let value = if self.is_apart {
            self.value_apart(line)?
        } else {
            self.value(line)?
        };
        let inner = &line[value.inner.clone()];
        let is_quoted = value.whole != value.inner;
        let is_argument = line[self.closing.end..self.value_at] == *b"(";
        if is_argument && !is_quoted {
            return None;
        }

        // A value that is another field or an object may contain the secret, so it is not judged as a whole.
        let has_fields = !is_quoted
            && (begins_field(inner) || inner.starts_with(b"{") || inner.starts_with(b"["));
        let is_random = !has_fields && is_random_secret(inner) || self.is_signature(line, inner);
        if is_harmless(name, inner, is_quoted) || meaning == Meaning::SecretIfRandom && !is_random {
            return None;
        }

        // In JSON-like text, an unquoted value is replaced with the same quotes as its name has.
        let closing = &line[self.closing.clone()];
        let is_json = closing.ends_with(b"\"") && !self.is_apart;
        let quote: &[u8] = if is_json && !is_quoted { closing } else { b"" };
        Some(edit(self.name.start, value.inner, quote))
    }

    /// Whether the field is the signature of a URL or a request, which grants access however short it is.
    fn is_signature(&self, line: &[u8], value: &[u8]) -> bool {
        let is_in_query = matches!(line[..self.name.start].last(), Some(b'?' | b'&'));
        let is_assigned = line[self.closing.end..self.value_at] == *b"=";
        is_assigned
            && (is_in_query || looks_random(value))
            && names::is_of_signature(&line[self.name.clone()])
    }

    /// The value after `=`, `:` and the like.
    fn value(&self, line: &[u8]) -> Option<Value> {
        let is_url_or_email = line[self.value_at..].starts_with(b"//");
        if is_url_or_email {
            return None;
        }
        let value = value(line, self.value_at)?;
        let is_quoted = value.whole != value.inner;
        let is_nested = line[value.inner.start..value.inner.end].ends_with(b"]");
        if is_quoted || is_nested || !self.has_spaces(line) {
            return Some(value);
        }

        // A line of a configuration file or a header, whose value goes on to the end of the line.
        let rest = &line[self.value_at..];
        let patterns = &*PATTERNS;
        let parts = [&patterns.parameters, &patterns.cookies]
            .into_iter()
            .filter(|_| is_header(&line[self.name.clone()]));
        if let Some(found) = parts.filter_map(|pattern| pattern.find(rest)).next() {
            return Some(unquoted(self.value_at..self.value_at + found.end()));
        }
        let end = self.value_at + end_of_fields(rest).max(value.whole.len());
        Some(unquoted(self.value_at..end))
    }

    /// Whether the line has nothing but this name and its value, which then may have spaces.
    fn has_spaces(&self, line: &[u8]) -> bool {
        let line_prefix = line[..self.name.start].trim_ascii();
        let is_first = [
            &b""[..],
            b"-",
            b">",
            b"*",
            b"export",
            b"set",
            b"declare -x",
            b"ENV",
            b"#",
        ]
        .contains(&line_prefix);
        let name = line[self.name.clone()].to_ascii_lowercase();
        let may_have_spaces = [
            &b"pass"[..],
            b"kennwort",
            b"phrase",
            b"mnemonic",
            b"cookie",
            b"authorization",
        ]
        .iter()
        .any(|part| memmem::find(&name, part).is_some());
        let is_header = name.ends_with(b"cookie") || name.ends_with(b"authorization");
        may_have_spaces && (is_first || is_header)
    }

    /// The value after a space or a comma, if this notation is one of names and values.
    fn value_apart(&self, line: &[u8]) -> Option<Value> {
        let name = &line[self.name.clone()];
        let separator = &line[self.closing.end..self.value_at];
        let value = value(line, self.value_at)?;
        let inner = &line[value.inner.clone()];
        let is_quoted = value.whole != value.inner;
        let has_comma = separator.starts_with(b",");
        let is_of_list = has_comma && !self.closing.is_empty() && is_quoted;

        // `POST /oauth/token HTTP/1.1`
        if line[..self.name.start].ends_with(b"/") {
            return None;
        }
        let is_flag = name.starts_with(b"-");
        if is_flag {
            // `--password secret`, and `'--password', 'secret'`
            let is_value = !inner.starts_with(b"-")
                && (is_of_list || !has_comma && (is_quoted || self.closing.is_empty()));
            return is_value.then_some(value);
        }
        if has_comma {
            // `('Authorization', 'Bearer …')`
            let is_named = is_header(name) || self.is_first_of_pair(line, &value);
            return (is_of_list && is_named).then_some(value);
        }
        if !self.closing.is_empty() || begins_field(inner) {
            return None;
        }

        // `PASSWORD 'secret'` in SQL, and `with password s3cret`
        let is_password = memmem::find(&name.to_ascii_lowercase(), b"pass").is_some();
        let has_letter_and_digit =
            inner.iter().any(u8::is_ascii_digit) && inner.iter().any(u8::is_ascii_alphabetic);
        let is_secret = if is_password {
            is_quoted || inner.len() >= 6 && has_letter_and_digit
        } else {
            !is_quoted && looks_random(inner)
        };
        is_secret.then_some(value)
    }

    /// Whether the name and this value are all that a pair of brackets holds, as in `('password', '…')`. Python prints
    /// the items of forms and dictionaries so.
    fn is_first_of_pair(&self, line: &[u8], value: &Value) -> bool {
        // The name has a quotation mark before it, and perhaps the letter of a kind of string.
        let opening = line[..self.name.start]
            .iter()
            .rev()
            .find(|byte| !br#"'"\bu"#.contains(byte));
        match (opening, line.get(value.whole.end)) {
            (Some(b'('), Some(b')')) => true,
            (Some(b'['), Some(b']')) => !may_be_name(&line[value.inner.clone()]),
            _ => false,
        }
    }
}

/// Whether a text may be the name of another field, as `email` in `["password", "email"]`.
pub(crate) fn may_be_name(text: &[u8]) -> bool {
    text.iter()
        .all(|byte| byte.is_ascii_alphabetic() || *byte == b'_')
}

/// Whether a name is that of an HTTP header with a secret.
pub(crate) fn is_header(name: &[u8]) -> bool {
    let name = name.to_ascii_lowercase();
    let is_known = [
        &b"authorization"[..],
        b"proxy-authorization",
        b"cookie",
        b"set-cookie",
    ]
    .contains(&&name[..]);
    is_known || name.starts_with(b"x-") && names::meaning(&name) == Meaning::Secret
}

/// Returns the offset at which the name that contains `part_at` begins.
fn name_start(line: &[u8], part_at: usize) -> usize {
    let is_of_name = |byte: &&u8| byte.is_ascii_alphanumeric() || b"_.-".contains(byte);
    part_at - line[..part_at].iter().rev().take_while(is_of_name).count()
}

/// Whether a value is a placeholder or a remark about a secret, such as `null` or `expired`, rather than a
/// secret.
pub(crate) fn is_harmless(name: &[u8], value: &[u8], is_quoted: bool) -> bool {
    let value = String::from_utf8_lossy(value).to_ascii_lowercase();
    let is_sign = !is_quoted && !value.contains(char::is_alphanumeric);
    if value.is_empty() || is_sign || HARMLESS_VALUES.contains(&&value[..]) {
        return true;
    }

    let word = value.trim_end_matches(['.', '!', ',', ')']);
    let first_word = value.split(' ').next().unwrap_or_default();
    let is_sentence = HARMLESS_WORDS.contains(&word) || SENTENCE_BEGINS.contains(&first_word);
    if !is_quoted && is_sentence {
        return true;
    }

    let name = name.to_ascii_lowercase();
    // `PWD` is also the environment variable that holds the current directory.
    let is_directory = name.ends_with(b"pwd") && value.starts_with('/');
    // `"token": 5` is a position or a count. Only passwords and one-time or card codes can be such short
    // numbers.
    let is_small = value.len() <= 3 && value.bytes().all(|byte| byte.is_ascii_digit());
    let may_be_short = [&b"passw"[..], b"passcode", b"pwd", b"cvv", b"cvc", b"otp"]
        .iter()
        .any(|part| memmem::find(&name, part).is_some());
    is_directory || is_small && !may_be_short
}

/// Whether the value of a name such as `session` is a secret.
pub(crate) fn is_random_secret(value: &[u8]) -> bool {
    value.len() >= 16 && looks_random(value)
}

/// The replacement of a secret. The caller sets the rule.
pub(crate) fn edit(found_at: usize, range: Range<usize>, quote: &[u8]) -> Edit {
    let text = [quote, b"[", TOKEN.as_bytes(), b"]", quote].concat();
    Edit::new(found_at, range, text, 0)
}

fn unquoted(range: Range<usize>) -> Value {
    Value {
        whole: range.clone(),
        inner: range,
    }
}

/// Parses the value that begins at `start`.
fn value(line: &[u8], start: usize) -> Option<Value> {
    let start = start + prefix_length(&line[start..]);
    let rest = &line[start..];
    let backslashes = rest.iter().take_while(|byte| **byte == b'\\').count();
    // The separator between name and value is incomplete: `=\u003e` stands for `=>`.
    if backslashes > 0 && rest[backslashes..].starts_with(b"u00") {
        return None;
    }

    match rest.get(backslashes)? {
        quote @ (b'"' | b'\'' | b'`') => {
            let opening_length = backslashes + 1;
            let length = quoted_length(&rest[opening_length..], *quote, backslashes);
            let inner = start + opening_length..start + opening_length + length;
            let end = (inner.end + opening_length).min(line.len());
            (length > 0).then_some(Value {
                whole: start..end,
                inner,
            })
        }
        b'{' | b'[' if backslashes == 0 && nested_length(rest).is_some() => {
            let length = nested_length(rest)?;
            let is_empty = rest[..length].iter().all(|byte| b"{}[] \t".contains(byte));
            (!is_empty).then(|| unquoted(start..start + length))
        }
        _ => {
            let mut length = word_length(line, start);
            let word = rest[..length].to_ascii_lowercase();
            if SCHEMES.contains(&&word[..]) && rest.get(length) == Some(&b' ') {
                length += 1 + word_length(line, start + length + 1);
            }
            (length > 0).then(|| unquoted(start..start + length))
        }
    }
}

/// Length of the prefix that some languages write before a quote: `b'…'` in Python, `string(7) "…"` in PHP.
fn prefix_length(text: &[u8]) -> usize {
    let letters = text
        .iter()
        .take_while(|byte| b"bBrRuUfF@".contains(byte))
        .count();
    if (1..=2).contains(&letters) && matches!(text.get(letters), Some(b'"' | b'\'')) {
        return letters;
    }
    let quoted = text
        .strip_prefix(b"string(")
        .and_then(|rest| Some(&rest[memchr(b')', rest)? + 1..]))
        .map(<[u8]>::trim_ascii_start)
        .filter(|rest| rest.starts_with(b"\""));
    quoted.map_or(0, |quoted| text.len() - quoted.len())
}

/// Length of a quoted text up to its closing quote, or the length of `text` if that quote is missing.
/// `backslashes` counts the backslashes before the opening quote, as in JSON within a JSON string. Quotes
/// within the text have more backslashes.
pub(crate) fn quoted_length(text: &[u8], quote: u8, backslashes: usize) -> usize {
    let mut backslash_run = 0;
    let mut at = 0;
    while let Some(byte) = text.get(at) {
        if *byte == quote && ends_string(backslash_run, backslashes) {
            // SQL writes `it''s` for `it's`.
            let is_doubled =
                matches!(text[at..], [b'\'', b'\'', next, ..] if next.is_ascii_alphanumeric());
            if !is_doubled {
                return at - backslash_run.min(backslashes);
            }
            at += 1;
        }
        backslash_run = if *byte == b'\\' { backslash_run + 1 } else { 0 };
        at += 1;
    }
    text.len()
}

/// Whether a quote after `run` backslashes closes a string whose opening quote followed `opened` backslashes.
fn ends_string(mut run: usize, mut opened: usize) -> bool {
    // Decoding each enclosing string halves both numbers of backslashes.
    while opened > 0 {
        if run.is_multiple_of(2) {
            // This quote ends an outer string, and with it the inner one.
            return true;
        }
        run /= 2;
        opened /= 2;
    }
    run.is_multiple_of(2)
}

/// Length of an object or a list with all that is in it; `None` if its end is not in this line.
fn nested_length(text: &[u8]) -> Option<usize> {
    let mut depth = 0_usize;
    let mut at = 0;
    while let Some(byte) = text.get(at) {
        match byte {
            b'{' | b'[' => depth += 1,
            b'}' | b']' => depth = depth.saturating_sub(1),
            b'"' => at += 1 + json::string_length(&text[at + 1..])?,
            _ => {}
        }
        at += 1;
        if depth == 0 {
            return Some(at);
        }
    }
    None
}

/// Length of a value without quotes.
fn word_length(line: &[u8], start: usize) -> usize {
    let before = &line[..start];
    let mut at = start;
    while let Some(byte) = line.get(at) {
        let after = &line[at + 1..];
        let is_end = match byte {
            b' ' | b'\t' | b'\r' | b'\n' => true,
            // Passwords may contain these characters, so they end a value only before another field or at the
            // end of a word.
            b',' | b';' | b'&' => begins_field(after) || !after.first().is_some_and(is_of_word),
            b'"' | b'\'' | b'`' => {
                is_open(before, *byte) || !after.first().is_some_and(u8::is_ascii_alphanumeric)
            }
            b'<' => after
                .first()
                .is_some_and(|next| next.is_ascii_alphabetic() || *next == b'/'),
            b')' | b']' | b'}' => {
                let open = match byte {
                    b')' => b'(',
                    b']' => b'[',
                    _ => b'{',
                };
                !after.first().is_some_and(is_of_word) && count(before, open) > count(before, *byte)
            }
            // An escaped quote, line end or tab ends a value within a string.
            b'\\' => {
                matches!(after.first(), Some(b'"' | b'n' | b'r' | b't'))
                    && memchr(b'"', before).is_some()
            }
            _ => false,
        };
        if is_end {
            break;
        }
        at += 1;
    }
    at - start
}

/// Length of a value that may contain spaces: up to the next quote, the next field or the end of the line.
fn end_of_fields(rest: &[u8]) -> usize {
    let is_between = |at: &usize| b" \t,;&|".contains(&rest[*at]) && begins_field(&rest[at + 1..]);
    let end = (0..rest.len())
        .find(|at| matches!(rest[*at], b'"' | b'\'') || is_between(at))
        .unwrap_or(rest.len());
    rest[..end].trim_ascii_end().len()
}

/// Whether `text` begins with a name and its value, as in `user=eve`.
fn begins_field(text: &[u8]) -> bool {
    let text = text.trim_ascii_start();
    let is_of_name = |byte: &&u8| byte.is_ascii_alphanumeric() || b"_.-[]%".contains(byte);
    let name_length = text.iter().take_while(is_of_name).count();
    // Base64 padding also uses `=`, so a single `=` must be followed by a value.
    let has_equals_sign =
        matches!(text.get(name_length..), Some([b'=', next, ..]) if *next != b'=');
    let has_colon = matches!(text.get(name_length..), Some([b':', b' ', ..]));
    name_length > 0 && (has_equals_sign || has_colon)
}

fn is_of_word(byte: &u8) -> bool {
    !byte.is_ascii_whitespace() && !b",;\"'`)]}".contains(byte)
}

fn count(text: &[u8], sign: u8) -> usize {
    memchr::memchr_iter(sign, text).count()
}

/// Whether a quote was opened before and not closed.
fn is_open(before: &[u8], quote: u8) -> bool {
    !count(before, quote).is_multiple_of(2)
}
