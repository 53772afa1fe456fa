//! Scans lines quickly for text that a rule might match. Most lines have none, and skip the full search.
//!
//! The words are searched all at once, which takes a small part of the time that a regular expression takes.

use std::ops::Range;
use std::sync::LazyLock;

use memchr::{memchr, memchr_iter};
use regex::bytes::Regex;

use crate::baseline::IPV4;
use crate::cards;

/// The kinds of secrets that a line may contain, according to the quick scan.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) struct Suspicion {
    pub(crate) token: bool,
    pub(crate) email: bool,
    pub(crate) address: bool,
    pub(crate) card: bool,
    /// Whether the line has colour codes or escapes, behind which the quick scan may have missed a secret.
    pub(crate) has_escapes: bool,
}

/// For each preset, the sorted offsets at which the quick scan found a possible match.
#[derive(Debug, Default)]
pub(crate) struct Suspects {
    tokens: Vec<usize>,
    emails: Vec<usize>,
    addresses: Vec<usize>,
    cards: Vec<usize>,
    escapes: Vec<usize>,
}

/// The kinds of characters in a text. Most parts of a line are so short that one pass is faster than a search for each.
#[derive(Clone, Copy)]
struct Signs(u8);

/// Substrings of the names of secrets, and prefixes of tokens whose letter case does not matter.
const NAME_KEYWORDS: [&[&str]; 2] = [
    &[
        "pass", "pwd", "secret", "token", "cred", "bearer", "auth", "cookie", "srf", "sess", "jwt",
        "key", "sig", "sid", "pin", "otp", "cvv", "cvc", "ssn", "psk",
    ],
    &[
        "salt",
        "nonce",
        "kennwort",
        "motdepasse",
        "contrase",
        "community",
        "saml",
        "assertion",
        "verifier",
        "mnemonic",
        "hook",
        "phrase",
        "backup",
        "recovery",
        "verification",
        "identified",
        "basic",
        "pw",
        "security",
        "digest ",
        "eyj",
        "akia",
        "asia",
        "ghp_",
        "gho_",
        "ghu_",
        "ghs_",
        "ghr_",
    ],
];

/// Prefixes of the secrets that are recognised by their format, except those that [`NAME_KEYWORDS`] covers. The last
/// entries are programs that take a secret as an unnamed argument.
const SECRET_PREFIXES: &[&str] = &[
    "ABIA",
    "ACCA",
    "AIza",
    "ya29.",
    "GOCSPX-",
    "github_pat_",
    "glpat-",
    "gldt-",
    "glrt-",
    "glcbt-",
    "glptt-",
    "glft-",
    "glsoat-",
    "glagent-",
    "ATATT",
    "ATCTT",
    "ATBB",
    "xox",
    "xapp-",
    ":AA",
    "slack.com/",
    "sk_",
    "rk_",
    "whsec_",
    "sq0",
    "SG.",
    "sk-",
    "hf_",
    "npm_",
    "pypi-",
    "dckr_",
    "_v1_",
    "dapi",
    "hvs.",
    "hvb.",
    "hvr.",
    "atlasv1",
    "glsa_",
    "glc_",
    "shpat_",
    "shpca_",
    "shppa_",
    "shpss_",
    "NRAK-",
    "curl",
    "mysql",
    "redis-cli",
    "docker",
    "jdbc:oracle",
];

/// Signs of colour codes, and of escapes that may stand for a letter, a digit or a sign within an address.
const ESCAPE_PATTERN: &str = concat!(
    r"\x1b[\[\](]|\^\[\[|#0[0-3]|\\(?:x[0-9A-Fa-f]|u00|u\{1b|[01][0-7]|[eE]\[)",
    "|%(?:1[Bb]|2[356DEde]|[3-7][0-9A-Fa-f])|[&;]#|&commat;",
);

struct Patterns {
    /// [`NAME_KEYWORDS`], for a text in lower case.
    names: [Regex; 2],
    secrets: Regex,
    /// IPv4 addresses, also directly after an escape such as `\t` or `%20`.
    ipv4: Regex,
    escapes: Regex,
}

static PATTERNS: LazyLock<Patterns> = LazyLock::new(|| {
    let regex = |text: &str| {
        Regex::new(&format!("(?-u){text}")).expect("a constant pattern, which the tests use")
    };
    let secrets: Vec<String> = SECRET_PREFIXES
        .iter()
        .map(|text| regex::escape(text))
        .collect();
    Patterns {
        names: NAME_KEYWORDS.map(|names| regex(&names.join("|"))),
        secrets: regex(&secrets.join("|")),
        ipv4: regex(IPV4),
        escapes: regex(ESCAPE_PATTERN),
    }
});

// === impl Suspicion ===

impl Suspicion {
    /// Suspects every kind of secret. Used for text that cannot be scanned before it is decoded.
    pub(crate) const ALL: Self = Self {
        token: true,
        email: true,
        address: true,
        card: true,
        has_escapes: true,
    };

    /// Adds the suspicion of the decoded text to that of the encoded one.
    pub(crate) fn with_decoded(self, decoded: Self) -> Self {
        Self {
            token: self.token || decoded.token,
            email: self.email || decoded.email,
            address: self.address || decoded.address,
            card: self.card || decoded.card,
            has_escapes: decoded.has_escapes,
        }
    }

    /// Narrows the suspicion of a line to one part of it, such as a JSON string.
    pub(crate) fn of_part(self, text: &[u8]) -> Self {
        if self.is_none() {
            return self;
        }
        let signs = Signs::of(text);
        let count = |is_counted: fn(&u8) -> bool| text.iter().copied().filter(is_counted).count();
        let is_encoded = signs.has(Signs::ESCAPE);

        // A secret needs either a separator after its name, or at least 12 bytes to be recognised by its
        // format.
        let may_have_token =
            text.len() >= 12 || signs.has(Signs::SEPARATOR | Signs::AT | Signs::DOT | Signs::COLON);
        let may_have_ipv4 = || signs.has(Signs::DOT) && count(|byte| *byte == b'.') >= 3;
        let may_have_ipv6 = || {
            signs.has(Signs::COLON)
                && (count(|byte| *byte == b':') >= 7
                    || text.array_windows().any(|pair| pair == b"::"))
        };
        Self {
            token: self.token && (is_encoded || may_have_token),
            email: self.email && (is_encoded || signs.has(Signs::AT)),
            address: self.address && (is_encoded || may_have_ipv4() || may_have_ipv6()),
            card: self.card
                && text.len() >= cards::DIGITS_MIN
                && (is_encoded || count(u8::is_ascii_digit) >= cards::DIGITS_MIN),
            has_escapes: self.has_escapes,
        }
    }

    pub(crate) fn is_none(self) -> bool {
        !(self.token || self.email || self.address || self.card || self.has_escapes)
    }
}

// === impl Signs ===

impl Signs {
    const ESCAPE: u8 = 1;
    const SEPARATOR: u8 = 2;
    const AT: u8 = 4;
    const DOT: u8 = 8;
    const COLON: u8 = 16;

    const OF_BYTE: [u8; 256] = {
        let mut signs = [0; 256];
        signs[b'%' as usize] = Self::ESCAPE;
        signs[b'&' as usize] = Self::ESCAPE;
        signs[b'\\' as usize] = Self::ESCAPE;
        signs[b'=' as usize] = Self::SEPARATOR;
        signs[b' ' as usize] = Self::SEPARATOR;
        signs[b'<' as usize] = Self::SEPARATOR;
        signs[b'@' as usize] = Self::AT;
        signs[b'.' as usize] = Self::DOT;
        signs[b':' as usize] = Self::COLON;
        signs
    };

    fn of(text: &[u8]) -> Self {
        let signs = text.iter().map(|byte| Self::OF_BYTE[usize::from(*byte)]);
        Self(signs.fold(0, |all, sign| all | sign))
    }

    /// Whether the text has any of these signs.
    fn has(self, signs: u8) -> bool {
        self.0 & signs != 0
    }
}

// === impl Suspects ===

impl Suspects {
    /// Scans for the preset `token`: names of secrets and prefixes of known token formats.
    pub(crate) fn add_tokens(&mut self, text: &[u8]) {
        let lower_case = text.to_ascii_lowercase();
        for names in &PATTERNS.names {
            first_matches_of_lines(&lower_case, names, &mut self.tokens);
        }
        first_matches_of_lines(text, &PATTERNS.secrets, &mut self.tokens);
        // URLs have passwords before an `@`.
        first_of_lines(text, &mut self.tokens, |from| {
            Some(from + memchr(b'@', &text[from..])?)
        });
        self.tokens.sort_unstable();
    }

    pub(crate) fn add_escapes(&mut self, text: &[u8]) {
        first_matches_of_lines(text, &PATTERNS.escapes, &mut self.escapes);
    }

    pub(crate) fn add_emails(&mut self, text: &[u8]) {
        first_of_lines(text, &mut self.emails, |from| {
            Some(from + memchr(b'@', &text[from..])?)
        });
    }

    pub(crate) fn add_addresses(&mut self, text: &[u8]) {
        first_matches_of_lines(text, &PATTERNS.ipv4, &mut self.addresses);
        // IPv6 has two colons beside each other, or seven with at most four digits between them.
        let mut close_colons = 0;
        let mut previous_colon = None;
        for colon in memchr_iter(b':', text) {
            let distance =
                previous_colon.map_or(usize::MAX, |previous_colon| colon - previous_colon);
            close_colons = if distance <= 5 { close_colons + 1 } else { 0 };
            if distance == 1 || close_colons == 6 {
                self.addresses.push(colon);
            }
            previous_colon = Some(colon);
        }
        self.addresses.sort_unstable();
    }

    /// Looks for as many digits as a card has, alone or in groups.
    pub(crate) fn add_cards(&mut self, text: &[u8]) {
        // A space in a URL is `+` or `%20`.
        let is_of_number = |byte: &&u8| byte.is_ascii_digit() || b" -+%".contains(byte);

        // Each run that is long enough has one of these offsets, so most bytes are never read.
        let mut at = cards::DIGITS_MIN - 1;
        while at < text.len() {
            let end = at + text[at..].iter().take_while(is_of_number).count();
            if end > at {
                let start = at - text[..at].iter().rev().take_while(is_of_number).count();
                self.add_cards_of_run(&text[start..end], start);
            }
            at = end + cards::DIGITS_MIN;
        }
    }

    /// `run` has only digits and separators, and begins at the offset `start`.
    fn add_cards_of_run(&mut self, run: &[u8], start: usize) {
        if run.len() < cards::DIGITS_MIN {
            return;
        }
        let mut digit_count = 0;
        let mut after_digit = false;
        for (at, byte) in (start..).zip(run) {
            if byte.is_ascii_digit() {
                digit_count += 1;
                if digit_count == cards::DIGITS_MIN {
                    self.cards.push(at);
                }
            } else if !after_digit {
                digit_count = 0;
            }
            after_digit = byte.is_ascii_digit();
        }
    }

    /// Returns the kinds of secrets that the line in this byte range may contain.
    pub(crate) fn of(&self, line: &Range<usize>) -> Suspicion {
        let has = |places: &Vec<usize>| {
            let next = places.partition_point(|place| *place < line.start);
            places.get(next).is_some_and(|place| *place < line.end)
        };
        Suspicion {
            token: has(&self.tokens),
            email: has(&self.emails),
            address: has(&self.addresses),
            card: has(&self.cards),
            has_escapes: has(&self.escapes),
        }
    }
}

/// Adds the offset of a pattern's first match in each line.
fn first_matches_of_lines(text: &[u8], pattern: &Regex, places: &mut Vec<usize>) {
    first_of_lines(text, places, |from| {
        Some(pattern.find_at(text, from)?.start())
    });
}

/// Adds the offset of the first match in each line. `find` returns the next match at or after an offset.
fn first_of_lines(text: &[u8], places: &mut Vec<usize>, find: impl Fn(usize) -> Option<usize>) {
    let mut from = 0;
    while let Some(place) = find(from) {
        places.push(place);
        match memchr(b'\n', &text[place..]) {
            Some(line_end) => from = place + line_end + 1,
            None => break,
        }
    }
}
