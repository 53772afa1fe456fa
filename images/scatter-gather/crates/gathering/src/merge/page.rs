//! Lets clients choose a page of a sorted result, by parameters in the URL or in the JSON body of their request.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::slice;

use bytes::Bytes;

use super::builtin::Builtin;
use super::topk::{Page, Parameter, TopK};
use crate::decimal::Decimal;
use crate::json::{Json, Pointer, describe, is_null, without_bom};
use crate::query;
use crate::record::check_json;

/// Why the page that a request asks for is refused, as a message for the client.
#[derive(Debug, Eq, PartialEq, thiserror::Error)]
#[error("{0}")]
pub struct InvalidPage(String);

/// The page that a client has chosen.
pub struct ChosenPage {
    /// The merger of the route, with the size and the offset of this page.
    pub merger: Builtin,
    /// The query for the leaves: each of them has to send all entries up to the end of the page.
    pub query: String,
    /// The body for the leaves, if the route reads the page from it.
    pub body: Option<Bytes>,
    /// Names of the parameters in the URL with which clients choose the page.
    pub names: Vec<String>,
}

/// The parts of a request that can choose a page. They are read, and then changed for the leaves.
struct Request<'r> {
    query: String,
    /// `None` if the route has no parameter in the body.
    body: Option<Cow<'r, str>>,
}

// === impl Builtin ===

impl Builtin {
    /// Whether clients choose a page in the body of their request. [`Builtin::paged`] then needs it decompressed.
    pub fn has_page_in_body(&self) -> bool {
        self.pages()
            .flat_map(Page::parameters)
            .any(|parameter| matches!(parameter, Parameter::Body(_)))
    }

    /// The merger for the page that a request selects. `None` if clients cannot choose.
    ///
    /// # Errors
    /// The parameters are invalid.
    pub fn paged(&self, query: &str, body: &Bytes) -> Result<Option<ChosenPage>, InvalidPage> {
        if self.pages().next().is_none() {
            return Ok(None);
        }
        let body = without_bom(body);
        let document = self.has_page_in_body().then(|| json_body(&body));
        let mut request = Request {
            query: query.to_owned(),
            body: document.transpose()?,
        };

        let mut merger = self.clone();
        let mergers = match &mut merger {
            Self::Several(mergers) => mergers.as_mut_slice(),
            merger => slice::from_mut(merger),
        };
        let mut ends = BTreeMap::<Parameter, usize>::new();
        let mut chosen = Vec::new();
        for merger in mergers.iter_mut() {
            let Self::TopK(topk) = merger else {
                continue;
            };
            if let Some((size, end)) = request.choose_page(topk)? {
                // If several mergers share a parameter, the leaves must send enough for the longest page.
                let longest = ends.entry(size).or_default();
                *longest = end.max(*longest);
            }
            if let Some(page) = &topk.page {
                chosen.extend(page.parameters().cloned().zip([topk.n, topk.offset]));
            }
        }
        for merger in mergers {
            if let Self::Keep(at) = merger
                && let Some((parameter, chosen)) = chosen
                    .iter()
                    .find(|(parameter, _)| parameter.has_name_of(at))
            {
                *merger = Self::KeepPage {
                    at: at.clone(),
                    sent: ends.get(parameter).copied().unwrap_or(0),
                    chosen: *chosen,
                };
            }
        }

        let mut names = Vec::new();
        for parameter in self.pages().flat_map(Page::parameters) {
            match parameter {
                Parameter::Query(name) => names.push(name.clone()),
                // The leaves must skip nothing. The size is set below.
                Parameter::Body(at) if request.in_body(at).is_some() => {
                    request.set_in_body(at, 0)?
                }
                Parameter::Body(_) => {}
            }
        }
        request.query = query::without(query, &names);
        for (size, end) in &ends {
            request.add(size, *end)?;
        }
        Ok(Some(ChosenPage {
            merger,
            query: request.query,
            body: request.body.map(|body| body.into_owned().into()),
            names,
        }))
    }

    fn pages(&self) -> impl Iterator<Item = &Page> {
        self.parts().iter().filter_map(|merger| match merger {
            Self::TopK(topk) => topk.page.as_ref(),
            _ => None,
        })
    }
}

// === impl Page ===

impl Parameter {
    fn has_name_of(&self, member: &Pointer) -> bool {
        match self {
            Self::Query(name) => member.name().as_deref() == Some(name),
            Self::Body(at) => member.name() == at.name(),
        }
    }
}

impl Page {
    fn parameters(&self) -> impl Iterator<Item = &Parameter> {
        std::iter::once(&self.n).chain(&self.offset)
    }
}

// === impl Request ===

impl Request<'_> {
    /// Gives a merger the size and the offset that the client has chosen, and returns the parameter for the size with
    /// the end of this page. `None` if the merger has no `page`.
    fn choose_page(&self, topk: &mut TopK) -> Result<Option<(Parameter, usize)>, InvalidPage> {
        let Some(page) = &topk.page else {
            return Ok(None);
        };
        topk.n = self.number(&page.n)?.unwrap_or(topk.n);
        if let Some(offset) = &page.offset {
            topk.offset = self.number(offset)?.unwrap_or(topk.offset);
        }

        let end = topk.n.saturating_add(topk.offset);
        if end > page.max {
            return Err(InvalidPage(format!(
                "the request asks for entries up to number {end}, and this route gives the first {} \
                 at most",
                page.max
            )));
        }
        Ok(Some((page.n.clone(), end)))
    }

    /// The value of a parameter, if the request has it.
    fn number(&self, parameter: &Parameter) -> Result<Option<usize>, InvalidPage> {
        match parameter {
            Parameter::Query(name) => self.number_in_query(name),
            Parameter::Body(at) => self.number_in_body(at),
        }
    }

    fn number_in_query(&self, name: &str) -> Result<Option<usize>, InvalidPage> {
        let Some(text) = query::value(&self.query, name) else {
            return Ok(None);
        };
        let number = text.trim().parse().map(Some);
        number.map_err(|_| {
            InvalidPage(format!(
                "invalid parameter {name}: found `{text}`, expected a whole number such as 10"
            ))
        })
    }

    fn number_in_body(&self, at: &Pointer) -> Result<Option<usize>, InvalidPage> {
        // Servers such as Elasticsearch read the same name from the URL too, and would send another page.
        let name = at.name().unwrap_or_default();
        if query::value(&self.query, &name)
            .is_some_and(|text| Decimal::of_text(text.trim()).is_some())
        {
            return Err(InvalidPage(format!(
                "the URL of the request has the parameter `{name}`, and this route reads the page only \
                 from the body; move the number to {at} there"
            )));
        }

        let Some(value) = self.in_body(at) else {
            return Ok(None);
        };
        // Some programs write numbers in quotes, and others write all numbers with a fraction.
        let digits = value.get().trim_matches('"');
        let number = digits.trim_suffix(".0").parse();
        number.map(Some).map_err(|_| {
            InvalidPage(format!(
                "invalid value at {at} in the body of the request: found {}, expected a whole number \
                 such as 10",
                describe(Some(value))
            ))
        })
    }

    /// The value at a place of the body. `null` counts as missing.
    fn in_body(&self, at: &Pointer) -> Option<Json<'_>> {
        at.of(Json::valid(self.body.as_ref()?))
            .filter(|value| !is_null(*value))
    }

    /// Adds a parameter to the query, or sets it in the body.
    fn add(&mut self, parameter: &Parameter, number: usize) -> Result<(), InvalidPage> {
        match parameter {
            Parameter::Query(name) => {
                let mut pair = form_urlencoded::Serializer::new(String::new());
                let pair = pair.append_pair(name, &number.to_string()).finish();
                self.query = query::joined([self.query.as_str(), &pair]);
                Ok(())
            }
            Parameter::Body(at) => self.set_in_body(at, number),
        }
    }

    fn set_in_body(&mut self, at: &Pointer, number: usize) -> Result<(), InvalidPage> {
        let body = self.body.as_ref();
        let body = body.and_then(|body| at.set(Json::valid(body), &number.to_string()));
        let body = body.ok_or_else(|| {
            InvalidPage(format!(
                "the body of the request has no JSON object that can hold the size of the page at {at}"
            ))
        })?;
        self.body = Some(Cow::Owned(body));
        Ok(())
    }
}

fn json_body(body: &[u8]) -> Result<Cow<'_, str>, InvalidPage> {
    check_json(body).map(|json| json.get().into()).map_err(|reason| {
        InvalidPage(format!(
            "this route reads the page from a JSON body, and the body of the request cannot be read: {reason}"
        ))
    })
}
