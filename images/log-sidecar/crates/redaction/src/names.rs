//! Decides from the name of a field whether its value is a secret: `DB_PASSWORD` is the name of one,
//! `password_changed` and `token_count` are not.

use std::sync::LazyLock;

use regex::bytes::Regex;

/// The conclusion that the name of a field allows about its value.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub(crate) enum Meaning {
    /// The value is not a secret.
    Harmless,
    /// The value is a secret if it looks random, as in `session=9f86d081884c7d65`.
    SecretIfRandom,
    /// The value is a secret.
    Secret,
}

/// Longer names are judged by their last bytes, which describe the value.
const NAME_BYTES_MAX: usize = 96;

/// Parts of names, in lower case and without `_`, `-`, `.` and spaces. Any text may surround them, as in
/// `newPassword` and `X-Api-Key`.
const SECRET_PARTS: &[&str] = &[
    "password",
    "passwd",
    "passphrase",
    "passcode",
    "passwort",
    "kennwort",
    "motdepasse",
    "contrasena",
    "contraseña",
    "secret",
    "credential",
    "bearer",
    "authorization",
    "csrf",
    "xsrf",
    "sessionid",
    "sessid",
    "connectsid",
    "communitystring",
    "connectionkey",
    "remembertoken",
    "webhookurl",
    "samlresponse",
    "clientassertion",
    "codeverifier",
    "recoverycode",
    "backupcode",
    "verificationcode",
    "securitycode",
    "seedphrase",
    "mnemonic",
    "amzsignature",
    "googsignature",
];

/// Words that make a following `key` a secret. A `public_key` or a `cache_key` is not a secret.
const SECRET_KEYS: &[&str] = &[
    "access",
    "account",
    "admin",
    "aes",
    "api",
    "app",
    "application",
    "auth",
    "authentication",
    "cipher",
    "client",
    "consumer",
    "database",
    "db",
    "decryption",
    "deploy",
    "encryption",
    "function",
    "functions",
    "hmac",
    "ingest",
    "ingestion",
    "instrumentation",
    "integration",
    "jwt",
    "license",
    "master",
    "preshared",
    "priv",
    "privacy",
    "private",
    "root",
    "rsa",
    "secret",
    "security",
    "service",
    "session",
    "shared",
    "signing",
    "ssh",
    "storage",
    "subscription",
    "webhook",
    "write",
];

/// Names that mean a secret only as a whole word: `pin` does, `shipping` does not.
const SECRET_WORDS: &[&str] = &[
    "pass", "pw", "pwd", "psk", "otp", "totp", "jwt", "pin", "pincode", "cvv", "cvv2", "cvc",
    "cvc2", "ssn", "cookie", "cookies", "passkey",
];

/// Prefixes that make `pass` or `pwd` a secret, as in `PGPASS`, `dbpass` and `mysqlpwd`.
const PASS_PREFIXES: &[&str] = &[
    "admin", "bind", "db", "ftp", "http", "imap", "ldap", "mail", "my", "mysql", "old", "new",
    "pg", "postgres", "proxy", "redis", "root", "smtp", "ssh", "store", "sudo", "user", "wifi",
];

/// Whole words whose values are secrets only if they look random.
const WORDS_OF_RANDOM_SECRETS: &[&str] = &[
    "auth",
    "session",
    "sid",
    "sig",
    "signature",
    "salt",
    "tokens",
    "nonce",
];

/// Last words of names that describe a secret without holding it: `token_type`, `password_changed`.
const HARMLESS_ENDS: &[&str] = &[
    "age",
    "alg",
    "algorithm",
    "arn",
    "at",
    "attempts",
    "authentication",
    "budget",
    "change",
    "changed",
    "class",
    "consent",
    "cost",
    "count",
    "counts",
    "created",
    "date",
    "details",
    "dir",
    "disabled",
    "domain",
    "duration",
    "enabled",
    "endpoint",
    "error",
    "errors",
    "exists",
    "expected",
    "expiration",
    "expire",
    "expired",
    "expires",
    "expiry",
    "failures",
    "field",
    "fields",
    "file",
    "filename",
    "folder",
    "format",
    "id",
    "ids",
    "in",
    "index",
    "invalid",
    "issuer",
    "kind",
    "label",
    "level",
    "length",
    "len",
    "lifetime",
    "limit",
    "limits",
    "max",
    "min",
    "missing",
    "mode",
    "name",
    "names",
    "offset",
    "path",
    "percent",
    "policy",
    "position",
    "prompt",
    "provided",
    "rate",
    "ref",
    "refs",
    "required",
    "requirements",
    "reset",
    "retries",
    "rotated",
    "rotation",
    "rules",
    "scope",
    "score",
    "scopes",
    "set",
    "size",
    "state",
    "status",
    "strength",
    "supplied",
    "through",
    "timeout",
    "timestamp",
    "ttl",
    "type",
    "types",
    "updated",
    "uri",
    "usage",
    "used",
    "valid",
    "version",
];

/// Last words of the names of files and classes, which precede a colon in stack traces and at the beginning
/// of lines: `PasswordEncoder.java:42`, `TokenService: started`.
const SOURCE_ENDS: &[&str] = &[
    "cpp",
    "cs",
    "css",
    "ex",
    "go",
    "html",
    "java",
    "js",
    "json",
    "jsx",
    "kt",
    "md",
    "php",
    "py",
    "rb",
    "rs",
    "scala",
    "sql",
    "swift",
    "ts",
    "tsx",
    "txt",
    "vue",
    "yaml",
    "yml",
    "advice",
    "aspect",
    "authenticator",
    "bean",
    "builder",
    "cache",
    "client",
    "command",
    "controller",
    "converter",
    "customizer",
    "dao",
    "decoder",
    "encoder",
    "event",
    "exception",
    "factory",
    "filter",
    "generator",
    "guard",
    "handler",
    "helper",
    "impl",
    "interceptor",
    "job",
    "listener",
    "manager",
    "middleware",
    "module",
    "parser",
    "plugin",
    "processor",
    "provider",
    "refresher",
    "repository",
    "request",
    "resolver",
    "resource",
    "response",
    "server",
    "service",
    "store",
    "strategy",
    "task",
    "test",
    "util",
    "utils",
    "validator",
    "worker",
];

/// Words that only look like names of secrets.
const HARMLESS_PARTS: &[&str] = &["secretar", "tokeni", "passwordless", "csrfexempt"];

/// Substrings that every secret name contains. Most names have none of them and need no further check.
static STEMS: LazyLock<Regex> = LazyLock::new(|| {
    let stems = "pass|pwd|pw|psk|secret|token|credential|bearer|auth|csrf|xsrf|cookie|sess|sid|jwt|otp|pin|cv[vc]|ssn\
                 |sig|salt|nonce|key|kennwort|motdepasse|contrase|community|samlresp|assertion|verif|recovery|backup\
                 |security|phrase|mnemonic|webhook";
    Regex::new(&format!("(?i-u){stems}")).expect("a constant pattern, which the tests use")
});

/// Decides from the name of a field whether its value is a secret.
pub(crate) fn meaning(name: &[u8]) -> Meaning {
    if !STEMS.is_match(name) {
        return Meaning::Harmless;
    }
    let name = &name[name.len().saturating_sub(NAME_BYTES_MAX)..];
    let words = words(name);
    let Some(last_word) = words.last() else {
        return Meaning::Harmless;
    };
    let joined_words = words.concat();

    // These names end with `id`, but their values are secrets.
    let is_secret_id = ["sessionid", "secretid", "connectsid", "sessid"]
        .iter()
        .any(|end| joined_words.ends_with(end));
    if is_secret_id {
        return Meaning::Secret;
    }

    let ends_harmless =
        HARMLESS_ENDS.contains(&last_word.as_str()) || SOURCE_ENDS.contains(&last_word.as_str());
    let is_about_secret = words.len() > 1 && ends_harmless;
    if is_about_secret
        || HARMLESS_PARTS
            .iter()
            .any(|part| joined_words.contains(part))
    {
        return Meaning::Harmless;
    }

    let is_word = words
        .iter()
        .any(|word| SECRET_WORDS.contains(&word.trim_end_matches(is_digit)));
    if SECRET_PARTS.iter().any(|part| joined_words.contains(part))
        || is_word
        || has_key(&joined_words)
        || has_pass(last_word)
    {
        return Meaning::Secret;
    }

    // `total_tokens` and the like are counts.
    if joined_words.ends_with("tokens") || WORDS_OF_RANDOM_SECRETS.contains(&last_word.as_str()) {
        return Meaning::SecretIfRandom;
    }
    // `prompt_tokens_details` is about counts, too.
    if words.iter().any(|word| word == "tokens") {
        return Meaning::SecretIfRandom;
    }
    if joined_words.contains("token") {
        Meaning::Secret
    } else {
        Meaning::Harmless
    }
}

/// Whether the name is that of a signature, such as `sig` or `oauth_signature`.
pub(crate) fn is_of_signature(name: &[u8]) -> bool {
    let words = words(name);
    matches!(words.last().map(String::as_str), Some("sig" | "signature"))
}

/// Whether a field describes other fields by their names: `"errors": {"password": ["is too short"]}`.
pub(crate) fn describes_fields(name: &[u8]) -> bool {
    let ends = [
        "errors",
        "error",
        "violations",
        "constraints",
        "schema",
        "properties",
        "fields",
        "rules",
    ];
    ends.iter().any(|end| {
        let start = name.len().saturating_sub(end.len());
        name[start..].eq_ignore_ascii_case(end.as_bytes())
    })
}

/// Whether `key` follows a word that makes it a secret.
fn has_key(whole: &str) -> bool {
    whole.match_indices("key").any(|(at, _)| {
        let before = &whole[..at];
        SECRET_KEYS.iter().any(|word| before.ends_with(word))
    })
}

/// Whether a word is one such as `dbpass` or `mysqlpwd`.
fn has_pass(word: &str) -> bool {
    let word = word.trim_end_matches(is_digit);
    let prefix = word
        .strip_suffix("pass")
        .or_else(|| word.strip_suffix("pwd"));
    prefix.is_some_and(|prefix| PASS_PREFIXES.contains(&prefix))
}

fn is_digit(character: char) -> bool {
    character.is_ascii_digit()
}

/// The words of a name in lower case: `newPassword`, `new_password` and `NEW-PASSWORD` have two.
fn words(name: &[u8]) -> Vec<String> {
    let name = String::from_utf8_lossy(name);
    let characters: Vec<char> = name.chars().collect();
    let mut words = Vec::new();
    let mut word = String::new();
    for (at, character) in characters.iter().enumerate() {
        let follows_lowercase = at > 0 && characters[at - 1].is_lowercase();
        let is_before_lowercase = characters
            .get(at + 1)
            .is_some_and(|next| next.is_lowercase());
        let begins_word = character.is_uppercase() && (follows_lowercase || is_before_lowercase);
        if (begins_word || !character.is_alphanumeric()) && !word.is_empty() {
            words.push(std::mem::take(&mut word));
        }
        if character.is_alphanumeric() {
            word.extend(character.to_lowercase());
        }
    }
    if !word.is_empty() {
        words.push(word);
    }
    words
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_that_only_describe_a_secret_are_not_secret() {
        for name in [
            "password",
            "PASSWORD",
            "newPassword",
            "DB_PASSWORD",
            "PGPASSWORD",
            "MYSQL_PWD",
            "smtp_pass",
            "dbpass",
            "client_secret",
            "access_token",
            "refreshToken",
            "id_token",
            "X-Api-Key",
            "apikey",
            "APIKey",
            "aws_secret_access_key",
            "privateKey",
            "Authorization",
            "Proxy-Authorization",
            "Cookie",
            "Set-Cookie",
            "PHPSESSID",
            "session_id",
            "connect.sid",
            "csrf_token",
            "X-CSRFToken",
            "passphrase",
            "password1",
            "password_hash",
            "passwordConfirmation",
            "SECRET_KEY_BASE",
            "AccountKey",
            "SharedAccessKey",
            "cvv",
            "otp_code",
            "pin",
            "jwt",
            "credentials",
            "stripeToken",
            "private_key_pem",
            "secret_id",
            "APP_KEY",
            "TOKEN_GITHUB",
            "passwordPlain",
        ] {
            assert_eq!(meaning(name.as_bytes()), Meaning::Secret, "{name}");
        }
        for name in [
            "token_count",
            "password_changed",
            "passwordChangedAt",
            "token_type",
            "secret_name",
            "password_length",
            "access_key_id",
            "secretary",
            "tokenizer",
            "public_key",
            "primary_key",
            "cache_key",
            "key",
            "compass",
            "bypass",
            "passed",
            "user",
            "author",
            "authority",
            "shipping",
            "inside",
            "design",
            "keyboard",
            "monkey",
            "password_reset",
            "token_expires_in",
            "passenger",
            "message",
            "",
        ] {
            assert_eq!(meaning(name.as_bytes()), Meaning::Harmless, "{name}");
        }
        for name in [
            "tokens",
            "total_tokens",
            "completionTokens",
            "session",
            "auth",
            "sig",
        ] {
            assert_eq!(meaning(name.as_bytes()), Meaning::SecretIfRandom, "{name}");
        }
    }
}
