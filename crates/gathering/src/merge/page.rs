//! Lets clients choose a page of a sorted result, by parameters in the URL of their request.

use std::collections::BTreeMap;

use super::builtin::Builtin;
use super::topk::TopK;
use crate::query;

/// Names of the parameters, and their limit.
#[derive(Clone, Debug, PartialEq)]
pub struct Page {
    /// Parameter with the number of entries.
    pub n: String,
    /// Parameter with the number of entries to skip.
    pub offset: Option<String>,
    /// Greatest sum of both.
    pub max: usize,
}

/// The page that a client has chosen.
pub struct ChosenPage {
    /// The merger of the route, with the size and the offset of this page.
    pub merger: Builtin,
    /// The query for the leaves: each of them has to send all entries up to the end of the page.
    pub query: String,
    /// Names of the parameters with which clients choose the page.
    pub names: Vec<String>,
}

// === impl Builtin ===

impl Builtin {
    /// The merger for the page that a request asks for. `None` if clients cannot choose.
    ///
    /// # Errors
    /// The parameters are invalid.
    pub fn paged(&self, query: &str) -> Result<Option<ChosenPage>, String> {
        let mergers = match self {
            Self::Several(mergers) => mergers.as_slice(),
            merger => std::slice::from_ref(merger),
        };
        if !mergers
            .iter()
            .any(|it| matches!(it, Self::TopK(TopK { page: Some(_), .. })))
        {
            return Ok(None);
        }

        let mut merger = self.clone();
        let mergers = match &mut merger {
            Self::Several(mergers) => mergers.as_mut_slice(),
            merger => std::slice::from_mut(merger),
        };
        let mut names = Vec::new();
        let mut ends = BTreeMap::<String, usize>::new();
        for merger in mergers {
            let Self::TopK(TopK {
                n,
                offset,
                page: Some(page),
                ..
            }) = merger
            else {
                continue;
            };
            *n = number(query, Some(&page.n))?.unwrap_or(*n);
            *offset = number(query, page.offset.as_ref())?.unwrap_or(*offset);
            let end = n.saturating_add(*offset);
            if end > page.max {
                return Err(format!(
                    "the request asks for entries up to number {end}, and this route gives the \
                     first {} at most",
                    page.max
                ));
            }

            // If several mergers share a parameter, the leaves must send enough for the longest page.
            let longest = ends.entry(page.n.clone()).or_default();
            *longest = end.max(*longest);
            names.push(page.n.clone());
            names.extend(page.offset.clone());
        }

        let others = query::without(query, &names);
        let wanted = form_urlencoded::Serializer::new(String::new())
            .extend_pairs(ends.iter().map(|(name, end)| (name, end.to_string())))
            .finish();
        let query = query::joined([others.as_str(), &wanted]);
        Ok(Some(ChosenPage {
            merger,
            query,
            names,
        }))
    }
}

/// The value of a parameter, if the request has it.
fn number(query: &str, name: Option<&String>) -> Result<Option<usize>, String> {
    let Some((name, text)) = name.and_then(|name| Some((name, query::value(query, name)?))) else {
        return Ok(None);
    };
    let number = text.trim().parse().map(Some);
    number.map_err(|_| {
        format!("invalid parameter {name}: found `{text}`, expected a whole number such as 10")
    })
}
