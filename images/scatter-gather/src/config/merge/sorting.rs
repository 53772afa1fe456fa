//! Reads the keys `by` and `text`, with which `topk` and `group` sort their entries.

use gathering::merge::ranking::{Nulls, Order, SortField, Texts};
use management::ConfigError;
use management::settings::values::OneOrList;
use management::settings::{Field, schema, words};
use schemars::{JsonSchema, json_schema};
use serde::Deserialize;

use super::{JsonPointer, pointers};

/// The value of `by`.
#[derive(Deserialize)]
pub(super) enum By {
    /// A single place.
    Text(JsonPointer),
    /// Fields, the most important one first.
    List(Vec<SortFieldKeys>),
}

schema!(By, |generator| json_schema!({"anyOf": [
    generator.subschema_for::<JsonPointer>(),
    generator.subschema_for::<Vec<SortFieldKeys>>(),
]}));

#[derive(Deserialize, JsonSchema)]
pub(super) struct SortFieldKeys {
    /// JSON pointer to the value within an entry, such as `/score`.
    at: JsonPointer,
    /// `desc` puts the highest value first, and `asc` the lowest.
    order: OrderWord,
    /// Whether entries without a value come `first` or `last`.
    #[serde(default = "NullsWord::last")]
    nulls: NullsWord,
}

words!(
    pub(super) OrderWord(Order),
    [("desc", Order::Descending), ("asc", Order::Ascending)]
);
words!(
    NullsWord(Nulls),
    [("first", Nulls::First), ("last", Nulls::Last)]
);

impl OrderWord {
    pub(super) fn descending() -> Self {
        Self(Order::Descending)
    }
}

impl NullsWord {
    fn last() -> Self {
        Self(Nulls::Last)
    }
}

impl By {
    /// The fields to sort by. `order` and `texts` apply to a single place, and `options` is the mapping with `by`.
    pub(super) fn fields(
        self,
        order: Order,
        texts: Texts,
        options: &Field<'_>,
    ) -> Result<Vec<SortField>, ConfigError> {
        let list = match self {
            Self::Text(pointer) => return Ok(vec![SortField::new(pointer.0, order, texts)]),
            Self::List(list) => list,
        };
        if list.is_empty() {
            let expected = "fields such as [{at: /score, order: desc}, {at: /id, order: asc}]";
            return Err(options.at("by").unexpected("an empty list", expected));
        }

        let fields = list.into_iter().map(|keys| SortField {
            at: keys.at.0,
            order: keys.order.0,
            nulls: keys.nulls.0,
            texts: Texts::ByColumn,
        });
        Ok(fields.collect())
    }
}

/// Applies the key `text` of a merger to all its lists of fields.
pub(super) fn mark_texts(
    lists: &mut [&mut Vec<SortField>],
    text: OneOrList<JsonPointer>,
    options: &Field<'_>,
) -> Result<(), ConfigError> {
    for pointer in pointers(text) {
        let mut is_used = false;
        let fields = lists.iter_mut().flat_map(|fields| fields.iter_mut());
        for field in fields.filter(|field| field.at == pointer) {
            field.texts = Texts::Plain;
            is_used = true;
        }
        if !is_used {
            let expected = "a field that this merger uses in `by`, `min` or `max`";
            return Err(options.at("text").unexpected(pointer.to_string(), expected));
        }
    }
    Ok(())
}
