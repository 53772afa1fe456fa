//! Sorts the lines of a page into families and series.

use std::hash::BuildHasher;
use std::sync::Arc;

use hashbrown::{DefaultHashBuilder, HashMap, HashTable};
use metrics_text::{Line, SyntaxError, unescape};

use super::labels::{self, Pair, Spelling};
use super::{Details, Exemplar, Family, Part, Sample, Source, Span, Type};
use crate::labels::escape;

/// OpenMetrics allows this many characters in the names and values of an exemplar.
const EXEMPLAR_CHARS_MAX: usize = 128;
/// Limits the memory for headers without series.
const FAMILIES_BEYOND_SERIES: usize = 10_000;

/// How a page is read.
#[derive(Clone, Copy, Debug)]
pub struct Options<'a> {
    /// Whether the page is OpenMetrics, whose timestamps have seconds, and which has an end marker.
    pub is_open_metrics: bool,
    /// Labels for all series.
    pub labels: &'a [(String, String)],
    /// Further samples are dropped.
    pub series_max: usize,
}

/// Why a page cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum InvalidPage {
    /// The line with this number is invalid.
    #[error("line {0} is not in Prometheus' text format: {1}")]
    Line(usize, SyntaxError),
    /// An OpenMetrics page lacks its end marker.
    #[error("the page is cut short: it does not end with `# EOF`")]
    CutShort,
}

struct Parser<'a> {
    source: Source,
    options: Options<'a>,
    spelling: Spelling,
    samples: usize,
    /// The family of each name in a header or a sample.
    positions: HashMap<String, usize>,
    /// The name of the last sample, and its place.
    previous: (&'a str, usize, Part),
    /// The name and the text of the last `# HELP`.
    last_help: (&'a str, &'a str),
    /// Each different text of labels or of a bound is stored once.
    spans: HashTable<(u64, Span)>,
    hasher: DefaultHashBuilder,
    pairs: Vec<Pair<'a>>,
    rendered: String,
}

impl Source {
    /// Reads a page.
    ///
    /// # Errors
    /// A line is invalid, or an OpenMetrics page is truncated.
    pub fn parse(text: &str, options: Options<'_>) -> Result<Self, InvalidPage> {
        let text = text.trim_start_matches('\u{feff}');
        if options.is_open_metrics && text.trim_end().lines().next_back() != Some("# EOF") {
            return Err(InvalidPage::CutShort);
        }
        let mut labels: Vec<_> = options
            .labels
            .iter()
            .filter(|(_, value)| !value.is_empty())
            .map(|(name, value)| (name.clone(), escape(value)))
            .collect();
        labels.sort_by(|one, other| one.0.cmp(&other.0));
        let options = Options {
            labels: &labels,
            ..options
        };

        let (mut source, has_quotes) = Parser::run(text, options, true)?;
        if has_quotes {
            // Different names can become equal, so the page is sorted into families again.
            source.with_plain_names = Some(Arc::new(Parser::run(text, options, false)?.0));
        }
        Ok(source)
    }
}

impl<'a> Parser<'a> {
    fn run(
        text: &'a str,
        options: Options<'a>,
        allows_quotes: bool,
    ) -> Result<(Source, bool), InvalidPage> {
        let mut parser = Self {
            source: Source::default(),
            options,
            spelling: Spelling {
                allows_quotes,
                has_met_quotes: false,
            },
            samples: 0,
            positions: HashMap::new(),
            previous: ("", 0, Part::Value),
            last_help: ("", ""),
            spans: HashTable::new(),
            hasher: DefaultHashBuilder::default(),
            pairs: Vec::new(),
            rendered: String::new(),
        };
        let mut start = 0;
        for (index, end) in memchr::memchr_iter(b'\n', text.as_bytes())
            .chain([text.len()])
            .enumerate()
        {
            parser
                .line(&text[start..end])
                .map_err(|error| InvalidPage::Line(index + 1, error))?;
            start = end + 1;
        }

        let mut source = parser.source;
        source.text.shrink_to_fit();
        source.families.retain(|family| !family.samples.is_empty());
        for family in &mut source.families {
            source.omitted += sort_without_duplicates(&mut family.samples);
        }
        Ok((source, parser.spelling.has_met_quotes))
    }

    fn line(&mut self, line: &'a str) -> Result<(), SyntaxError> {
        let is_full = self.samples >= self.options.series_max
            || self
                .source
                .families
                .len()
                .saturating_sub(FAMILIES_BEYOND_SERIES)
                >= self.options.series_max
            || self.source.text.len() > i32::MAX as usize;
        match Line::parse(line)? {
            Line::Sample(_) if is_full => self.source.dropped += 1,
            Line::Sample(sample) => return self.sample(&sample),
            Line::Help(name, help) if !is_full => {
                self.last_help = (name, help);
                let family = self.declared(name);
                if family.help.is_empty() {
                    family.help = unescape(help).into_owned();
                }
            }
            Line::Type(name, word) if !is_full => {
                let r#type = Type::KNOWN
                    .into_iter()
                    .find(|known| known.word() == word)
                    .unwrap_or_default();
                let family = self.declared(name);
                if family.samples.is_empty() {
                    family.r#type = r#type;
                } else if family.r#type != r#type {
                    self.redeclare(name, r#type);
                }
            }
            Line::Help(..) | Line::Type(..) | Line::Other => {}
        }
        Ok(())
    }

    /// The family to which a header belongs.
    fn declared(&mut self, name: &str) -> &mut Family {
        self.previous.0 = "";
        let name = self.spelling.metric(name);
        let position = self
            .positions
            .get(&*name)
            .copied()
            .unwrap_or_else(|| self.add_family(&name));
        &mut self.source.families[position]
    }

    /// Begins another family of a known name. In OpenMetrics, Go has a gauge `x` and a counter `x` for `x_total`.
    fn redeclare(&mut self, name: &str, r#type: Type) {
        let (named, help) = self.last_help;
        let help = if named == name {
            unescape(help).into_owned()
        } else {
            String::new()
        };
        let name = self.spelling.metric(name);
        let position = self.add_family(&name);
        self.source.families[position].r#type = r#type;
        self.source.families[position].help = help;
    }

    fn add_family(&mut self, name: &str) -> usize {
        let position = self.source.families.len();
        self.positions.insert(name.to_owned(), position);
        self.source.families.push(Family {
            name: name.to_owned(),
            ..Family::default()
        });
        position
    }

    fn find(&self, name: &str) -> Option<(usize, &Family)> {
        self.positions
            .get(name)
            .map(|&position| (position, &self.source.families[position]))
    }

    /// The family of a series, and its part in it.
    fn place(&mut self, name: &str) -> (usize, Part) {
        let own_type = self
            .find(name)
            .map_or(Type::Unknown, |(_, family)| family.r#type);
        for part in Part::WITH_SUFFIX {
            // The text format declares the time of creation as a gauge of its own.
            let is_free =
                own_type == Type::Unknown || part == Part::Created && own_type == Type::Gauge;
            let Some(stem) = name.strip_suffix(part.suffix()).filter(|_| is_free) else {
                continue;
            };
            let has_part = |(_, family): &(usize, &Family)| {
                family.r#type.parts().contains(&part) && family.stem() == stem
            };
            if let Some((position, _)) = self
                .find(stem)
                .filter(has_part)
                .or_else(|| self.find(&format!("{stem}_total")).filter(has_part))
            {
                return (position, part);
            }
        }
        if let Some((position, family)) = self.find(name).filter(|(_, family)| family.name == name)
        {
            return (
                position,
                if family.r#type == Type::Summary {
                    Part::Quantile
                } else {
                    Part::Value
                },
            );
        }

        for r#type in [Type::Counter, Type::Info] {
            if let Some((position, family)) = name
                .strip_suffix(r#type.ending())
                .and_then(|stem| self.find(stem))
                && family.r#type == r#type
                && family
                    .samples
                    .iter()
                    .all(|sample| sample.part == Part::Created)
            {
                name.clone_into(&mut self.source.families[position].name);
                self.positions.insert(name.to_owned(), position);
                return (position, Part::Value);
            }
        }
        (self.add_family(name), Part::Value)
    }

    fn sample(&mut self, sample: &metrics_text::Sample<'a>) -> Result<(), SyntaxError> {
        let name = match sample.name {
            "" => self
                .spelling
                .read(sample.labels, &mut self.pairs)?
                .ok_or(SyntaxError::Name)?,
            name => name,
        };
        if name != self.previous.0 {
            let spelled = self.spelling.metric(name);
            let (position, part) = self.place(&spelled);
            self.previous = (name, position, part);
        }
        let (_, position, part) = self.previous;
        let r#type = self.source.families[position].r#type;
        let bound = self.render_labels(sample, r#type, part)?;
        let details = self.details(
            sample,
            part == Part::Bucket || part == Part::Value && r#type == Type::Counter,
        )?;
        let Some((bound, written_bound)) = bound.filter(|_| r#type.parts().contains(&part)) else {
            self.source.omitted += 1;
            return Ok(());
        };

        let labels = self.store_rendered();
        self.samples += 1;
        self.source.families[position].samples.push(Sample {
            labels,
            written_bound,
            bound,
            part,
            value: sample.value,
            details,
        });
        Ok(())
    }

    /// Writes the labels to `rendered`, and returns the bound. `None` if they do not fit the type, or repeat a name.
    fn render_labels(
        &mut self,
        sample: &metrics_text::Sample<'a>,
        r#type: Type,
        part: Part,
    ) -> Result<Option<(f64, Span)>, SyntaxError> {
        let reserved = r#type.parts()[0].bound_label();
        if part.bound_label().is_none()
            && labels::render_sorted(
                sample.labels,
                self.options.labels,
                reserved,
                &mut self.rendered,
            )
            .is_some()
        {
            return Ok(Some((0.0, Span::default())));
        }

        let quoted_name = self.spelling.read(sample.labels, &mut self.pairs)?;
        if quoted_name.is_some() && !sample.name.is_empty() {
            return Err(SyntaxError::Name);
        }
        let bound = self.take_bound(part);
        labels::add(&mut self.pairs, self.options.labels);
        let fits = labels::render(&mut self.pairs, &mut self.rendered)
            && self.pairs.iter().all(|pair| Some(&*pair.0) != reserved);
        Ok(bound.filter(|_| fits))
    }

    /// Removes `le` or `quantile` from the labels. `None` if the part needs that label, and it is not a number.
    fn take_bound(&mut self, part: Part) -> Option<(f64, Span)> {
        let Some(label) = part.bound_label() else {
            return Some((0.0, Span::default()));
        };
        let (_, text) = self
            .pairs
            .remove(self.pairs.iter().position(|pair| pair.0 == label)?);
        let bound = text.parse().ok().filter(|bound: &f64| !bound.is_nan())?;
        self.rendered.clear();
        self.rendered.push_str(&text);
        Some((bound, self.store_rendered()))
    }

    fn store_rendered(&mut self) -> Span {
        let text = &mut self.source.text;
        let hash = self.hasher.hash_one(&self.rendered);
        let entry = self.spans.entry(
            hash,
            |(_, span)| span.of(text) == self.rendered,
            |(hash, _)| *hash,
        );
        let entry = entry.or_insert_with(|| {
            let start = text.len() as u32;
            text.push_str(&self.rendered);
            (
                hash,
                Span {
                    start,
                    end: text.len() as u32,
                },
            )
        });
        entry.get().1
    }

    fn details(
        &mut self,
        sample: &metrics_text::Sample<'a>,
        allows_exemplar: bool,
    ) -> Result<Option<Box<Details>>, SyntaxError> {
        let unit_ms = if self.options.is_open_metrics {
            1000.0
        } else {
            1.0
        };
        let timestamp_ms = sample.timestamp()?.map(|time| (time * unit_ms) as i64);
        let exemplar = sample
            .exemplar()
            .filter(|_| allows_exemplar)
            .and_then(|it| self.exemplar(&it));
        Ok((timestamp_ms.is_some() || exemplar.is_some()).then(|| {
            Box::new(Details {
                timestamp_ms,
                exemplar,
            })
        }))
    }

    /// `None` for an invalid exemplar, whose sample is still good.
    fn exemplar(&mut self, exemplar: &metrics_text::Sample<'a>) -> Option<Exemplar> {
        let mut pairs = Vec::new();
        self.spelling.read(exemplar.labels, &mut pairs).ok()?;
        let chars: usize = pairs
            .iter()
            .map(|(name, value)| name.chars().count() + unescape(value).chars().count())
            .sum();
        let mut labels = String::new();
        let is_valid = chars <= EXEMPLAR_CHARS_MAX && labels::render(&mut pairs, &mut labels);
        is_valid.then_some(Exemplar {
            labels,
            value: exemplar.value,
            timestamp_seconds: exemplar.timestamp().ok()?,
        })
    }
}

/// Keeps the first of equal samples, and returns the number of the others.
fn sort_without_duplicates(samples: &mut Vec<Sample>) -> u64 {
    let order = |one: &Sample, other: &Sample| {
        let key = |sample: &Sample| (sample.labels, sample.timestamp_ms(), sample.part);
        key(one)
            .cmp(&key(other))
            .then(one.bound.total_cmp(&other.bound))
    };
    let count = samples.len();
    samples.sort_by(order);
    samples.dedup_by(|one, other| order(one, other).is_eq());
    samples.shrink_to_fit();
    (count - samples.len()) as u64
}
