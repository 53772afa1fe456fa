//! Explains why a TLS handshake has failed.

/// Texts after which `rustls` writes the name of a variant of an enum, in Rust's debug format.
const BEFORE_NAMES: [&str; 5] = [
    "invalid peer certificate: ",
    "received fatal alert: ",
    "peer is incompatible: ",
    "peer misbehaved: ",
    "received corrupt message of type ",
];

/// Replaces the debug format in an error message of `rustls` by words. This function takes the whole message, because
/// libraries such as `redis` pass on only its text.
#[must_use]
pub fn describe_error(message: String) -> String {
    let found = BEFORE_NAMES
        .iter()
        .find_map(|text| Some(message.find(text)? + text.len()));
    let Some(start) = found else {
        return message;
    };
    let (before, rest) = message.split_at(start);
    if !rest.starts_with(|first: char| first.is_ascii_uppercase()) {
        return message;
    }

    // In `Other(OtherError(Name))`, only the innermost name is informative.
    let mut after = rest;
    let mut depth = 0;
    while let Some(inner) = after
        .strip_prefix("Other(")
        .or_else(|| after.strip_prefix("OtherError("))
    {
        after = inner;
        depth += 1;
    }
    let (name, mut after) =
        after.split_at(after.bytes().take_while(u8::is_ascii_alphanumeric).count());
    for _ in 0..depth {
        after = after.trim_prefix(')');
    }
    format!("{before}{}{after}", meaning(name))
}

/// Explains frequent errors, and writes the names of all others as words.
fn meaning(name: &str) -> String {
    let sentence = match name {
        // Users search the web for this name.
        "UnknownIssuer" => "no trusted CA has signed it (UnknownIssuer)",
        "CaUsedAsEndEntity" => {
            "it is a CA certificate (CA:TRUE); use a certificate that a CA has signed"
        }
        "UnsupportedCertVersion" => {
            "it is not of version 3 of X.509; create it with a subjectAltName"
        }
        "UnknownCA" => "the peer does not trust the CA that has signed our certificate",
        "CertificateRequired" => "the server requires a client certificate",
        _ => return words(name),
    };
    sentence.to_owned()
}

/// Writes `BadSignature` as `bad signature`.
fn words(name: &str) -> String {
    let mut text = String::new();
    let mut previous = 'A';
    for letter in name.chars() {
        if letter.is_ascii_uppercase() && !previous.is_ascii_uppercase() {
            text.push(' ');
        }
        text.push(letter.to_ascii_lowercase());
        previous = letter;
    }
    text
}

/// Whether a TLS handshake probably failed because the server does not speak TLS. Such a server closes the
/// connection or responds with something other than a TLS message.
#[must_use]
pub fn speaks_no_tls(error: &std::io::Error) -> bool {
    if error.kind() == std::io::ErrorKind::UnexpectedEof {
        return true;
    }
    let Some(cause) = error.get_ref() else {
        return false;
    };
    if let Some(tls_error) = cause.downcast_ref() {
        return matches!(tls_error, rustls::Error::InvalidMessage(_));
    }
    // An I/O error may contain another one, which has the cause.
    cause.downcast_ref().is_some_and(speaks_no_tls)
}

/// Whether a handshake failed because the certificate of the other side is not trusted.
#[must_use]
pub fn distrusts(error: &std::io::Error) -> bool {
    let inner = error.get_ref().and_then(|inner| inner.downcast_ref());
    matches!(inner, Some(rustls::Error::InvalidCertificate(_)))
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use rustls::{AlertDescription, CertificateError, Error, OtherError};

    use super::*;

    /// Has the same debug format as the error of `webpki`.
    #[derive(Debug, thiserror::Error)]
    #[error("not shown")]
    struct CaUsedAsEndEntity;

    #[test]
    fn errors_of_rustls_are_written_in_words() {
        let other = CertificateError::Other(OtherError(Arc::new(CaUsedAsEndEntity)));
        for (error, expected) in [
            (
                Error::InvalidCertificate(other),
                "invalid peer certificate: it is a CA certificate (CA:TRUE); use a certificate that a CA has signed",
            ),
            (
                Error::InvalidCertificate(CertificateError::BadSignature),
                "invalid peer certificate: bad signature",
            ),
            (
                Error::AlertReceived(AlertDescription::HandshakeFailure),
                "received fatal alert: handshake failure",
            ),
            (Error::DecryptError, "cannot decrypt peer's message"),
        ] {
            assert_eq!(
                describe_error(format!("a ({error}): b")),
                format!("a ({expected}): b")
            );
        }
    }
}
