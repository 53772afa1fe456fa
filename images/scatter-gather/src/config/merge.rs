//! Reads the key `merge` of a route.

mod group;
mod sorting;

use gathering::json::Pointer;
use gathering::merge::builtin::{Builtin, TableHeader};
use gathering::merge::group::Group;
use gathering::merge::nested::EqualLists;
use gathering::merge::ranking::Texts;
use gathering::merge::topk::{Page, Parameter, TopK};
use gathering::merge::total::Total;
use management::ConfigError;
use management::settings::values::{Number, OneOrList};
use management::settings::{Field, key_names, scalar, schema, words};
use schemars::{JsonSchema, json_schema};
use serde::{Deserialize, Serialize};

use self::group::GroupKeys;
use self::sorting::{By, OrderWord, mark_texts};
use super::url::Target;

/// Describes the values of `merge`, for error messages.
pub(super) const MERGE: &str = "a merger such as `concat` or {topk: {at: /hits, by: /score, n: 10}}, or \
    {url: http://merge:8000/}";
/// Describes a JSON pointer, for error messages.
const POINTER: &str = "a JSON pointer such as /hits";

/// Describes a list of mergers, for error messages.
const MERGERS: &str =
    "mergers that write to a JSON pointer, such as [{topk: …}, {sum: {at: /total}}]";
const TOTAL: &str = "a JSON pointer such as /total, or `unchecked`";
const PARAMETER: &str =
    "a query parameter, such as size, or a JSON pointer into the body, such as /limit";
/// Highest value for `n`, `offset` and `max`.
const N_MAX: usize = 1_000_000;

/// How the responses of the leaves become one response.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum MergeConfig {
    /// A merge container gets the responses in this format, and merges them.
    Remote(Target, Format),
    /// A built-in merger merges the responses.
    Builtin(Builtin),
    /// The client gets the results of all shards side by side.
    Raw,
}

/// The format in which the merge container receives the responses.
#[derive(Clone, Copy, Debug, Default, Deserialize, Eq, JsonSchema, PartialEq, Serialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Format {
    /// One JSON document with all responses.
    #[default]
    Json,
    /// A stream with one line of JSON per response.
    Ndjson,
    /// A multipart form with one file per response.
    Form,
}

/// Stands for the value of `merge` in the schema. [`merge`] reads the value.
pub(super) enum MergeValue {}

schema!(MergeValue, |generator| json_schema!({"anyOf": [
    generator.subschema_for::<MergeWord>(),
    generator.subschema_for::<Merger>(),
    generator.subschema_for::<Vec<Merger>>(),
    generator.subschema_for::<ContainerKeys>(),
]}));

/// Your own HTTP server merges the responses.
#[derive(Deserialize, JsonSchema)]
struct ContainerKeys {
    /// URL of the merge container.
    url: Url,
    /// Format of the request body that the merge container receives.
    #[serde(default)]
    format: Format,
}

/// A merger with options.
#[derive(Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
enum Merger {
    /// The entries with the highest values.
    Topk(TopKKeys),
    /// The sum of the numbers.
    Sum(PointerKeys),
    /// The lowest number.
    Min(PointerKeys),
    /// The highest number.
    Max(PointerKeys),
    /// The number of list entries.
    Count(PointerKeys),
    /// The average over all shards, from their sums and counts.
    Avg(AverageKeys),
    /// One entry per key, with aggregated values, like SQL `GROUP BY`.
    Group(GroupKeys),
    /// One object, with the numbers summed by key.
    Histogram(PointerKeys),
    /// The distinct list entries.
    SetUnion(PointerKeys),
    /// The most common value.
    Vote(PointerKeys),
}

#[derive(Deserialize, JsonSchema)]
struct PointerKeys {
    /// JSON pointer into a leaf response, such as `/total`.
    at: JsonPointer,
}

#[derive(Deserialize, JsonSchema)]
struct TopKKeys {
    /// JSON pointer to the list in a leaf response, such as `/hits`. Without it, the response is the list.
    at: Option<JsonPointer>,
    /// JSON pointer to the sort value within an entry, such as `/score`, or a list of sort fields.
    by: By,
    /// Number of entries to return.
    n: Number<0, N_MAX>,
    /// Number of entries to skip.
    #[serde(default = "Number::<0, N_MAX>::of::<0>")]
    offset: Number<0, N_MAX>,
    /// `desc` selects the highest values, and `asc` the lowest. Not allowed with a list in `by`.
    #[serde(default = "OrderWord::descending")]
    order: OrderWord,
    /// JSON pointer within an entry, such as `/id`. Entries with a duplicate value are dropped.
    unique: Option<JsonPointer>,
    /// Fields of `by` to compare as strings, even if they look like numbers or timestamps.
    #[serde(default)]
    text: OneOrList<JsonPointer>,
    /// Pagination: the query parameters or body fields with which clients set `n` and `offset`.
    page: Option<PageKeys>,
    /// JSON pointer to a leaf's total number of matches, or `unchecked`.
    total: Option<TotalPointer>,
}

#[derive(Deserialize, JsonSchema)]
struct PageKeys {
    /// Whether `n` and `offset` are JSON pointers into the request body, instead of query parameters.
    #[serde(default)]
    body: bool,
    /// Parameter for the page size, such as `size`, or `/limit` in the body.
    n: PageParameter,
    /// Parameter for the number of entries to skip, such as `from` or `/offset`.
    offset: Option<PageParameter>,
    /// Maximum sum of offset and page size.
    #[serde(default = "Number::<1, N_MAX>::of::<1000>")]
    max: Number<1, N_MAX>,
}

#[derive(Deserialize, JsonSchema)]
struct AverageKeys {
    /// JSON pointer to the sum in a leaf response.
    sum: JsonPointer,
    /// JSON pointer to the count in a leaf response.
    count: JsonPointer,
}

scalar!(pub(super) JsonPointer(Pointer), POINTER, Pointer::parse);
scalar!(Url(Target), |text| Ok(Target::parse(text)?));
scalar!(TotalPointer(Total), TOTAL, total);
scalar!(PageParameter(String), PARAMETER, parameter_name);
words!(
    MergeWord(MergeConfig),
    [
        (
            "concat",
            MergeConfig::Builtin(Builtin::Concat(TableHeader::ByContentType))
        ),
        (
            "object",
            MergeConfig::Builtin(Builtin::Object(EqualLists::Joined))
        ),
        ("first", MergeConfig::Builtin(Builtin::First)),
        ("raw", MergeConfig::Raw),
    ],
    MERGE
);

/// Reads the value of `merge`.
pub(super) fn merge(field: &Field<'_>) -> Result<MergeConfig, ConfigError> {
    if field.written().is_some() {
        return Ok(field.deserialize::<MergeWord>()?.0);
    }
    if let Ok(items) = field.items() {
        return mergers(field, &items);
    }
    if field.get("url").is_some() {
        let keys: ContainerKeys = field.deserialize()?;
        return Ok(MergeConfig::Remote(keys.url.0, keys.format));
    }
    builtin(field).map(MergeConfig::Builtin)
}

/// Reads a list of mergers, whose results are combined into one object.
fn mergers(field: &Field<'_>, items: &[Field<'_>]) -> Result<MergeConfig, ConfigError> {
    if items.is_empty() {
        return Err(field.unexpected("an empty list", MERGERS));
    }
    let mut mergers = Vec::with_capacity(items.len());
    let mut pointers: Vec<String> = Vec::new();
    for item in items {
        if !item.is_mapping() {
            return Err(item.invalid_value(MERGERS));
        }
        let merger = builtin(item)?;
        let Some(pointer) = result_pointer(&merger).map(Pointer::to_string) else {
            return Err(item.unexpected("a merger whose result is a whole document", MERGERS));
        };
        // The pointer to a whole document is written as `the top level`.
        if !pointer.starts_with('/') {
            return Err(item.unexpected("a result at the top level", MERGERS));
        }
        // With a slash at the end, /hit is not a part of /hits.
        let pointer = format!("{pointer}/");
        let overlaps = |other: &String| pointer.starts_with(other) || other.starts_with(&pointer);
        if pointers.iter().any(overlaps) {
            let found = format!("a second result at {}", pointer.trim_end_matches('/'));
            return Err(item.unexpected(found, "a different JSON pointer for each result"));
        }
        pointers.push(pointer);
        mergers.push(merger);
    }
    Ok(MergeConfig::Builtin(Builtin::Several(mergers)))
}

/// Adds a merger for each pointer of the route's key `keep`, which is `field`.
pub(super) fn keeping(
    merge: MergeConfig,
    keep: OneOrList<JsonPointer>,
    field: &Field<'_>,
) -> Result<MergeConfig, ConfigError> {
    let kept = pointers(keep);
    if kept.is_empty() {
        return Ok(merge);
    }
    let has_pointer = |merger| result_pointer(merger).is_some();
    let mut mergers = match &merge {
        MergeConfig::Builtin(builtin) if builtin.parts().iter().all(has_pointer) => {
            builtin.parts().to_vec()
        }
        _ => {
            return Err(field.error(
                "needs a merger that writes to a JSON pointer, such as `topk` or `group`; remove it",
            ));
        }
    };
    for pointer in kept {
        let mut results = mergers.iter().filter_map(result_pointer);
        if let Some(result) = results.find(|result| result.overlaps(&pointer)) {
            let expected = format!("a member outside the result at {result}");
            return Err(field.unexpected(pointer.to_string(), expected.as_str()));
        }
        mergers.push(Builtin::Keep(pointer));
    }
    Ok(MergeConfig::Builtin(Builtin::Several(mergers)))
}

/// The JSON pointer at which a merger puts its result. `None` if its result is a whole document.
fn result_pointer(merger: &Builtin) -> Option<&Pointer> {
    match merger {
        Builtin::TopK(TopK { at, .. })
        | Builtin::Sum(at)
        | Builtin::Min(at)
        | Builtin::Max(at)
        | Builtin::Count(at)
        | Builtin::Group(Group { at, .. })
        | Builtin::Histogram(at)
        | Builtin::Keep(at)
        | Builtin::Union(at) => Some(at),
        _ => None,
    }
}

/// Reads a merger with its options, such as `{topk: {at: /hits, by: /score, n: 10}}`.
fn builtin(field: &Field<'_>) -> Result<Builtin, ConfigError> {
    let entries = field.entries()?;
    let [(key, options)] = &entries[..] else {
        return Err(field.invalid_value(MERGE));
    };
    if !key_names::<Merger>().contains(&key.text.as_str()) {
        return Err(field.unexpected(format!("the unknown merger `{}`", key.text), MERGE));
    }
    if key.text == "topk" {
        options.require("n", "the number of entries to return, such as 10")?;
    }

    Ok(match field.deserialize()? {
        Merger::Topk(keys) => Builtin::TopK(topk(keys, options)?),
        Merger::Sum(keys) => Builtin::Sum(keys.at.0),
        Merger::Min(keys) => Builtin::Min(keys.at.0),
        Merger::Max(keys) => Builtin::Max(keys.at.0),
        Merger::Count(keys) => Builtin::Count(keys.at.0),
        Merger::Avg(keys) => Builtin::Average {
            sum: keys.sum.0,
            count: keys.count.0,
        },
        Merger::Group(keys) => Builtin::Group(keys.read(options)?),
        Merger::Histogram(keys) => Builtin::Histogram(keys.at.0),
        Merger::SetUnion(keys) => Builtin::Union(keys.at.0),
        Merger::Vote(keys) => Builtin::Vote(keys.at.0),
    })
}

fn topk(keys: TopKKeys, options: &Field<'_>) -> Result<TopK, ConfigError> {
    if let (By::List(_), Some(order)) = (&keys.by, options.get("order")) {
        return Err(order.error(
            "has no effect with a list in `by`, where each field has its own `order`; remove it",
        ));
    }
    let mut by = keys.by.fields(keys.order.0, Texts::ByMajority, options)?;
    mark_texts(&mut [&mut by], keys.text, options)?;

    Ok(TopK {
        at: keys.at.map_or_default(|at| at.0),
        by,
        n: keys.n.0,
        offset: keys.offset.0,
        unique: keys.unique.map(|pointer| pointer.0),
        page: keys.page.map(|keys| page(keys, options)).transpose()?,
        total: keys.total.map_or_default(|total| total.0),
    })
}

pub(super) fn pointers(list: OneOrList<JsonPointer>) -> Vec<Pointer> {
    list.into_vec()
        .into_iter()
        .map(|pointer| pointer.0)
        .collect()
}

fn total(text: &str) -> Option<Total> {
    match text {
        "unchecked" => Some(Total::Unchecked),
        _ => Pointer::parse(text).map(Total::At),
    }
}

fn page(keys: PageKeys, options: &Field<'_>) -> Result<Page, ConfigError> {
    let parameter = |PageParameter(name)| {
        if !keys.body {
            return Ok(Parameter::Query(name));
        }
        Pointer::parse(&name).map(Parameter::Body).ok_or_else(|| {
            options.error(format!(
                "page: `{name}` is not a JSON pointer; begin it with a slash, as in /limit"
            ))
        })
    };
    Ok(Page {
        n: parameter(keys.n)?,
        offset: keys.offset.map(parameter).transpose()?,
        max: keys.max.0,
    })
}

fn parameter_name(text: &str) -> Option<String> {
    (!text.is_empty()).then(|| text.to_owned())
}
