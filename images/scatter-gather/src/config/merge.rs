//! Reads the key `merge` of a route.

mod group;
mod sorting;

use gathering::json::Pointer;
use gathering::merge::builtin::Builtin;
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
/// Describes a place in a JSON document, for error messages.
const POINTER: &str = "a JSON pointer such as /hits";

/// Describes a list of mergers, for error messages.
const MERGERS: &str =
    "mergers with a place in the answer, such as [{topk: …}, {sum: {at: /total}}]";
const TOTAL: &str = "a JSON pointer such as /total, or `unchecked`";
const PARAMETER: &str =
    "the name of a parameter in the URL, such as size, or a place in the JSON body, such as /limit";
/// Highest value for `n`, `offset` and `max`.
const N_MAX: usize = 1_000_000;

/// How the answers of the leaves become one answer.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum MergeConfig {
    /// A merge container gets the answers in this format, and merges them.
    Remote(Target, Format),
    /// A merger of this program merges the answers.
    Builtin(Builtin),
    /// The client gets the results of all shards side by side.
    Raw,
}

/// The format in which the merge container gets the answers.
#[derive(Clone, Copy, Debug, Default, Deserialize, Eq, JsonSchema, PartialEq, Serialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Format {
    /// One JSON document with all answers.
    #[default]
    Json,
    /// A stream with a line of JSON for each answer.
    Ndjson,
    /// A form with a file for each answer.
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

/// A merge container merges the answers.
#[derive(Deserialize, JsonSchema)]
struct ContainerKeys {
    /// URL of the merge container.
    url: Url,
    /// Format in which the merge container gets the answers.
    #[serde(default)]
    format: Format,
}

/// A merger with options.
#[derive(Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
enum Merger {
    /// The entries with the highest values.
    Topk(TopKKeys),
    /// The sum of the numbers at a place.
    Sum(PlaceKeys),
    /// The lowest of the numbers at a place.
    Min(PlaceKeys),
    /// The highest of the numbers at a place.
    Max(PlaceKeys),
    /// The number of entries in the lists at a place.
    Count(PlaceKeys),
    /// The average over all shards, from their sums and counts.
    Avg(AverageKeys),
    /// One entry for each key, with the sums, extremes and averages of its values.
    Group(GroupKeys),
    /// One object, with the sum of the numbers for each name.
    Histogram(PlaceKeys),
    /// Each entry of the lists once.
    SetUnion(PlaceKeys),
    /// The value that most shards have.
    Vote(PlaceKeys),
}

#[derive(Deserialize, JsonSchema)]
struct PlaceKeys {
    /// Place in the answer of a leaf, as a JSON pointer such as `/total`.
    at: Place,
}

#[derive(Deserialize, JsonSchema)]
struct TopKKeys {
    /// Place of the list in the answer of a leaf, such as `/hits`.
    at: Place,
    /// Place of the value by which an entry is sorted, such as `/score`, or a list of fields with their own orders.
    by: By,
    /// Number of entries in the answer.
    n: Number<0, N_MAX>,
    /// Number of entries to skip.
    #[serde(default = "Number::<0, N_MAX>::of::<0>")]
    offset: Number<0, N_MAX>,
    /// `desc` chooses the highest values, and `asc` the lowest. Not allowed beside a list in `by`.
    #[serde(default = "OrderWord::descending")]
    order: OrderWord,
    /// Place in an entry, such as `/id`. Entries that repeat a value there are dropped.
    unique: Option<Place>,
    /// Places in `by` whose texts are compared as texts, even if they look like numbers or timestamps.
    #[serde(default)]
    text: OneOrList<Place>,
    /// Parameters in the URL or in the JSON body with which clients choose a page of the result.
    page: Option<PageKeys>,
    /// Place where a leaf says how many entries it has, or `unchecked`.
    total: Option<TotalPlace>,
}

#[derive(Deserialize, JsonSchema)]
struct PageKeys {
    /// Whether `n` and `offset` are places in the JSON body, and not names in the URL.
    #[serde(default)]
    body: bool,
    /// Parameter for the number of entries: a name in the URL, such as `size`, or a place in the body, such as `/limit`.
    n: PageParameter,
    /// Parameter for the number of entries to skip, such as `from` or `/offset`.
    offset: Option<PageParameter>,
    /// Position of the last entry that clients can get.
    #[serde(default = "Number::<1, N_MAX>::of::<1000>")]
    max: Number<1, N_MAX>,
}

#[derive(Deserialize, JsonSchema)]
struct AverageKeys {
    /// Place of the sum in the answer of a leaf.
    sum: Place,
    /// Place of the count in the answer of a leaf.
    count: Place,
}

scalar!(pub(super) Place(Pointer), POINTER, Pointer::parse);
scalar!(Url(Target), Target::parse);
scalar!(TotalPlace(Total), TOTAL, total);
scalar!(PageParameter(String), PARAMETER, parameter_name);
words!(
    MergeWord(MergeConfig),
    [
        ("concat", MergeConfig::Builtin(Builtin::Concat)),
        (
            "object",
            MergeConfig::Builtin(Builtin::Object(EqualLists::Unspecified))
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

/// Reads a list of mergers. Their results stand at different places of one answer.
fn mergers(field: &Field<'_>, items: &[Field<'_>]) -> Result<MergeConfig, ConfigError> {
    if items.is_empty() {
        return Err(field.unexpected("an empty list", MERGERS));
    }
    let mut mergers = Vec::with_capacity(items.len());
    let mut places: Vec<String> = Vec::new();
    for item in items {
        if !item.is_mapping() {
            return Err(item.invalid_value(MERGERS));
        }
        let merger = builtin(item)?;
        let Some(place) = result_place(&merger) else {
            return Err(item.unexpected("a merger whose result has no place of its own", MERGERS));
        };
        // The place of a whole document is written as `the top level`.
        if !place.starts_with('/') {
            return Err(item.unexpected("a result at the top level", MERGERS));
        }
        // With a slash at the end, /hit is not a part of /hits.
        let place = format!("{place}/");
        let overlaps = |other: &String| place.starts_with(other) || other.starts_with(&place);
        if places.iter().any(overlaps) {
            let found = format!("a second result at {}", place.trim_end_matches('/'));
            return Err(item.unexpected(found, "a place of its own for each result"));
        }
        places.push(place);
        mergers.push(merger);
    }
    Ok(MergeConfig::Builtin(Builtin::Several(mergers)))
}

/// The JSON pointer at which a merger puts its result. `None` if its result is a whole document.
fn result_place(merger: &Builtin) -> Option<String> {
    match merger {
        Builtin::TopK(TopK { at, .. })
        | Builtin::Sum(at)
        | Builtin::Min(at)
        | Builtin::Max(at)
        | Builtin::Count(at)
        | Builtin::Group(Group { at, .. })
        | Builtin::Histogram(at)
        | Builtin::Union(at) => Some(at.to_string()),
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
        options.require("n", "the number of entries in the answer, such as 10")?;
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
            "has no effect beside a list in `by`, where each field has its own `order`; remove it",
        ));
    }
    let mut by = keys.by.fields(keys.order.0, Texts::ByMajority, options)?;
    mark_texts(&mut [&mut by], keys.text, options)?;

    Ok(TopK {
        at: keys.at.0,
        by,
        n: keys.n.0,
        offset: keys.offset.0,
        unique: keys.unique.map(|place| place.0),
        page: keys.page.map(|keys| page(keys, options)).transpose()?,
        total: keys.total.map(|total| total.0).unwrap_or_default(),
    })
}

pub(super) fn pointers(places: OneOrList<Place>) -> Vec<Pointer> {
    places.into_vec().into_iter().map(|place| place.0).collect()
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
                "page: `{name}` is not a place in the JSON body; begin it with a slash, as in /limit"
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
