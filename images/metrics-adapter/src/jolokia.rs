//! Reads the beans of a JVM from a Jolokia agent, and applies the rules for JMX.
//!
//! One request reads the attributes of all beans that fit the patterns of the rules file; the descriptions of the beans
//! are requested once, and again when a bean is new, at most once a minute. Jolokia does not keep the order of
//! composite keys, and returns tables as maps. Source: Jolokia reference manual, protocol version 7.

use std::sync::Arc;
use std::time::{Duration, Instant};

use jmx::{AttributeInfo, Number, ObjectName, Value};
use jmx_rules::{JmxConfig, JvmDetails, Rules, RuntimeProperties, Selection};
use parking_lot::Mutex;
use serde_json::{Map, Value as Json, json};
use tracing::debug;

use crate::config::Remote;
use crate::http_source::{BodyCost, HttpSource};
use crate::memory::{Account, Evicted, Meter, Usage};
use crate::scrape::Scraped;
use crate::scrape_failure::{Failure, parsing};
use descriptions::Descriptions;

mod descriptions;
#[cfg(test)]
mod tests;

/// Minimum interval between two requests for the descriptions of beans.
const LIST_EVERY: Duration = Duration::from_secs(60);
/// A parsed response takes about this many times its length in memory.
const GROWTH: usize = 15;
/// The response with the descriptions is not parsed into a tree, but it is copied while it grows.
const LIST_GROWTH: usize = 2;

/// A JVM with a Jolokia agent.
#[derive(Debug)]
pub struct Jolokia {
    http: HttpSource,
    request: String,
    state: Arc<Mutex<State>>,
    account: Arc<Account>,
    /// The memory of the descriptions, which are given up before any input.
    descriptions_account: Account,
}

#[derive(Debug)]
struct State {
    selection: Selection,
    rules: Rules,
    descriptions: Descriptions,
    listed: Option<Instant>,
}

/// Beans of a response: attributes in the order of their names.
pub type Beans = Vec<(ObjectName, Vec<(String, Value)>)>;

/// Jolokia's agent before version 2.3 serves `/jolokia/`, but responds to `/jolokia` with status 404. Its own client
/// adds the slash too.
fn with_slash(url: &str) -> String {
    let path_end = url.find(['?', '#']).unwrap_or(url.len());
    let (path, rest) = url.split_at(path_end);
    if path.ends_with('/') {
        url.to_owned()
    } else {
        format!("{path}/{rest}")
    }
}

// === impl Jolokia ===

impl Jolokia {
    /// Nothing is connected yet.
    ///
    /// # Errors
    /// The HTTP client cannot be created.
    pub(crate) fn new(
        remote: &Remote,
        rules: &JmxConfig,
        body_bytes_max: usize,
        account: Arc<Account>,
    ) -> anyhow::Result<Self> {
        let selection = Selection::new(rules);
        let state = State {
            rules: Rules::new(rules),
            descriptions: Descriptions::default(),
            listed: None,
            selection,
        };
        let remote = Remote {
            url: with_slash(&remote.url),
            ..remote.clone()
        };
        let request = request(&state.selection);
        let state = Arc::new(Mutex::new(state));
        let descriptions_account = account.for_optional_data();
        let weak = Arc::downgrade(&state);
        descriptions_account.on_eviction(move || {
            if let Some(state) = weak.upgrade()
                && let Some(mut state) = state.try_lock()
            {
                state.descriptions = Descriptions::default();
            }
        });
        Ok(Self {
            http: HttpSource::new(&remote, body_bytes_max)?,
            request,
            state,
            account,
            descriptions_account,
        })
    }

    /// Reads all beans that are wanted.
    ///
    /// # Errors
    /// The agent does not respond, or its response is invalid.
    pub async fn scrape(&self) -> Result<Scraped, Failure> {
        let body = self.post(self.request.clone()).await?;
        let beans = match parsing(move || beans(&body)).await? {
            Ok(beans) => beans,
            Err(failure) => self.read_one_by_one().await.map_err(|_| failure)?,
        };
        let account = Arc::clone(&self.account);
        let count = beans.len();
        parsing(move || account.admit_blocking(count)).await??;

        if self.descriptions_account.ensure_kept().is_err() {
            self.state().descriptions = Descriptions::default();
        }
        let needs_list = self.state().needs_list(&beans);
        if needs_list && let Err(error) = self.list().await {
            debug!(
                %error,
                "reading types and descriptions of attributes failed; trying again in a minute"
            );
        }
        let account = Arc::clone(&self.account);
        let state = Arc::clone(&self.state);
        let scraped = parsing(move || {
            let mut state = state.lock();
            let families = state.apply(beans, &account);
            Ok(Scraped {
                page: None,
                families: families.inspect_err(|_| state.clear_caches())?,
                rules: state.rules.counters(),
            })
        });
        scraped.await?
    }

    /// Frees the results of the rules, unless a scrape is using them.
    pub(crate) fn clear_caches(&self) {
        if let Some(mut state) = self.state.try_lock() {
            state.clear_caches();
        }
    }

    async fn post(&self, json: String) -> Result<Vec<u8>, Failure> {
        let cost = BodyCost {
            account: &self.account,
            growth: GROWTH,
        };
        self.http.post(json, cost).await
    }

    /// Reads each bean by itself, and leaves out beans that Jolokia cannot read.
    ///
    /// Jolokia 2 before November 2025 refuses to read all beans if a single one has an attribute that is NaN, as those
    /// of Kafka's clients have.
    async fn read_one_by_one(&self) -> Result<Beans, Failure> {
        let searches = self.request.replace(r#""read""#, r#""search""#);
        let body = self.post(searches).await?;
        let reads = parsing(move || reads(&body)).await??;
        let body = self.post(reads).await?;
        parsing(move || {
            let mut responses = responses(&body)?;
            responses.retain(|response| response["status"] == 200);
            if responses.is_empty() {
                return Err(Failure("Jolokia can read none of the beans".to_owned()));
            }
            beans_of(&responses)
        })
        .await?
    }

    async fn list(&self) -> Result<(), Failure> {
        self.descriptions_account.begin();
        let result = self.read_descriptions().await;
        let mut state = self.state();
        let result = result.map(|descriptions| state.descriptions = descriptions);
        self.descriptions_account
            .settle(state.descriptions.bytes())?;
        result
    }

    async fn read_descriptions(&self) -> Result<Descriptions, Failure> {
        let cost = BodyCost {
            account: &self.descriptions_account,
            growth: LIST_GROWTH,
        };
        let request = r#"{"type":"list"}"#.to_owned();
        let body = self.http.post(request, cost).await?;
        parsing(move || Descriptions::parse(&body)).await?
    }

    fn state(&self) -> parking_lot::MutexGuard<'_, State> {
        self.state.lock()
    }
}

// === impl State ===

impl State {
    fn needs_list(&mut self, beans: &Beans) -> bool {
        let due = self.listed.is_none_or(|at| at.elapsed() >= LIST_EVERY);
        let unknown = |(name, _): &(ObjectName, _)| self.descriptions.of(name).is_none();
        let needed = due && beans.iter().any(unknown);
        if needed {
            self.listed = Some(Instant::now());
        }
        needed
    }

    fn clear_caches(&mut self) {
        self.rules.clear_cache();
        self.selection.retain(&[]);
    }

    fn apply(
        &mut self,
        beans: Beans,
        account: &Account,
    ) -> Result<Vec<exposition::Family>, Evicted> {
        let details = JvmDetails {
            properties: runtime_properties(&beans).unwrap_or_default(),
            ..JvmDetails::default()
        };
        let mut scrape = self.rules.scrape();
        let mut meter = Meter::new(account, Usage::default(), beans.len())?;
        for (name, values) in beans {
            if !self.selection.wants_bean(&name) {
                continue;
            }
            let known = self.descriptions.of(&name);
            let info = |attribute: &str| {
                known
                    .and_then(|infos| infos.get(attribute))
                    .cloned()
                    .unwrap_or_else(|| AttributeInfo {
                        name: attribute.to_owned(),
                        declared: String::new(),
                        description: attribute.to_owned(),
                        readable: true,
                    })
            };
            let pairs: Vec<(AttributeInfo, Value)> = values
                .into_iter()
                .map(|(attribute, value)| (info(&attribute), value))
                .filter(|(info, _)| self.selection.wants_attribute(&name, info))
                .collect();
            let pairs: Vec<(&AttributeInfo, &Value)> =
                pairs.iter().map(|(info, value)| (info, value)).collect();
            scrape.bean(&name, &pairs);
            meter.count(&mut scrape);
        }
        meter.finish()?;
        scrape.jvm_details(&details);
        Ok(scrape.finish())
    }
}

fn runtime_properties(beans: &Beans) -> Option<RuntimeProperties> {
    let (_, attributes) = beans
        .iter()
        .find(|(name, _)| name.as_str() == "java.lang:type=Runtime")?;
    let (_, properties) = attributes
        .iter()
        .find(|(name, _)| name == "SystemProperties")?;
    Some(RuntimeProperties::new(properties))
}

/// A request with a read for each pattern.
fn request(selection: &Selection) -> String {
    let queries = selection.queries();
    let patterns = queries
        .iter()
        .map(|pattern| pattern.as_ref().map_or("*:*", ObjectName::as_str));
    Json::from_iter(patterns.map(read)).to_string()
}

/// A request with a read for each bean that a search has found.
fn reads(body: &[u8]) -> Result<String, Failure> {
    let responses = responses(body)?;
    let reads: Vec<Json> = responses
        .iter()
        .filter_map(|response| response["value"].as_array())
        .flatten()
        .filter_map(Json::as_str)
        .map(read)
        .collect();
    if reads.is_empty() {
        return Err(Failure("Jolokia has found no beans".to_owned()));
    }
    Ok(Json::from(reads).to_string())
}

/// Reads the attributes of a bean, or of all beans that a pattern matches. The defaults of these options differ between
/// versions.
fn read(mbean: &str) -> Json {
    json!({
        "type": "read",
        "mbean": mbean,
        "config": {
            "ignoreErrors": "true",
            "canonicalNaming": "false",
            "serializeLong": "number",
        },
    })
}

/// Parses the response to a list of reads. A bean that several patterns match is returned once.
///
/// # Errors
/// The response is invalid, or has an error. A pattern that matches no bean is not an error.
pub fn beans(body: &[u8]) -> Result<Beans, Failure> {
    beans_of(&responses(body)?)
}

/// Parses the responses to all parts of a bulk request.
fn responses(body: &[u8]) -> Result<Vec<Json>, Failure> {
    let response = serde_json::from_slice(&crate::json::sanitize(body).0)
        .map_err(|error| Failure(format!("the response is not from Jolokia: {error}")))?;
    match response {
        Json::Array(responses) => Ok(responses),
        // All parts are refused together.
        response if response["error"].is_string() => Ok(vec![response]),
        _ => Err(Failure(
            "the response is not from Jolokia: expected a JSON list".to_owned(),
        )),
    }
}

fn beans_of(responses: &[Json]) -> Result<Beans, Failure> {
    let mut beans = Beans::new();
    let mut seen = std::collections::HashSet::new();
    let mut add = |name: &str, attributes: &Map<String, Json>| {
        let Ok(name) = ObjectName::parse(name) else {
            return;
        };
        if seen.insert(name.clone()) {
            let values = attributes
                .iter()
                .map(|(name, it)| (name.clone(), value(it)))
                .collect();
            beans.push((name, values));
        }
    };
    for response in responses {
        let status = response["status"].as_u64().unwrap_or(0);
        let requested = response["request"]["mbean"].as_str().unwrap_or_default();
        match (&response["value"], status) {
            (Json::Object(found), 200) if is_pattern(requested) => {
                for (name, attributes) in found {
                    if let Json::Object(attributes) = attributes {
                        add(name, attributes);
                    }
                }
            }
            (Json::Object(attributes), 200) => add(requested, attributes),
            // A pattern that fits nothing.
            (_, 404) => {}
            _ => {
                let error = response["error"]
                    .as_str()
                    .unwrap_or("the response has no value");
                let error: String = error.chars().take(200).collect();
                return Err(Failure(format!(
                    "Jolokia responded with status {status}: {error}"
                )));
            }
        }
    }
    Ok(beans)
}

/// Whether a name has a wildcard outside quotes.
fn is_pattern(name: &str) -> bool {
    let mut quoted = false;
    let mut bytes = name.bytes();
    while let Some(byte) = bytes.next() {
        match byte {
            b'"' => quoted = !quoted,
            b'\\' if quoted => {
                bytes.next();
            }
            b'*' | b'?' if !quoted => return true,
            _ => {}
        }
    }
    false
}

fn value(json: &Json) -> Value {
    match json {
        Json::Null => Value::Null,
        Json::Bool(value) => Value::Boolean(*value),
        Json::Number(number) => Value::Number(match (number.as_i64(), number.as_u64()) {
            (Some(value), _) => Number::Integer(value),
            (None, Some(value)) => Number::Big(value.to_string()),
            _ => Number::Double(number.as_f64().unwrap_or(f64::NAN)),
        }),
        Json::String(text) => Value::Text(text.clone()),
        Json::Array(_) => Value::Array,
        Json::Object(members) => Value::composite(
            members
                .iter()
                .map(|(key, it)| (key.clone(), value(it)))
                .collect(),
        ),
    }
}
