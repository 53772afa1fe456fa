//! Reads the key `merge` of a route.

use management::ConfigError;
use management::settings::Field;

use super::route::{Format, MergeConfig};
use super::url::Target;
use crate::json::Pointer;
use crate::merge::builtin::{Builtin, EqualLists, Order};
use crate::merge::page::Page;

/// Describes the values of `merge`, for error messages.
pub(super) const MERGE: &str = "a merger such as `concat` or {topk: {at: /hits, by: /score, n: 10}}, or \
    {url: http://merge:8000/}";
/// Describes a place in a JSON document, for error messages.
pub(super) const POINTER: &str = "a JSON pointer such as /hits";

/// Describes a list of mergers, for error messages.
const MERGERS: &str =
    "mergers with a place in the answer, such as [{topk: …}, {sum: {at: /total}}]";
/// Highest value for `n`, `offset` and `max`.
const N_MAX: usize = 1_000_000;
/// Default for `max` of `page`: the last entry that clients can get.
const PAGE_END: usize = 1000;

/// Reads the value of `merge`.
pub(super) fn merge(field: &Field<'_>) -> Result<MergeConfig, ConfigError> {
    if field.written().is_some() {
        return field.value(MERGE, |text| match text {
            "concat" => Some(MergeConfig::Builtin(Builtin::Concat)),
            "object" => Some(MergeConfig::Builtin(Builtin::Object(EqualLists::Once))),
            "first" => Some(MergeConfig::Builtin(Builtin::First)),
            "raw" => Some(MergeConfig::Raw),
            _ => None,
        });
    }
    if let Ok(items) = field.items() {
        return mergers(field, &items);
    }

    let field = field.map()?;
    if let Some(url) = field.read("url", |url| url.parse(Target::parse))? {
        let formats = [
            ("json", Format::Json),
            ("ndjson", Format::Ndjson),
            ("form", Format::Form),
        ];
        let format = field
            .read("format", |it| it.choice(&formats))?
            .unwrap_or(Format::Json);
        field.finish()?;
        return Ok(MergeConfig::Remote(url, format));
    }
    builtin(&field).map(MergeConfig::Builtin)
}

/// Reads a list of mergers. Their results stand at different places of one answer.
fn mergers(field: &Field<'_>, items: &[Field<'_>]) -> Result<MergeConfig, ConfigError> {
    if items.is_empty() {
        return Err(field.odd("an empty list", MERGERS));
    }
    let mut mergers = Vec::with_capacity(items.len());
    let mut places: Vec<String> = Vec::new();
    for item in items {
        let options = item.map().map_err(|_| item.wrong(MERGERS))?;
        let merger = builtin(&options)?;
        let Some(place) = result_place(&merger) else {
            return Err(item.odd("a merger whose result has no place of its own", MERGERS));
        };
        // The place of a whole document is written as `the top level`.
        if !place.starts_with('/') {
            return Err(item.odd("a result at the top level", MERGERS));
        }
        // With a slash at the end, /hit is not a part of /hits.
        let place = format!("{place}/");
        let overlaps = |other: &String| place.starts_with(other) || other.starts_with(&place);
        if places.iter().any(overlaps) {
            let found = format!("a second result at {}", place.trim_end_matches('/'));
            return Err(item.odd(found, "a place of its own for each result"));
        }
        places.push(place);
        mergers.push(merger);
    }
    Ok(MergeConfig::Builtin(Builtin::Several(mergers)))
}

/// The JSON pointer at which a merger puts its result. `None` if its result is a whole document.
fn result_place(merger: &Builtin) -> Option<String> {
    match merger {
        Builtin::TopK { at, .. }
        | Builtin::Sum(at)
        | Builtin::Min(at)
        | Builtin::Max(at)
        | Builtin::Count(at)
        | Builtin::Group { at, .. }
        | Builtin::Histogram(at)
        | Builtin::Union(at) => Some(at.to_string()),
        _ => None,
    }
}

/// Reads a merger with its options, such as `{topk: {at: /hits, by: /score, n: 10}}`.
fn builtin(field: &Field<'_>) -> Result<Builtin, ConfigError> {
    let entries = field.entries()?;
    let [(key, options)] = &entries[..] else {
        return Err(field.wrong(MERGE));
    };
    let options = options.map()?;
    let at = |name: &str| options.required(name, POINTER, pointer);
    let builtin = match key.text.as_str() {
        "topk" => {
            let orders = [("desc", Order::Falling), ("asc", Order::Rising)];
            Builtin::TopK {
                at: at("at")?,
                by: at("by")?,
                n: options.required(
                    "n",
                    "the number of entries in the answer, such as 10",
                    |it| it.number(0..=N_MAX),
                )?,
                offset: options
                    .read("offset", |it| it.number(0..=N_MAX))?
                    .unwrap_or(0),
                order: options
                    .read("order", |it| it.choice(&orders))?
                    .unwrap_or(Order::Falling),
                unique: options.read("unique", pointer)?,
                page: options.read("page", page)?,
            }
        }
        "sum" => Builtin::Sum(at("at")?),
        "min" => Builtin::Min(at("at")?),
        "max" => Builtin::Max(at("at")?),
        "count" => Builtin::Count(at("at")?),
        "avg" => Builtin::Average {
            sum: at("sum")?,
            count: at("count")?,
        },
        "group" => Builtin::Group {
            at: at("at")?,
            key: at("key")?,
            sums: options
                .required("sum", POINTER, Field::items)?
                .iter()
                .map(pointer)
                .collect::<Result<_, _>>()?,
        },
        "histogram" => Builtin::Histogram(at("at")?),
        "set-union" => Builtin::Union(at("at")?),
        "vote" => Builtin::Vote(at("at")?),
        _ => return Err(field.odd(format!("the unknown merger `{}`", key.text), MERGE)),
    };
    options.finish()?;
    Ok(builtin)
}

/// Reads a JSON pointer.
pub(super) fn pointer(field: &Field<'_>) -> Result<Pointer, ConfigError> {
    field.value(POINTER, Pointer::parse)
}

/// Reads `page`: the names of the URL parameters with which clients choose a page of the result.
fn page(field: &Field<'_>) -> Result<Page, ConfigError> {
    const NAME: &str = "the name of a parameter in the URL, such as size";
    let field = field.map()?;
    let name =
        |field: &Field<'_>| field.value(NAME, |text| (!text.is_empty()).then(|| text.to_owned()));
    let page = Page {
        n: field.required("n", NAME, name)?,
        offset: field.read("offset", name)?,
        max: field
            .read("max", |it| it.number(1..=N_MAX))?
            .unwrap_or(PAGE_END),
    };
    field.finish()?;
    Ok(page)
}
