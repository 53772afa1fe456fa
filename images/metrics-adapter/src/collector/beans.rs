//! Remembers the beans of a JVM and their attributes between scrapes.

mod places;

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Instant;

use jmx_rules::Selection;
use places::AttributeIndex;

use jmx::session::{BeanRequest, Session, SessionError};
use jmx::{AttributeInfo, ObjectName, Value};

use crate::memory::Usage;

/// At each scrape, the attributes of one bean in this many are read again.
const REFRESH_SHARE: u64 = 200;

/// Maximum number of beans that returned no attributes and are queried again in one scrape: each may cost a connection.
const RETRIES_MAX: usize = 20;

/// Maximum memory of the attributes of all beans.
const INFOS_BYTES_MAX: usize = 256 << 20;

/// Maximum number of lists that are compared with a new one, see [`Shared`].
const SHARED_MAX: usize = 32;

/// Estimated memory of a known bean, without its name and attributes.
const BEAN_BYTES: usize = 256;

/// Estimated memory of a value that an additional connection has read ahead.
const VALUE_BYTES: usize = 96;

/// Receives the attributes of a bean.
pub(super) type OnBean<'a> = dyn FnMut(&ObjectName, &[(&AttributeInfo, &Value)]) + 'a;

/// Known beans, and those of the current scrape in the order of the server.
#[derive(Debug, Default)]
pub(super) struct Beans {
    known: HashMap<ObjectName, Bean>,
    names: Vec<ObjectName>,
    scrape: u64,
}

#[derive(Debug, Default)]
struct Bean {
    infos: Arc<Vec<AttributeInfo>>,
    /// Names of the attributes that are read.
    wanted: Arc<Vec<String>>,
    /// Index in `infos` of each attribute that is read.
    places: Arc<Vec<usize>>,
    /// Estimated memory of `infos`, in bytes.
    bytes: usize,
    /// Scrape in which it was last listed.
    listed: u64,
    /// Scrape in which its attributes must be requested again.
    due: u64,
    /// Number of consecutive failures to list the bean's attributes.
    failures: u32,
    /// Number of attributes in the bean's last reply. If it changes, the bean may have been replaced.
    last_count: Option<usize>,
    stale: bool,
}

/// Lets beans have equal lists in common. Beans of the same Java class have the same attributes, and there may be
/// thousands of them.
#[derive(Debug, Default)]
struct Shared<T>(Vec<Arc<T>>);

/// The attributes that are read of several beans, see [`Bean::select`].
#[derive(Debug, Default)]
struct SharedSelections {
    names: Shared<Vec<String>>,
    places: Shared<Vec<usize>>,
}

/// The result of reading the attributes of a bean.
#[derive(Debug, Default)]
struct ReadResult {
    /// Number of attributes in the reply.
    count: usize,
    /// Whether some attributes are unusable, and will not be requested again.
    learnt: bool,
}

/// Queries the names of beans. What one query has found is of no use if another one fails.
pub(super) fn names(
    session: &mut Session,
    queries: &[Option<ObjectName>],
    deadline: Instant,
) -> Result<Vec<ObjectName>, SessionError> {
    let mut found = Vec::new();
    for query in queries {
        found.append(&mut session.names(query.as_ref(), deadline)?);
    }
    Ok(found)
}

// === impl Beans ===

impl Beans {
    pub(super) fn len(&self) -> usize {
        self.known.len()
    }

    pub(super) fn clear(&mut self) {
        self.known = HashMap::new();
        self.names = Vec::new();
    }

    /// The memory for knowing these beans and for reading their values.
    pub(super) fn usage(&self) -> Usage {
        let mut usage = Usage::default();
        for (name, bean) in &self.known {
            let bean_bytes = BEAN_BYTES + 2 * name.as_str().len();
            usage.kept += bean_bytes + bean.bytes / Arc::strong_count(&bean.infos);
            usage.transient += bean_bytes + bean.wanted.len() * VALUE_BYTES;
        }
        usage
    }

    /// Takes the present [`names`], and lists the attributes of beans that are new or due.
    pub(super) fn renew(
        &mut self,
        session: &mut Session,
        found: Vec<ObjectName>,
        selection: &mut Selection,
        deadline: Instant,
    ) -> Result<(), SessionError> {
        self.scrape += 1;
        let scrape = self.scrape;
        self.names.clear();
        let mut outdated = Vec::new();
        for name in found {
            match self.known.get_mut(&name) {
                // Found by an earlier query, too.
                Some(bean) if bean.listed == scrape => continue,
                Some(bean) => bean.listed = scrape,
                None if selection.wants_bean(&name) => {
                    self.known.insert(name.clone(), Bean::unknown(scrape));
                    outdated.push(name.clone());
                }
                None => continue,
            }
            self.names.push(name);
        }
        let before = self.known.len();
        self.known.retain(|_, bean| bean.listed == scrape);
        if self.known.len() < before {
            selection.retain(&self.names);
        }
        // New beans come first, so that even a scrape that fails later makes progress.
        outdated.append(&mut self.due());
        self.read_infos(session, &outdated, selection, deadline)
    }

    /// Lists the attributes of beans.
    fn read_infos(
        &mut self,
        session: &mut Session,
        outdated: &[ObjectName],
        selection: &Selection,
        deadline: Instant,
    ) -> Result<(), SessionError> {
        if outdated.is_empty() {
            return Ok(());
        }
        let scrape = self.scrape;
        let mut bytes: usize = self.known.values().map(|bean| bean.bytes).sum();
        let mut names = outdated.iter();
        let mut shared_infos = Shared::default();
        let mut shared_selections = SharedSelections::default();
        let outcome = session.each_info(outdated, deadline, &mut |infos| {
            let Some((name, bean)) = names
                .next()
                .and_then(|name| Some((name, self.known.get_mut(name)?)))
            else {
                return;
            };
            bytes -= std::mem::take(&mut bean.bytes);
            bean.last_count = None;
            bean.stale = false;
            let size = infos
                .as_ref()
                .map_or(0, |infos| infos.iter().map(info_bytes).sum());
            match infos {
                Ok(infos) if bytes + size <= INFOS_BYTES_MAX => {
                    bean.infos = shared_infos.share(infos);
                    bean.bytes = size;
                    bean.failures = 0;
                    bytes += size;
                    bean.due = scrape + REFRESH_SHARE;
                }
                // Sooner than usual at first.
                _ => {
                    bean.infos = Arc::default();
                    bean.due = scrape + (1 << bean.failures.min(16)).min(REFRESH_SHARE);
                    bean.failures += 1;
                }
            }
            bean.select(name, selection, &mut shared_selections);
        });
        outcome.inspect_err(|_| {
            // Beans without attributes would otherwise count as known.
            for name in names {
                if self
                    .known
                    .get(name)
                    .is_some_and(|bean| bean.due == Bean::NEVER)
                {
                    self.known.remove(name);
                }
            }
        })
    }

    /// Reads the values of all wanted attributes.
    pub(super) fn read(
        &mut self,
        session: &mut Session,
        selection: &mut Selection,
        deadline: Instant,
        each: &mut OnBean<'_>,
    ) -> Result<(), SessionError> {
        let mut beans = Vec::with_capacity(self.names.len());
        let mut wanted = Vec::with_capacity(self.names.len());
        for name in &self.names {
            if let Some(bean) = self.known.get(name).filter(|bean| !bean.wanted.is_empty()) {
                beans.push(bean);
                wanted.push(BeanRequest {
                    name,
                    attributes: &bean.wanted,
                });
            }
        }
        let mut results: Vec<ReadResult> = wanted.iter().map(|_| ReadResult::default()).collect();
        session.values(&wanted, deadline, &mut |index, result| {
            let Ok(values) = result else { return };
            let bean: &Bean = beans[index];
            let mut attributes = Vec::with_capacity(values.len().min(bean.wanted.len()));
            let mut places = AttributeIndex::new(&bean.wanted);
            for (name, value) in &values {
                if let Some(place) = places.find(name) {
                    attributes.push((&bean.infos[bean.places[place]], value));
                }
            }
            let name = wanted[index].name;
            each(name, &attributes);
            let learnt = selection.learn(name, &attributes);
            results[index] = ReadResult {
                count: values.len(),
                learnt,
            };
        })?;
        let names: Vec<ObjectName> = wanted.iter().map(|bean| bean.name.clone()).collect();
        let mut shared_selections = SharedSelections::default();
        for (name, ReadResult { count, learnt }) in names.into_iter().zip(results) {
            let Some(bean) = self.known.get_mut(&name) else {
                continue;
            };
            // A bean that was registered again may have other attributes, or none that can be read.
            bean.stale = bean.last_count.is_some_and(|before| before != count);
            bean.last_count = Some(count);
            if learnt {
                bean.select(&name, selection, &mut shared_selections);
                bean.last_count = None;
            }
        }
        Ok(())
    }

    /// Beans whose list of attributes must be read again: all beans with an unexpected reply, and of the others some
    /// that have waited longest.
    fn due(&self) -> Vec<ObjectName> {
        let mut refresh = self.known.len() / REFRESH_SHARE as usize + 1;
        let mut retries = RETRIES_MAX;
        let mut due: Vec<(bool, u64, &ObjectName)> = self
            .known
            .iter()
            .filter(|(_, bean)| bean.stale || bean.due <= self.scrape)
            .map(|(name, bean)| (bean.stale, bean.due, name))
            .collect();
        due.sort_unstable_by_key(|(stale, due, _)| (!stale, *due));
        due.retain(|(stale, _, name)| {
            let failed = self.known.get(*name).is_some_and(|bean| bean.failures > 0);
            let left = if failed { &mut retries } else { &mut refresh };
            let take = *stale || *left > 0;
            *left = left.saturating_sub(usize::from(!stale));
            take
        });
        due.into_iter().map(|(.., name)| name.clone()).collect()
    }
}

/// Estimates the memory of an attribute's info.
fn info_bytes(info: &AttributeInfo) -> usize {
    size_of::<AttributeInfo>() + info.name.len() + info.declared.len() + info.description.len()
}

// === impl Bean ===

impl Bean {
    /// The list of attributes was never read, and is about to be.
    const NEVER: u64 = u64::MAX;

    fn unknown(scrape: u64) -> Self {
        Self {
            listed: scrape,
            due: Self::NEVER,
            ..Self::default()
        }
    }

    /// Chooses the attributes that are read.
    fn select(&mut self, name: &ObjectName, selection: &Selection, shared: &mut SharedSelections) {
        let mut wanted = Vec::new();
        let mut places = Vec::new();
        for (place, info) in self.infos.iter().enumerate() {
            if selection.wants_attribute(name, info) {
                wanted.push(info.name.clone());
                places.push(place);
            }
        }
        self.wanted = shared.names.share(wanted);
        self.places = shared.places.share(places);
    }
}

// === impl Shared ===

impl<T: PartialEq> Shared<T> {
    /// Returns an equal list that another bean has, or else this one.
    fn share(&mut self, list: T) -> Arc<T> {
        if let Some(known) = self.0.iter().find(|known| ***known == list) {
            return Arc::clone(known);
        }
        if self.0.len() == SHARED_MAX {
            self.0.clear();
        }
        let list = Arc::new(list);
        self.0.push(Arc::clone(&list));
        list
    }
}
