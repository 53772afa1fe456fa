//! Puts the families of sources on a page. The page's own families come first, and the earlier source wins a conflict.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::text::Lines;
use super::{Family, INPUT, Part, Sample, Source, Type};
use crate::labels::{self, Labels, push_pair};
use crate::{Format, Header, Kind, Page, State, text};

/// The families of sources that are not written yet.
#[derive(Debug, Default)]
pub(crate) struct Pending {
    families: BTreeMap<String, Vec<Member>>,
    /// The labels of those series in the open family that a source may have too.
    own_series: BTreeSet<String>,
    omitted: u64,
    conflicts: Vec<String>,
}

/// A family of one source, or only one part of it that the format makes a gauge of its own.
#[derive(Debug)]
struct Member {
    source: Arc<Source>,
    position: usize,
    only: Option<Part>,
}

impl Member {
    fn family(&self) -> &Family {
        &self.source.families[self.position]
    }

    fn r#type(&self) -> Type {
        if self.only.is_some() {
            Type::Gauge
        } else {
            self.family().r#type
        }
    }

    fn samples(&self) -> impl Iterator<Item = &Sample> {
        self.family()
            .samples
            .iter()
            .filter(|sample| self.only.is_none_or(|part| part == sample.part))
    }
}

impl Pending {
    pub(crate) fn has(&self, name: &str) -> bool {
        self.families.contains_key(name)
    }

    pub(crate) fn note_own_series(&mut self, labels: &str) {
        if labels.contains(INPUT) {
            let mut pairs: Vec<_> = labels::pairs(labels)
                .filter(|(_, value)| !value.is_empty())
                .collect();
            pairs.sort_unstable();
            self.own_series
                .insert(Labels::new(pairs).as_str().to_owned());
        }
    }

    fn add(&mut self, source: &Arc<Source>, position: usize, only: Option<Part>) {
        let member = Member {
            source: Arc::clone(source),
            position,
            only,
        };
        if member.samples().next().is_none() {
            return;
        }
        let name = member
            .family()
            .name_of(only.unwrap_or(Part::Value))
            .concat();
        let members = self.families.entry(name).or_default();
        // Only the series of different sources are known to differ.
        if members
            .iter()
            .any(|other| Arc::ptr_eq(&other.source, source))
        {
            self.omit(&member);
        } else {
            members.push(member);
        }
    }

    fn omit(&mut self, member: &Member) {
        self.omitted += member.samples().count() as u64;
        self.conflicts.push(member.family().name.clone());
    }
}

impl Page {
    /// Adds a source, before any family is written. No two sources may have the same label `input`.
    ///
    /// Unless the scraper `reads_quotes`, characters that names cannot have without quotes become `_`.
    pub fn add_source(&mut self, source: &Arc<Source>, reads_quotes: bool) {
        let source = source
            .with_plain_names
            .as_ref()
            .filter(|_| !reads_quotes)
            .unwrap_or(source);
        self.pending.omitted += source.omitted;
        for (position, family) in source.families.iter().enumerate() {
            if family.r#type.kind().is_some() || self.format == Format::OpenMetrics {
                self.pending.add(source, position, None);
            } else {
                for part in family.r#type.parts() {
                    self.pending.add(source, position, Some(*part));
                }
            }
        }
    }

    /// Writes one family of the sources, after all own families. Returns false if none is left.
    pub fn write_source_family(&mut self) -> bool {
        self.end();
        let Some((name, members)) = self.pending.families.pop_first() else {
            return false;
        };
        let r#type = members[0].r#type();
        let help = members
            .iter()
            .map(|it| it.family().help.as_str())
            .find(|help| !help.is_empty());
        self.begin(&Header {
            name: &name,
            help: help.unwrap_or_default(),
            kind: r#type.kind().unwrap_or(Kind::Histogram),
        });

        let is_uniform = members
            .iter()
            .all(|it| it.r#type() == r#type || it.r#type().kind() != r#type.kind());
        let has_special_header = self.format == Format::OpenMetrics
            && is_uniform
            && self.is_requested()
            && self.write_special_header(r#type);
        if has_special_header {
            self.open.state = State::Written;
        } else if r#type.kind().is_some() || !self.is_requested() {
            self.open_as(true);
        }
        self.write_members(&members, r#type.kind());
        self.end();
        true
    }

    /// The number of samples of sources that were omitted, and the names of families that were omitted as a whole.
    pub fn omitted_from_sources(&self) -> (u64, &[String]) {
        (self.pending.omitted, &self.pending.conflicts)
    }

    /// Appends the series of sources to the open family of the page itself.
    pub(crate) fn share_open_family(&mut self, kind: Kind) {
        let members = self
            .pending
            .families
            .remove(&self.open.name)
            .unwrap_or_default();
        self.write_members(&members, Some(kind));
        self.pending.own_series.clear();
    }

    /// Writes the header of a type that only OpenMetrics has, if its names are free.
    fn write_special_header(&mut self, r#type: Type) -> bool {
        let suffixes: &[&str] = match r#type {
            Type::Info => &["", "_info"],
            Type::StateSet => &[""],
            Type::GaugeHistogram => &["", "_bucket", "_gcount", "_gsum"],
            _ => return false,
        };
        let stem = self
            .open
            .name
            .strip_suffix(r#type.ending())
            .unwrap_or_default();
        let is_free = !stem.is_empty() && self.taken.take(stem, suffixes);
        if is_free {
            text::Writer {
                out: &mut self.out,
                open_metrics: true,
                plain_bounds: false,
            }
            .header_with_type(stem, &self.open.help, r#type.word());
        }
        is_free
    }

    fn write_members(&mut self, members: &[Member], kind: Option<Kind>) {
        for member in members {
            match self.open.state {
                State::NotRequested => {}
                State::Written if member.r#type().kind() == kind => self.write_member(member),
                _ => self.pending.omit(member),
            }
        }
    }

    fn write_member(&mut self, member: &Member) {
        let is_open_metrics = self.format == Format::OpenMetrics;
        // A counter whose name OpenMetrics does not allow has become untyped.
        let has_all_parts = is_open_metrics && self.open.kind != Kind::Untyped;
        let moves_created = !has_all_parts && member.only.is_none();
        if moves_created {
            self.pending
                .add(&member.source, member.position, Some(Part::Created));
        }

        let text = &member.source.text;
        let mut samples: Vec<&Sample> = member
            .samples()
            .filter(|it| !moves_created || it.part != Part::Created)
            .collect();
        if !self.pending.own_series.is_empty() {
            let count = samples.len();
            samples.retain(|sample| !self.pending.own_series.contains(sample.labels.of(text)));
            self.pending.omitted += (count - samples.len()) as u64;
        }

        if self.format != Format::Protobuf {
            let lines = Lines::new(text, member.family(), is_open_metrics, has_all_parts);
            for sample in samples {
                lines.write(sample, &mut self.out);
            }
            return;
        }
        let is_same_point = |one: &&Sample, other: &&Sample| {
            member.only.is_none()
                && one.labels == other.labels
                && one.timestamp_ms() == other.timestamp_ms()
        };
        for point in samples.chunk_by(is_same_point) {
            let mut labels = point[0].labels.of(text).to_owned();
            if let Some(label) = member.only.and_then(Part::bound_label) {
                push_pair(&mut labels, label, point[0].written_bound.of(text));
            }
            self.protobuf.point(self.open.kind, &labels, point);
        }
    }
}
