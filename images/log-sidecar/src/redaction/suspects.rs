//! A quick look through some lines: which of them may have something that a rule is about. Most lines have
//! nothing, and need no closer look.
//!
//! The words are searched all at once, which takes a small part of the time that a regular expression takes.

use std::ops::Range;
use std::sync::LazyLock;

use memchr::{memchr, memchr_iter, memchr3};
use regex::bytes::Regex;

use super::presets::{CARD_DIGITS_MIN, IPV4};

/// The kinds of secrets that a line may contain, according to the quick scan.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) struct Suspicion {
    pub(super) token: bool,
    pub(super) email: bool,
    pub(super) address: bool,
    pub(super) card: bool,
}

/// For each preset, the sorted offsets at which the quick scan found a possible match.
#[derive(Debug, Default)]
pub(super) struct Suspects {
    tokens: Vec<usize>,
    emails: Vec<usize>,
    addresses: Vec<usize>,
    cards: Vec<usize>,
}

/// Substrings of the names of secrets. Each is searched in lower case, in upper case and capitalised.
const OF_NAMES: [&[&str]; 2] = [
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
    ],
];

/// Prefixes of the secrets that are recognised by their format, except those that [`OF_NAMES`] covers. The last
/// entries are programs that take a secret as an unnamed argument.
const OF_SECRETS: &[&str] = &[
    "eyJ",
    "AKIA",
    "ASIA",
    "ABIA",
    "ACCA",
    "AIza",
    "ya29.",
    "GOCSPX-",
    "ghp_",
    "gho_",
    "ghu_",
    "ghs_",
    "ghr_",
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

static IPV4_PATTERN: LazyLock<Regex> =
    LazyLock::new(|| Regex::new(IPV4).expect("a constant pattern, which the tests use"));

/// Ways to write `@` in URLs, JSON and HTML.
const ENCODED_AT: &str = "%40|2540|u0040|&#64;|&commat;";

static WORDS: LazyLock<[Regex; 4]> = LazyLock::new(|| {
    let regex = |text: &str| {
        Regex::new(&format!("(?-u){text}")).expect("a constant pattern, which the tests use")
    };
    let names = |names: &[&str]| {
        let forms = names.iter().flat_map(|name| {
            let capital = name[..1].to_ascii_uppercase() + &name[1..];
            [(*name).to_owned(), name.to_ascii_uppercase(), capital]
        });
        regex(&forms.collect::<Vec<_>>().join("|"))
    };
    let secrets: Vec<String> = OF_SECRETS.iter().map(|text| regex::escape(text)).collect();
    [
        names(OF_NAMES[0]),
        names(OF_NAMES[1]),
        regex(&secrets.join("|")),
        regex(ENCODED_AT),
    ]
});

// === impl Suspicion ===

impl Suspicion {
    /// Suspects every kind of secret. Used for text that cannot be scanned before it is decoded.
    pub(super) const ALL: Self = Self {
        token: true,
        email: true,
        address: true,
        card: true,
    };

    /// Narrows the suspicion of a line to one part of it, such as a JSON string.
    pub(super) fn of_part(self, text: &[u8]) -> Self {
        let has = |sign: u8| memchr(sign, text).is_some();
        let is_encoded = memchr3(b'%', b'&', b'\\', text).is_some();
        // A secret needs either a separator after its name, or at least 12 bytes to be recognised by its
        // format.
        let may_have_name = memchr3(b'=', b':', b' ', text).is_some();
        let is_long = text.len() >= 12;
        Self {
            token: self.token && (is_encoded || may_have_name || is_long || has(b'@') || has(b'<')),
            email: self.email && (is_encoded || has(b'@')),
            address: self.address && (has(b'.') || has(b':')),
            card: self.card && text.len() >= CARD_DIGITS_MIN,
        }
    }

    pub(super) fn is_none(self) -> bool {
        !(self.token || self.email || self.address || self.card)
    }
}

// === impl Suspects ===

impl Suspects {
    /// Scans for the preset `token`: names of secrets and prefixes of known token formats.
    pub(super) fn add_tokens(&mut self, text: &[u8]) {
        let [names, more_names, secrets, encoded_at] = &*WORDS;
        for words in [names, more_names, secrets, encoded_at] {
            first_of_lines(text, &mut self.tokens, |from| {
                Some(words.find_at(text, from)?.start())
            });
        }
        // URLs have passwords before an `@`.
        first_of_lines(text, &mut self.tokens, |from| {
            Some(from + memchr(b'@', &text[from..])?)
        });
        self.tokens.sort_unstable();
    }

    pub(super) fn add_emails(&mut self, text: &[u8]) {
        let [.., encoded_at] = &*WORDS;
        first_of_lines(text, &mut self.emails, |from| {
            Some(from + memchr(b'@', &text[from..])?)
        });
        first_of_lines(text, &mut self.emails, |from| {
            Some(encoded_at.find_at(text, from)?.start())
        });
        self.emails.sort_unstable();
    }

    pub(super) fn add_addresses(&mut self, text: &[u8]) {
        first_of_lines(text, &mut self.addresses, |from| {
            Some(IPV4_PATTERN.find_at(text, from)?.start())
        });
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
    pub(super) fn add_cards(&mut self, text: &[u8]) {
        let mut digit_count = 0;
        let mut after_digit = false;
        for (at, byte) in text.iter().enumerate() {
            if byte.is_ascii_digit() {
                digit_count += 1;
                after_digit = true;
                if digit_count == CARD_DIGITS_MIN {
                    self.cards.push(at);
                }
            } else {
                // A space in a URL is `+` or `%20`.
                let is_separator = after_digit && b" -+%".contains(byte);
                digit_count = if is_separator { digit_count } else { 0 };
                after_digit = false;
            }
        }
    }

    /// Returns the kinds of secrets that the line in this byte range may contain.
    pub(super) fn of(&self, line: &Range<usize>) -> Suspicion {
        let has = |places: &Vec<usize>| {
            let next = places.partition_point(|place| *place < line.start);
            places.get(next).is_some_and(|place| *place < line.end)
        };
        Suspicion {
            token: has(&self.tokens),
            email: has(&self.emails),
            address: has(&self.addresses),
            card: has(&self.cards),
        }
    }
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
