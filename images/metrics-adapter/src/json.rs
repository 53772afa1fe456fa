//! Reads the numbers of a JSON document over HTTP, and names them by their paths.
//!
//! `{"a": {"b": [1, true]}}` has the samples `a.b.0` (1) and `a.b.1` (1). The document is read from front to back and
//! no tree is made of it; texts and nulls are passed over. Values beyond a limit are left out and reported, because a
//! part of a document is better than nothing.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::fmt;
use std::ops::Not;
use std::sync::Arc;

use exposition::{Family, Kind, Labels};
use serde::Deserialize;
use serde::de::{DeserializeSeed, Deserializer, IgnoredAny, MapAccess, SeqAccess, Visitor};
use statsd::escape;
use statsd::mapping::{Action, Mapping, MetricType};
use tracing::debug;

use crate::config::JsonConfig;
use crate::http_source::{BodyCost, HttpSource};
use crate::memory::{Account, Usage};
use crate::scrape::Scraped;
use crate::scrape_failure::{Failure, parsing};

#[cfg(test)]
mod tests;

/// Deepest nesting that is looked into.
pub const DEPTH_MAX: usize = 32;
/// Longest path; what is below a longer one is left out.
pub const PATH_BYTES_MAX: usize = 1024;
/// Maximum number of numbers of a document.
pub const NUMBERS_MAX: usize = 200_000;
/// Removing invalid numbers copies the document.
const GROWTH: usize = 2;
/// Estimated memory of a metric without its name, help and series.
const FAMILY_USAGE: Usage = Usage {
    kept: 128,
    transient: 512,
};
/// Help of a metric that no rule gives one.
const HELP: &str = "Number from a JSON document";

/// A document that is read again and again.
#[derive(Debug)]
pub struct Json {
    http: HttpSource,
    config: Arc<JsonConfig>,
    account: Arc<Account>,
}

// === impl Json ===

impl Json {
    /// Nothing is connected yet.
    ///
    /// # Errors
    /// The HTTP client cannot be created.
    pub(crate) fn new(
        config: &JsonConfig,
        body_bytes_max: usize,
        account: Arc<Account>,
    ) -> anyhow::Result<Self> {
        Ok(Self {
            http: HttpSource::new(&config.remote, body_bytes_max)?,
            config: Arc::new(config.clone()),
            account,
        })
    }

    /// Reads the document.
    ///
    /// # Errors
    /// Fails if the server does not respond, or if its response is not a usable JSON document.
    pub async fn scrape(&self) -> Result<Scraped, Failure> {
        let cost = BodyCost {
            account: &self.account,
            growth: GROWTH,
        };
        let body = self.http.get(cost).await?;
        let account = Arc::clone(&self.account);
        let config = Arc::clone(&self.config);
        // Parsing a large document would delay other tasks.
        let parse = move || {
            families(
                &body,
                &config.prefix,
                &config.mapping,
                config.strict,
                &account,
            )
        };
        let families = parsing(parse).await??;
        Ok(Scraped {
            page: None,
            families,
            ..Scraped::default()
        })
    }
}

/// Returns the metrics of a document, sorted by name.
///
/// # Errors
/// The document is not valid JSON, or its metrics do not fit into memory.
fn families(
    document: &[u8],
    prefix: &str,
    mapping: &Mapping,
    strict: bool,
    account: &Account,
) -> Result<Vec<Family>, Failure> {
    let mut found: BTreeMap<String, (String, BTreeMap<Labels, f64>)> = BTreeMap::new();
    let mut usage = Usage {
        kept: 0,
        transient: document.len(),
    };
    let mut charged = Ok(());
    let (mut all_numbers, mut counted_numbers) = (0, 0);
    let left_out = numbers(document, prefix, &mut |path, value| {
        all_numbers += 1;
        if charged.is_err() {
            return;
        }
        counted_numbers += 1;
        let mapped = mapping.find(path, MetricType::Gauge);
        let (name, labels, settings) = match &mapped {
            Some(mapped) if mapped.rule.action == Action::Drop => return,
            Some(mapped) => (&*mapped.name, &mapped.labels[..], &mapped.rule.settings),
            None if strict => return,
            None => (path, &[][..], &mapping.unmapped),
        };
        let name = settings.non_ascii_names.escape(name, escape).into_owned();
        if name.is_empty() {
            return;
        }
        let (dropped, kept): (Vec<_>, Vec<_>) = labels
            .iter()
            .filter(|(name, _)| !name.starts_with("__"))
            .map(|(name, value)| (*name, value.as_str()))
            .partition(|(name, _)| settings.drop_labels.iter().any(|label| label == name));

        let help = settings.help.as_deref().unwrap_or(HELP);
        let name_bytes = name.len();
        let (_, samples) = found.entry(name).or_insert_with(|| {
            usage = usage + FAMILY_USAGE;
            usage.kept += name_bytes + help.len();
            (help.to_owned(), BTreeMap::new())
        });
        let value = value * settings.scale.unwrap_or(1.0);
        // If two numbers get the same name and labels, the first one is used, unless they are to be added up.
        match samples.entry(Labels::new(kept)) {
            Entry::Vacant(entry) => {
                usage = usage + Usage::of_series(1, name_bytes, entry.key().as_str().len());
                entry.insert(value);
            }
            Entry::Occupied(mut sum) if !dropped.is_empty() => *sum.get_mut() += value,
            Entry::Occupied(_) => {}
        }
        charged = account.charge_blocking(usage);
    })
    .map_err(|error| Failure(format!("the response is not valid JSON: {error}")))?;
    charged.inspect_err(|_| account.report_need(usage.scaled(all_numbers, counted_numbers)))?;
    if left_out > 0 {
        debug!(
            left_out,
            "left out values of a JSON document that exceed a limit on their number, depth or size"
        );
    }
    let family = |(name, (help, samples)): (String, (String, BTreeMap<Labels, f64>))| Family {
        name,
        help,
        kind: Kind::Gauge,
        samples: samples.into_iter().collect(),
    };
    Ok(found.into_iter().map(family).collect())
}

/// Calls `each` with the path and value of every number and boolean. Returns how many values exceeded a limit and were
/// left out.
///
/// # Errors
/// The document is not valid JSON.
pub fn numbers(
    document: &[u8],
    prefix: &str,
    each: &mut dyn FnMut(&str, f64),
) -> Result<u64, serde_json::Error> {
    let (document, left_out) = sanitize(document);
    let mut walk = Walk {
        path: prefix.to_owned(),
        depth: 0,
        seen: 0,
        left_out,
        each,
    };
    let mut deserializer = serde_json::Deserializer::from_slice(&document);
    Step(&mut walk).deserialize(&mut deserializer)?;
    deserializer.end()?;
    Ok(walk.left_out)
}

/// Removes numbers for which a parser would refuse the whole document, and returns how many there were.
///
/// These are numbers that are larger than an `f64` can be, and `NaN`, `Infinity` and `-Infinity`. JSON has no such
/// words, but Hadoop, and programs in Python and JavaScript, write them.
pub(crate) fn sanitize(document: &[u8]) -> (Cow<'_, [u8]>, u64) {
    // Programs on Windows write a byte-order mark, which RFC 8259 allows readers to ignore.
    let document = document.trim_prefix(b"\xef\xbb\xbf");
    let mut sanitized = Cow::Borrowed(document);
    let mut at = 0;
    let mut count = 0;
    while let Some(&byte) = document.get(at) {
        let rest = &document[at..];
        let length = match byte {
            b'"' => {
                at += text_length(rest);
                continue;
            }
            b'-' | b'0'..=b'9' | b'N' | b'I' => number_length(rest),
            _ => {
                at += 1;
                continue;
            }
        };
        if !is_finite(&rest[..length]) {
            count += 1;
            let place = &mut sanitized.to_mut()[at..at + length];
            place.fill(b' ');
            // Both replacements produce no metric, and `NaN` is too short for `null`.
            let nothing: &[u8] = if length < 4 { b"\"\"" } else { b"null" };
            place[..nothing.len()].copy_from_slice(nothing);
        }
        at += length;
    }
    (sanitized, count)
}

/// The length of a number, or of a word that stands for one.
fn number_length(rest: &[u8]) -> usize {
    for word in [&b"NaN"[..], b"Infinity", b"-Infinity"] {
        if rest.starts_with(word) {
            return word.len();
        }
    }
    let is_of_number = |byte: &u8| byte.is_ascii_digit() || b".+-eE".contains(byte);
    rest.iter()
        .position(|byte| !is_of_number(byte))
        .unwrap_or(rest.len())
        .max(1)
}

/// The length of a text with its quotes, or of what there is of it.
fn text_length(rest: &[u8]) -> usize {
    let mut at = 1;
    while let Some(found) = rest
        .get(at..)
        .and_then(|rest| memchr::memchr2(b'"', b'\\', rest))
    {
        at += found + 1;
        if rest[at - 1] == b'"' {
            return at;
        }
        at += 1;
    }
    rest.len()
}

/// Whether an `f64` can hold a number. Also true for text that is not a number, which the parser reports.
fn is_finite(number: &[u8]) -> bool {
    if number.ends_with(b"NaN") || number.ends_with(b"Infinity") {
        return false;
    }
    // Every number of at most 308 digits is finite without an exponent.
    let has_exponent = number.iter().any(|byte| matches!(byte, b'e' | b'E'));
    if number.len() <= 308 && !has_exponent {
        return true;
    }
    std::str::from_utf8(number)
        .is_ok_and(|text| text.parse::<f64>().is_ok_and(f64::is_infinite))
        .not()
}

struct Walk<'a> {
    path: String,
    depth: usize,
    seen: usize,
    left_out: u64,
    each: &'a mut dyn FnMut(&str, f64),
}

/// The value at the path.
struct Step<'w, 'a>(&'w mut Walk<'a>);

// === impl Walk ===

impl Walk<'_> {
    fn number(&mut self, value: f64) {
        if self.seen == NUMBERS_MAX || self.path.len() > PATH_BYTES_MAX {
            self.left_out += 1;
            return;
        }
        self.seen += 1;
        (self.each)(&self.path, value);
    }

    /// Goes to a member, and gives what the path was before.
    fn enter(&mut self, member: &str) -> usize {
        let before = self.path.len();
        self.depth += 1;
        // Past the limit nothing is read from the path any more, so that it need not grow.
        if before <= PATH_BYTES_MAX {
            if before > 0 {
                self.path.push('.');
            }
            self.path.push_str(member);
        }
        before
    }

    fn leave(&mut self, before: usize) {
        self.path.truncate(before);
        self.depth -= 1;
    }
}

// === impl Step ===

impl<'de> DeserializeSeed<'de> for Step<'_, '_> {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<(), D::Error> {
        if self.0.depth > DEPTH_MAX {
            // Passed over in a loop, however deep it is.
            self.0.left_out += 1;
            return IgnoredAny::deserialize(deserializer).map(|_| ());
        }
        deserializer.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for Step<'_, '_> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("JSON")
    }

    fn visit_unit<E>(self) -> Result<(), E> {
        Ok(())
    }

    fn visit_str<E>(self, _: &str) -> Result<(), E> {
        Ok(())
    }

    fn visit_bool<E>(self, value: bool) -> Result<(), E> {
        self.0.number(f64::from(u8::from(value)));
        Ok(())
    }

    fn visit_i64<E>(self, value: i64) -> Result<(), E> {
        self.0.number(value as f64);
        Ok(())
    }

    fn visit_u64<E>(self, value: u64) -> Result<(), E> {
        self.0.number(value as f64);
        Ok(())
    }

    fn visit_f64<E>(self, value: f64) -> Result<(), E> {
        self.0.number(value);
        Ok(())
    }

    fn visit_seq<S: SeqAccess<'de>>(self, mut seq: S) -> Result<(), S::Error> {
        let walk = self.0;
        let mut index = 0_usize;
        loop {
            let before = walk.enter(&index.to_string());
            let item = seq.next_element_seed(Step(walk));
            walk.leave(before);
            if item?.is_none() {
                return Ok(());
            }
            index += 1;
        }
    }

    fn visit_map<M: MapAccess<'de>>(self, mut map: M) -> Result<(), M::Error> {
        let walk = self.0;
        while let Some(key) = map.next_key::<Cow<'de, str>>()? {
            let before = walk.enter(&key);
            let value = map.next_value_seed(Step(walk));
            walk.leave(before);
            value?;
        }
        Ok(())
    }
}
