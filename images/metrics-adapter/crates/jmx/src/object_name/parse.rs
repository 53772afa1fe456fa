//! Parses object names.

use super::{ObjectName, Property, range};

/// Longest text; a name comes over the wire with a length of 16 bits.
const BYTES_MAX: usize = 65_535;
const UNKNOWN_ESCAPE: &str = r#"a quoted value has an unknown escape; allowed are \\ \" \? \* \n"#;

/// Why a text is not an object name.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub(super) struct SyntaxError(String);

pub(super) fn parse(text: &str) -> Result<ObjectName, SyntaxError> {
    let text = if text.is_empty() { "*:*" } else { text };
    if text.len() > BYTES_MAX {
        return Err(SyntaxError("the name is longer than 65535 bytes".into()));
    }
    let Some(colon) = text.find(':') else {
        return Err(SyntaxError("expected a colon after the domain".into()));
    };
    let domain = &text[..colon];
    if domain.contains('\n') {
        return Err(SyntaxError("the domain has a line break".into()));
    }
    let mut at = colon + 1;
    if at == text.len() {
        return Err(SyntaxError(
            "expected key=value or * after the colon".into(),
        ));
    }
    let mut properties = Vec::new();
    let mut open = false;
    loop {
        if text[at..].starts_with('*') {
            if open {
                return Err(SyntaxError(
                    "the list of properties has more than one *".into(),
                ));
            }
            open = true;
            at += 1;
        } else {
            let (property, end) = property(text, at)?;
            properties.push(property);
            at = end;
        }
        if at == text.len() {
            break;
        }
        if !text[at..].starts_with(',') {
            return Err(SyntaxError(
                "expected a comma after * or a closing quote".into(),
            ));
        }
        at += 1;
        if at == text.len() {
            return Err(SyntaxError("the name ends with a comma".into()));
        }
    }
    let mut keys: Vec<&str> = properties
        .iter()
        .map(|found| &text[range(found.key)])
        .collect();
    keys.sort_unstable();
    if let Some(twice) = keys.windows(2).find(|pair| pair[0] == pair[1]) {
        return Err(SyntaxError(format!("the key {} occurs twice", twice[0])));
    }
    Ok(ObjectName {
        text: text.into(),
        domain: place(colon),
        properties: properties.into_boxed_slice(),
        domain_pattern: domain.contains(['*', '?']),
        open,
    })
}

/// One `key=value`, and where it ends.
fn property(text: &str, at: usize) -> Result<(Property, usize), SyntaxError> {
    let rest = &text[at..];
    let equals = match rest.find(['=', ',', ':', '*', '?', '\n']) {
        Some(0) => {
            return Err(SyntaxError(
                "a key is empty or starts with a reserved character".into(),
            ));
        }
        Some(found) if rest.as_bytes()[found] == b'=' => at + found,
        Some(_) => return Err(SyntaxError("a key has a reserved character".into())),
        None => return Err(SyntaxError("a key has no value; expected key=value".into())),
    };
    let from = equals + 1;
    let (to, pattern) = if text[from..].starts_with('"') {
        quoted(text, from)?
    } else {
        plain(text, from)?
    };
    let key = (place(at), place(equals));
    let value = (place(from), place(to));
    let property = Property {
        key,
        value,
        pattern,
    };
    Ok((property, to))
}

/// End of a value without quotes, and whether it has wildcards.
fn plain(text: &str, from: usize) -> Result<(usize, bool), SyntaxError> {
    let rest = &text[from..];
    let end = rest.find(',').map_or(text.len(), |found| from + found);
    let value = &text[from..end];
    if value.contains(['=', ':', '"', '\n']) {
        return Err(SyntaxError(
            "a value has one of the characters = : \" and must be quoted".into(),
        ));
    }
    Ok((end, value.contains(['*', '?'])))
}

/// End of a quoted value, behind its closing quote, and whether it has unescaped wildcards.
fn quoted(text: &str, from: usize) -> Result<(usize, bool), SyntaxError> {
    let mut pattern = false;
    let mut bytes = text.bytes().enumerate().skip(from + 1);
    while let Some((at, byte)) = bytes.next() {
        match byte {
            b'\\' => match bytes.next() {
                Some((_, b'\\' | b'"' | b'?' | b'*' | b'n')) => {}
                _ => return Err(SyntaxError(UNKNOWN_ESCAPE.into())),
            },
            b'"' => return Ok((at + 1, pattern)),
            b'\n' => {
                return Err(SyntaxError(
                    "a quoted value has a line break; write \\n".into(),
                ));
            }
            b'*' | b'?' => pattern = true,
            _ => {}
        }
    }
    Err(SyntaxError("a quoted value has no closing quote".into()))
}

/// A place in a text of at most 65,535 bytes.
fn place(at: usize) -> u32 {
    at as u32
}
