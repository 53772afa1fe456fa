//! Reads the URLs of leaves and merge containers, and makes the URIs of requests to them.
//!
//! HTTP allows fewer characters in a URL than people write into a configuration file. A URL is escaped where HTTP needs
//! that. If it could still mean something else than what was written, it is refused with an error that shows how to
//! write it.

use std::net::SocketAddrV6;

use axum::http::Uri;
use axum::http::uri::PathAndQuery;
use gathering::shard::ShardNumber;
use management::settings::Expected;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use tokio_rustls::rustls::pki_types::{InvalidDnsNameError, ServerName};

/// Describes a valid URL, for error messages.
pub(super) const URL: &str = "a URL such as http://leaf:8000/search or https://leaf/";

/// Placeholders in the URL of a leaf. They are replaced by the shard, the number of shards, and the replica.
const PLACEHOLDERS: [&str; 3] = ["{shard}", "{shards}", "{replica}"];

/// Characters that are not escaped in a path or query, besides letters and digits (RFC 3986, 3.3 and 3.4). The
/// braces are for placeholders.
const UNESCAPED: &str = "-._~!$&'()*+,;=:@/?{}";

/// The protocol for requests to leaves.
#[derive(Clone, Copy, Debug, Default, Deserialize, Eq, JsonSchema, PartialEq, Serialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Protocol {
    /// HTTP/1.1.
    #[default]
    Http1,
    /// HTTP/2 without an upgrade from HTTP/1.1. An `https:` URL uses it over TLS.
    H2c,
}

/// The URL of a leaf with placeholders. Path and query are escaped.
#[derive(Clone, Debug, Eq, PartialEq)]
pub(crate) struct Template(Target);

/// The URL of a leaf or of a merge container.
#[derive(Clone, Debug, Eq, Hash, Ord, PartialEq, PartialOrd)]
pub(crate) struct Target {
    /// Whether the URL begins with `https:`. The server is then called only over TLS.
    pub(crate) tls: bool,
    /// Host and port. A host that begins with `_` has no port, because its SRV records contain the ports.
    pub(crate) authority: String,
    /// The escaped path. If it is empty, requests get the path of the client's request.
    pub(crate) path: String,
    /// The escaped query. The query of the client's request is added to it.
    pub(crate) query: String,
    /// Names of parameters that clients cannot set, because they select the shard at the leaf.
    pub(crate) reserved: Vec<String>,
}

/// Describes what was expected in place of an invalid URL.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub(crate) struct InvalidUrl(String);

impl From<InvalidUrl> for Expected {
    fn from(error: InvalidUrl) -> Self {
        Self(error.0)
    }
}

// === impl Template ===

impl Template {
    /// Reads a URL that may have placeholders.
    ///
    /// # Errors
    /// The URL is invalid. The error describes what was expected.
    pub(crate) fn parse(url: &str) -> Result<Self, InvalidUrl> {
        let (scheme, rest) = url
            .split_once("://")
            .ok_or_else(|| InvalidUrl(URL.to_owned()))?;
        let tls = match scheme {
            "http" => false,
            "https" => true,
            _ => return Err(InvalidUrl(URL.to_owned())),
        };
        if rest.contains('#') {
            return Err(InvalidUrl(
                "a URL without `#`; write %23 for that character".to_owned(),
            ));
        }
        let mut without_placeholders = rest.to_owned();
        for placeholder in PLACEHOLDERS {
            without_placeholders = without_placeholders.replace(placeholder, " ");
        }
        if without_placeholders.contains(['{', '}']) {
            return Err(InvalidUrl(
                "{shard}, {shards} or {replica} in braces; write %7B and %7D for other braces"
                    .to_owned(),
            ));
        }

        let authority_end = rest.find(['/', '?']).unwrap_or(rest.len());
        let (authority, rest) = rest.split_at(authority_end);
        // Spaces are not escaped, because they usually come by mistake from a URL that spans two lines of the file.
        if let Some(c) = rest.chars().find(|c| c.is_whitespace() || c.is_control()) {
            let code = escape_char(c);
            return Err(InvalidUrl(format!(
                "a URL without spaces; write {code} for {c:?}"
            )));
        }
        let (path, query) = rest.split_once('?').unwrap_or((rest, ""));
        let has_placeholder =
            |parameter: &&str| PLACEHOLDERS.iter().any(|name| parameter.contains(name));
        let reserved = query.split('&').filter(has_placeholder);
        Ok(Self(Target {
            tls,
            authority: authority.to_owned(),
            path: escape(path),
            reserved: reserved.map(gathering::query::name).collect(),
            query: escape(query),
        }))
    }

    /// Whether the URL contains this placeholder.
    pub(crate) fn has(&self, placeholder: &str) -> bool {
        let parts = [&self.0.authority, &self.0.path, &self.0.query];
        parts.iter().any(|part| part.contains(placeholder))
    }

    /// Replaces the placeholders, which gives the URL of one replica of a shard.
    ///
    /// # Errors
    /// The resulting URL is invalid. The error describes what was expected.
    pub(crate) fn fill(
        &self,
        shard: ShardNumber,
        shards: usize,
        replica: usize,
    ) -> Result<Target, InvalidUrl> {
        let numbers = [shard.0, shards, replica].map(|number| number.to_string());
        let fill = |part: &str| {
            let mut filled = part.to_owned();
            for (placeholder, number) in PLACEHOLDERS.iter().zip(&numbers) {
                filled = filled.replace(placeholder, number);
            }
            filled
        };
        let target = Target {
            tls: self.0.tls,
            authority: authority(&fill(&self.0.authority), self.0.tls)?,
            path: fill(&self.0.path),
            query: fill(&self.0.query),
            reserved: self.0.reserved.clone(),
        };

        target
            .uri(Protocol::H2c, &target.path, &target.query)
            .map_err(|error| InvalidUrl(format!("a valid URL; this one has an error: {error}")))?;
        if target.tls && target.server_name().is_err() {
            return Err(InvalidUrl(
                "a host name that a TLS certificate can have, such as leaf.example".to_owned(),
            ));
        }
        Ok(target)
    }
}

// === impl Target ===

impl Target {
    /// Reads a URL without placeholders.
    ///
    /// # Errors
    /// The URL is invalid or has a placeholder. The error describes what was expected.
    pub(crate) fn parse(url: &str) -> Result<Self, InvalidUrl> {
        let template = Template::parse(url)?;
        if let Some(name) = PLACEHOLDERS.iter().find(|name| template.has(name)) {
            return Err(InvalidUrl(format!(
                "a URL without {name}; placeholders work only in the `url` of `leaf`"
            )));
        }
        template.fill(ShardNumber(0), 1, 0)
    }

    /// The URI of a request to this server. In HTTP/2 it includes the host, in HTTP/1.1 only path and query.
    ///
    /// # Errors
    /// The path and the query are too long.
    pub(crate) fn uri(
        &self,
        protocol: Protocol,
        path: &str,
        query: &str,
    ) -> Result<Uri, axum::http::Error> {
        let path = if path.is_empty() { "/" } else { path };
        let text = match query {
            "" => path.to_owned(),
            query => format!("{path}?{query}"),
        };
        let path_and_query = PathAndQuery::try_from(text)?;
        if protocol == Protocol::Http1 {
            return Ok(path_and_query.into());
        }
        Uri::builder()
            .scheme(self.scheme())
            .authority(self.host())
            .path_and_query(path_and_query)
            .build()
    }

    pub(crate) fn scheme(&self) -> &'static str {
        if self.tls { "https" } else { "http" }
    }

    /// Host and port for the request header `Host`. The zone of an IPv6 address, as in `[fe80::1%eth0]`, is left out,
    /// because it names a network interface of this machine.
    pub(crate) fn host(&self) -> String {
        let zone_begin = self.authority.find('%');
        let zone_end = self.authority.find(']');
        match (zone_begin, zone_end) {
            (Some(begin), Some(end)) => {
                format!("{}{}", &self.authority[..begin], &self.authority[end..])
            }
            _ => self.authority.clone(),
        }
    }

    /// The name that the server's certificate must contain. For a service with SRV records, this is the domain of the
    /// service: DNS responses can be forged, so the host names in them prove nothing (RFC 4985).
    ///
    /// # Errors
    /// A certificate cannot contain this name.
    pub(crate) fn server_name(&self) -> Result<ServerName<'static>, InvalidDnsNameError> {
        let authority = self.host();
        let mut host = match authority.rsplit_once(':') {
            Some((host, _)) => host.trim_matches(['[', ']']),
            None => &authority,
        };
        // `_http._tcp.leaf.example` becomes `leaf.example`.
        while host.starts_with('_')
            && let Some((_, domain)) = host.split_once('.')
        {
            host = domain;
        }
        ServerName::try_from(host.to_owned())
    }
}

/// Checks the host and the port of a URL. A URL without a port gets port 80, or 443 for `https:`.
fn authority(text: &str, tls: bool) -> Result<String, InvalidUrl> {
    if text.contains('@') {
        return Err(InvalidUrl(
            "a URL without user name and password; leaves get the header `Authorization` of each \
             client"
                .to_owned(),
        ));
    }
    let (host, port) = match text.rsplit_once(':') {
        // The colons of an IPv6 address are in brackets, so this is the colon before the port.
        Some((host, port)) if !port.contains(']') => (host, Some(port)),
        _ => (text, None),
    };

    if host.is_empty() {
        return Err(InvalidUrl(
            "a host after `://`, as in http://leaf:8000/search".to_owned(),
        ));
    }
    if host.contains([':', '[', ']']) {
        format!("{host}:1")
            .parse::<SocketAddrV6>()
            .map_err(|_| InvalidUrl("an IPv6 address in brackets, such as [::1]".to_owned()))?;
    } else if !host.is_ascii() {
        return Err(InvalidUrl(
            "the host name in its ASCII form, which begins with `xn--`".to_owned(),
        ));
    } else if !host
        .chars()
        .all(|c| c.is_ascii_alphanumeric() || "-._".contains(c))
    {
        return Err(InvalidUrl(
            "a host name of letters, digits, `-`, `.` and `_`".to_owned(),
        ));
    }

    let is_service = host.starts_with('_');
    let Some(port) = port else {
        if is_service {
            return Ok(host.to_owned());
        }
        let default_port = if tls { 443 } else { 80 };
        return Ok(format!("{host}:{default_port}"));
    };
    if is_service {
        return Err(InvalidUrl(
            "a URL without a port, because a host that begins with `_` gets its ports from SRV \
             records"
                .to_owned(),
        ));
    }
    match port.parse::<u16>() {
        Ok(port @ 1..) => Ok(format!("{host}:{port}")),
        _ => Err(InvalidUrl(format!(
            "a port from 1 to 65535 instead of `{port}`"
        ))),
    }
}

/// Escapes the characters that HTTP does not allow in a path or query. Characters that are already escaped stay as
/// they are.
fn escape(text: &str) -> String {
    let mut escaped = String::with_capacity(text.len());
    for (at, c) in text.char_indices() {
        let hex = text.as_bytes().get(at + 1..at + 3);
        let is_escape = c == '%' && hex.is_some_and(|hex| hex.iter().all(u8::is_ascii_hexdigit));
        if is_escape || c.is_ascii_alphanumeric() || UNESCAPED.contains(c) {
            escaped.push(c);
        } else {
            escaped.push_str(&escape_char(c));
        }
    }
    escaped
}

fn escape_char(c: char) -> String {
    let mut bytes = [0; 4];
    c.encode_utf8(&mut bytes)
        .bytes()
        .map(|byte| format!("%{byte:02X}"))
        .collect()
}

/// Writes a path in a canonical form, so that different spellings of the same path are equal. Characters are escaped
/// only where HTTP needs it, and escapes have upper-case letters.
pub(super) fn canonical(path: &str) -> String {
    let mut canonical = String::with_capacity(path.len());
    // How many of the next characters belong to an escape, such as the two digits in `%2f`.
    let mut hex_digits = 0_u8;
    for c in escape(path).chars() {
        match c {
            '{' | '}' => canonical.push_str(&escape_char(c)),
            _ if hex_digits > 0 => canonical.push(c.to_ascii_uppercase()),
            _ => canonical.push(c),
        }
        hex_digits = if c == '%' {
            2
        } else {
            hex_digits.saturating_sub(1)
        };
    }
    canonical
}
