//! Reads a file of members. Each line has a member as `NAME=HOST:PORT`. Empty lines and comments
//! after `#` are ignored.

use std::sync::Arc;

use super::Target;
use crate::config::PEERS_MAX;
use crate::names::{host_port, is_name};

/// Why a file of members is invalid.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum ListError {
    /// A line without a valid member.
    #[error(
        "line {line}: found {found:?}, expected NAME=HOST:PORT, with an IPv6 address in brackets"
    )]
    Line {
        /// Number of the line, from 1.
        line: usize,
        /// Content of the line.
        found: String,
    },
    /// A name or an address that occurs twice.
    #[error("line {line}: {found:?} is also on an earlier line; remove one of the two")]
    Twice {
        /// Number of the second line, from 1.
        line: usize,
        /// The name or the address.
        found: String,
    },
    /// Too many members.
    #[error("the peers file lists more than {PEERS_MAX} members; remove some of them")]
    Long,
}

/// Reads the members in a file.
///
/// # Errors
/// The first invalid line.
pub(crate) fn parse(text: &str) -> Result<Vec<Target>, ListError> {
    let mut targets: Vec<Target> = Vec::new();
    for (text, line) in text.lines().zip(1..) {
        let text = text
            .split_once('#')
            .map_or(text, |(before, _)| before)
            .trim();
        if text.is_empty() {
            continue;
        }
        let invalid_line = || ListError::Line {
            line,
            found: text.chars().take(80).collect(),
        };
        let (name, address) = text.split_once('=').ok_or_else(invalid_line)?;
        let name = name.trim_end();
        let address = address.trim_start();
        let is_valid_address = host_port(address).is_some_and(|(_, port)| port > 0);
        if !is_name(name) || !is_valid_address {
            return Err(invalid_line());
        }
        let duplicate = |found: &str| ListError::Twice {
            line,
            found: found.to_owned(),
        };
        for target in &targets {
            if target.name.as_deref() == Some(name) {
                return Err(duplicate(name));
            }
            if target.address == address {
                return Err(duplicate(address));
            }
        }
        if targets.len() == PEERS_MAX {
            return Err(ListError::Long);
        }
        targets.push(Target {
            name: Some(Arc::from(name)),
            address: address.to_owned(),
        });
    }
    Ok(targets)
}
