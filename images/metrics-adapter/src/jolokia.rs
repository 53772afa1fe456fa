//! Reads the beans of a JVM from a Jolokia agent, and applies the rules for JMX.
//!
//! One request reads the attributes of all beans that fit the patterns of the rules file; the descriptions of the beans
//! are requested once, and again when a bean is new, at most once a minute. Jolokia does not keep the order of
//! composite keys, and returns tables as maps. Source: Jolokia reference manual, protocol version 7.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use jmx::{AttributeInfo, Number, ObjectName, Value};
use jmx_rules::{JmxConfig, JvmDetails, Rules, RuntimeProperties, Selection};
use parking_lot::Mutex;
use serde_json::{Map, Value as Json, json};
use tracing::debug;

use crate::config::Remote;
use crate::http_source::{BodyCost, HttpSource};
use crate::memory::{Account, Evicted, Usage};
use crate::scrape::Scraped;
use crate::scrape_failure::Failure;

#[cfg(test)]
mod tests;

/// Minimum interval between two requests for the descriptions of beans.
const LIST_EVERY: Duration = Duration::from_secs(60);
/// A parsed response takes about this many times its length in memory.
const GROWTH: usize = 15;
/// The descriptions of beans take about this many times the length of their response.
const INFOS_GROWTH: usize = 3;

/// A JVM with a Jolokia agent.
#[derive(Debug)]
pub struct Jolokia {
    http: HttpSource,
    request: String,
    state: Arc<Mutex<State>>,
    account: Arc<Account>,
}

#[derive(Debug)]
struct State {
    selection: Selection,
    rules: Rules,
    infos: Infos,
    /// Estimated memory of `infos`.
    infos_bytes: usize,
    listed: Option<Instant>,
}

/// Descriptions of attributes, by canonical name of the bean and name of the attribute.
type Infos = HashMap<String, HashMap<String, AttributeInfo>>;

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
            infos: Infos::new(),
            infos_bytes: 0,
            listed: None,
            selection,
        };
        let remote = Remote {
            url: with_slash(&remote.url),
            ..remote.clone()
        };
        Ok(Self {
            http: HttpSource::new(&remote, body_bytes_max)?,
            request: request(&state.selection),
            state: Arc::new(Mutex::new(state)),
            account,
        })
    }

    /// Reads all beans that are wanted.
    ///
    /// # Errors
    /// The agent does not respond, or its response is invalid.
    pub async fn scrape(&self) -> Result<Scraped, Failure> {
        let body = self.post(self.request.clone()).await?;
        let beans = match self.account.run(move || beans(&body)).await? {
            Ok(beans) => beans,
            Err(failure) => self.read_one_by_one().await.map_err(|_| failure)?,
        };
        let needs_list = self.state().needs_list(&beans);
        if needs_list && let Err(error) = self.list().await {
            debug!(
                %error,
                "reading types and descriptions of attributes failed; trying again in a minute"
            );
        }
        let account = Arc::clone(&self.account);
        let state = Arc::clone(&self.state);
        let scraped = self.account.run(move || {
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

    /// Frees all that is known about the beans, unless a scrape is using it.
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
        let reads = self.account.run(move || reads(&body)).await??;
        let body = self.post(reads).await?;
        self.account
            .run(move || {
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
        let body = self.post(r#"{"type":"list"}"#.to_owned()).await?;
        let infos_bytes = body.len() * INFOS_GROWTH;
        let infos = self.account.run(move || infos(&body)).await??;

        let mut state = self.state();
        state.infos = infos;
        state.infos_bytes = infos_bytes;
        Ok(())
    }

    fn state(&self) -> parking_lot::MutexGuard<'_, State> {
        self.state.lock()
    }
}

// === impl State ===

impl State {
    fn needs_list(&mut self, beans: &Beans) -> bool {
        let due = self.listed.is_none_or(|at| at.elapsed() >= LIST_EVERY);
        let unknown = |(name, _): &(ObjectName, _)| !self.infos.contains_key(&name.canonical());
        let needed = due && beans.iter().any(unknown);
        if needed {
            self.listed = Some(Instant::now());
        }
        needed
    }

    fn clear_caches(&mut self) {
        self.rules.clear_cache();
        self.selection.retain(&[]);
        self.infos = Infos::new();
        self.infos_bytes = 0;
        // The descriptions can change types and names, so the next scrape must not do without them.
        self.listed = None;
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
        for (name, values) in beans {
            if !self.selection.wants_bean(&name) {
                continue;
            }
            let known = self.infos.get(&name.canonical());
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

            let mut usage = Usage::of_rules(scrape.size());
            usage.kept += self.infos_bytes;
            account.charge_blocking(usage)?;
        }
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

/// Parses the descriptions of all beans. The path of an attribute is: domain, properties, `attr`, name. There are its
/// `type`, `desc` and `rw`.
fn infos(body: &[u8]) -> Result<Infos, Failure> {
    let wrong = |error: String| {
        Failure(format!(
            "reading the list of beans from Jolokia failed: {error}"
        ))
    };
    let response: Json = serde_json::from_slice(body).map_err(|error| wrong(error.to_string()))?;
    let Json::Object(domains) = &response["value"] else {
        return Err(wrong("the response has no value".to_owned()));
    };
    let mut infos = Infos::new();
    for (domain, beans) in domains {
        for (properties, bean) in beans.as_object().into_iter().flatten() {
            let Ok(name) = ObjectName::parse(&format!("{domain}:{properties}")) else {
                continue;
            };
            let attributes =
                bean["attr"]
                    .as_object()
                    .into_iter()
                    .flatten()
                    .map(|(attribute, metadata)| {
                        let text =
                            |key: &str| metadata[key].as_str().unwrap_or_default().to_owned();
                        let info = AttributeInfo {
                            name: attribute.clone(),
                            declared: text("type"),
                            description: text("desc"),
                            readable: true,
                        };
                        (attribute.clone(), info)
                    });
            infos.insert(name.canonical(), attributes.collect());
        }
    }
    Ok(infos)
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
