//! A pattern for the name of a namespace, a pod or a container, as a flag gives it.

use std::fmt;

use anyhow::anyhow;
use regex::bytes::Regex;

use super::exclude::owner_expression;

/// Number of hexadecimal digits in the id of a Docker container.
const DOCKER_ID_DIGITS: usize = 64;

/// A name such as `web-1`, or a pattern as in a shell, such as `web-*`.
#[derive(Clone, Debug)]
pub(crate) struct NamePattern {
    text: String,
    expression: Regex,
}

impl NamePattern {
    /// Parses a pattern for names of this `kind`, such as `pod`.
    ///
    /// # Errors
    /// The pattern is invalid. The error describes the expected value.
    pub(crate) fn new(kind: &str, text: &str) -> anyhow::Result<Self> {
        let expression =
            owner_expression(kind, text).map_err(|expected| anyhow!("expected {expected}"))?;
        Ok(Self {
            text: text.to_owned(),
            expression,
        })
    }

    /// Whether a name matches. The id of a Docker container also matches its first digits, which `docker ps` prints.
    pub(crate) fn matches(&self, name: &str) -> bool {
        let is_docker_id =
            name.len() == DOCKER_ID_DIGITS && name.bytes().all(|byte| byte.is_ascii_hexdigit());
        self.expression.is_match(name.as_bytes()) || (is_docker_id && name.starts_with(&self.text))
    }
}

impl fmt::Display for NamePattern {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}
