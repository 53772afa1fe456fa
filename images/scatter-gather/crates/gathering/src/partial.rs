//! Reads from a JSON response whether its leaf marks it as partial.

use memchr::memmem;

use crate::json::{Json, Pointer, is_truthy, member};

/// The members with which the leaves of a route mark a response as partial.
#[derive(Clone, Debug, Default, PartialEq)]
pub enum PartialMarks {
    /// The members of Elasticsearch and OpenSearch, in a response that has `_shards`.
    #[default]
    Elasticsearch,
    /// The members that the route lists.
    At(Vec<Pointer>),
}

impl PartialMarks {
    /// The first mark that has a value such as `true` or 3 in a JSON response.
    pub fn find(&self, body: &[u8]) -> Option<Pointer> {
        // Most responses are not parsed.
        let may_have_mark = match self {
            Self::Elasticsearch => memmem::find(body, b"\"_shards\"").is_some(),
            Self::At(pointers) => !pointers.is_empty(),
        };
        if !may_have_mark {
            return None;
        }

        let document = Json::of_body(body)?;
        let is_set = |pointer: &Pointer| pointer.of(document).is_some_and(is_truthy);
        match self {
            Self::Elasticsearch => {
                member(document, "_shards")?;
                ["/timed_out", "/_shards/failed"]
                    .into_iter()
                    .filter_map(Pointer::parse)
                    .find(is_set)
            }
            Self::At(pointers) => pointers.iter().find(|pointer| is_set(pointer)).cloned(),
        }
    }
}
