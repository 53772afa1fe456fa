//! Sorts the lines of a page into families and series.

mod shortcuts;

use hashbrown::HashMap;
use metrics_text::{Line, SyntaxError, unescape};

use self::shortcuts::BoundedLine;
use super::labels::{self, Added, Pair, Spelling};
use super::plain_labels::{PlainPair, Series};
use super::{Details, Exemplar, Family, INPUT, Part, Sample, Source, Span, Texts, Type};

/// OpenMetrics allows this many characters in the names and values of an exemplar.
const EXEMPLAR_CHARS_MAX: usize = 128;
/// Limits the memory for headers without series.
const FAMILIES_BEYOND_SERIES: usize = 10_000;
/// The lines of a histogram or summary alternate between so many names.
const RECENT_NAMES: usize = 4;
/// Memory of a family without its texts and samples, including the tables of the parser and of the merged page.
const FAMILY_BYTES: usize = 500;
/// Length of a usual line without its name and labels.
const LINE_BYTES: usize = 16;

/// How a page is read.
#[derive(Clone, Copy, Debug)]
pub struct Options<'a> {
    /// Whether the page is OpenMetrics, whose timestamps have seconds, and which has an end marker.
    pub is_open_metrics: bool,
    /// Labels for all series.
    pub labels: &'a [(String, String)],
    /// Whether the label `replica` identifies the source, as `input` does.
    pub is_replica: bool,
    /// Further samples are dropped.
    pub series_max: usize,
}

/// The stored labels of a sample, and its `le` or `quantile` as a number and as it is written.
type StoredLabels = (Span, (f64, Span));

/// Why a sample cannot be in its family.
enum Misfit {
    /// The bound is missing, or is not allowed.
    Type,
    RepeatedLabel,
}

pub(super) struct Parser<'a> {
    source: Source,
    options: Options<'a>,
    added: Vec<Added>,
    spelling: Spelling,
    samples: usize,
    /// The family of each name in a header or a sample.
    positions: HashMap<String, usize>,
    /// The untyped families for samples that do not fit the declared type.
    misfits: HashMap<&'a str, usize>,
    /// The last names since a header, with their places.
    recent: Vec<(&'a str, usize, Part)>,
    /// The last series of a histogram or summary, and its stored labels.
    series: Option<(Series<'a>, Span)>,
    /// The last bucket or quantile since a header.
    bounded_line: Option<BoundedLine<'a>>,
    bounds: HashMap<&'a str, (f64, Span)>,
    /// The name and the text of the last `# HELP`.
    last_help: (&'a str, &'a str),
    texts: Texts,
    pairs: Vec<Pair<'a>>,
    plain_pairs: Vec<PlainPair<'a>>,
    rendered: String,
    /// Memory of headers, timestamps and exemplars.
    other_bytes: usize,
    written_bytes: usize,
    family_bytes_max: usize,
}

impl<'a> Parser<'a> {
    pub(super) fn new(options: Options<'a>, allows_quotes: bool) -> Self {
        let input = options.labels.iter().find(|(name, _)| name == INPUT);
        Self {
            source: Source {
                input: input.map_or_default(|(_, value)| value.clone()),
                ..Source::default()
            },
            options,
            added: Added::sorted(options.labels, options.is_replica),
            spelling: Spelling {
                allows_quotes,
                has_met_quotes: false,
            },
            samples: 0,
            positions: HashMap::new(),
            misfits: HashMap::new(),
            recent: Vec::new(),
            series: None,
            bounded_line: None,
            bounds: HashMap::new(),
            last_help: ("", ""),
            texts: Texts::default(),
            pairs: Vec::new(),
            plain_pairs: Vec::new(),
            rendered: String::new(),
            other_bytes: 0,
            written_bytes: 0,
            family_bytes_max: 0,
        }
    }

    pub(super) fn has_met_quotes(&self) -> bool {
        self.spelling.has_met_quotes
    }

    pub(super) fn stored_bytes(&self) -> usize {
        self.texts.text.len() + self.samples * size_of::<Sample>() + self.other_bytes
    }

    /// The memory for the output, and for a copy of the family that is being written.
    pub(super) fn writing_bytes(&self) -> usize {
        self.written_bytes + self.family_bytes_max
    }

    pub(super) fn finish(self) -> Source {
        let mut source = self.source;
        source.text = self.texts.text;
        source.text.shrink_to_fit();
        source
            .families
            .retain(|family| !family.samples.is_empty() || family.omitted > 0);
        for family in &mut source.families {
            family.sort_without_duplicates();
        }
        source
    }

    pub(super) fn line(&mut self, line: &'a str) -> Result<(), SyntaxError> {
        let is_full = self.samples >= self.options.series_max
            || self
                .source
                .families
                .len()
                .saturating_sub(FAMILIES_BEYOND_SERIES)
                >= self.options.series_max
            || self.texts.text.len() > i32::MAX as usize;
        if !is_full && self.take_shortcut(line) {
            return Ok(());
        }
        match Line::parse(line)? {
            Line::Sample(_) if is_full => self.source.dropped += 1,
            Line::Sample(sample) => return self.sample(&sample),
            Line::Help(name, help) if !is_full => {
                self.last_help = (name, help);
                self.other_bytes += 2 * help.len();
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
        self.recent.clear();
        self.bounded_line = None;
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
        let position = self.push_family(name);
        self.positions.insert(name.to_owned(), position);
        position
    }

    fn push_family(&mut self, name: &str) -> usize {
        let position = self.source.families.len();
        self.other_bytes += FAMILY_BYTES + 4 * name.len();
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
                && (family.samples.is_empty() || family.stem() == family.name)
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
        let (position, part) = self.recent_place(name);
        if self.add_sample(sample, position, part)? {
            return Ok(());
        }

        let untyped = self.misfits.get(name).copied().unwrap_or_else(|| {
            let spelled = self.spelling.metric(name);
            self.push_family(&spelled)
        });
        self.misfits.insert(name, untyped);
        self.add_sample(sample, untyped, Part::Value).map(drop)
    }

    fn recent_place(&mut self, name: &'a str) -> (usize, Part) {
        if let Some(&(_, position, part)) = self.recent.iter().find(|known| known.0 == name) {
            return (position, part);
        }
        let spelled = self.spelling.metric(name);
        let (position, part) = self.place(&spelled);
        if self.recent.len() == RECENT_NAMES {
            self.recent.clear();
        }
        self.recent.push((name, position, part));
        (position, part)
    }

    /// Returns false if the sample does not fit the type of the family.
    fn add_sample(
        &mut self,
        sample: &metrics_text::Sample<'a>,
        position: usize,
        part: Part,
    ) -> Result<bool, SyntaxError> {
        let r#type = self.source.families[position].r#type;
        if !r#type.parts().contains(&part) {
            return Ok(false);
        }
        let details = self.details(
            sample,
            part == Part::Bucket || part == Part::Value && r#type == Type::Counter,
        )?;
        let stored = match self.store_plain_labels(sample.labels, r#type, part) {
            Some(stored) => Ok(stored),
            None => self.store_labels(sample, r#type, part)?,
        };
        match stored {
            Ok(stored) => self.push_sample(position, part, stored, sample.value, details),
            Err(Misfit::RepeatedLabel) => self.source.families[position].omitted += 1,
            Err(Misfit::Type) => return Ok(false),
        }
        Ok(true)
    }

    #[inline]
    fn push_sample(
        &mut self,
        position: usize,
        part: Part,
        (labels, (bound, written_bound)): StoredLabels,
        value: f64,
        details: Option<Box<Details>>,
    ) {
        let family = &mut self.source.families[position];
        let line_bytes = family.name.len()
            + part.suffix().len()
            + labels.len()
            + written_bound.len()
            + LINE_BYTES;
        family.written_bytes += line_bytes;
        self.written_bytes += line_bytes;
        self.family_bytes_max = self.family_bytes_max.max(family.written_bytes);
        if let Some(details) = &details {
            let exemplar_bytes = details.exemplar.as_ref().map_or(0, |it| it.labels.len());
            self.other_bytes += 2 * (size_of::<Details>() + exemplar_bytes);
        }

        self.samples += 1;
        family.samples.push(Sample {
            labels,
            written_bound,
            bound,
            part,
            value,
            details,
        });
        // Most libraries write the sum before the count. After this swap, their families need no sorting.
        if let [.., previous, last] = &mut family.samples[..]
            && previous.labels == labels
            && previous.part > part
        {
            std::mem::swap(previous, last);
        }
    }

    fn store_labels(
        &mut self,
        sample: &metrics_text::Sample<'a>,
        r#type: Type,
        part: Part,
    ) -> Result<Result<StoredLabels, Misfit>, SyntaxError> {
        let quoted_name = self.spelling.read(sample.labels, &mut self.pairs)?;
        if quoted_name.is_some() && !sample.name.is_empty() {
            return Err(SyntaxError::Name);
        }
        labels::add(&mut self.pairs, &self.added);
        let Some((bound, written)) = labels::take_bound(&mut self.pairs, r#type, part) else {
            return Ok(Err(Misfit::Type));
        };
        if !labels::render(&mut self.pairs, &mut self.rendered) {
            return Ok(Err(Misfit::RepeatedLabel));
        }
        Ok(Ok((
            self.texts.store(&self.rendered),
            (bound, self.texts.store(&written)),
        )))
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
