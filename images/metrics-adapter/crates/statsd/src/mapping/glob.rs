//! Finds the glob that matches a name.
//!
//! A name is walked down once; alternatives are only tried where they could win. Every node has
//! one way to it, so no name visits more nodes than the tree has.

use hashbrown::HashMap;

use super::MetricType;

/// Recursion goes as deep as a pattern has segments.
const PATTERN_BYTES_MAX: usize = 4096;

/// A checked pattern.
#[derive(Clone, Debug)]
pub(super) struct Glob {
    segments: Vec<Segment>,
}

#[derive(Clone, Debug)]
enum Segment {
    Literal(String),
    Any,
    /// `before*after`.
    Part(String, String),
}

/// Which of several matching globs wins.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Precedence {
    /// The first one in the file.
    FileOrder,
    /// The first one that the search of the tree finds.
    SearchOrder,
}

/// All globs of a file.
#[derive(Debug)]
pub(super) struct Globs {
    precedence: Precedence,
    nodes: Vec<Node>,
}

#[derive(Debug, Default)]
struct Node {
    literals: HashMap<String, usize>,
    parts: Vec<(String, String, usize)>,
    any: Option<usize>,
    /// The first rule that ends here.
    rule: Option<usize>,
    /// The first rule that ends here or below, which is the one that added the node. Not used for roots.
    first: usize,
}

/// No rule.
const NONE: usize = usize::MAX;

const TYPES: [MetricType; 3] = [MetricType::Counter, MetricType::Gauge, MetricType::Observer];

// === impl Glob ===

impl Glob {
    /// Parses a pattern of segments that are separated by dots. A segment has letters, digits, `_`, `-` and at most
    /// one `*`. No segment may start with a dash, and the pattern may not start with a digit.
    pub(super) fn new(pattern: &str) -> Option<Self> {
        if pattern.len() > PATTERN_BYTES_MAX {
            return None;
        }
        let segments: Option<Vec<Segment>> = pattern.split('.').map(Segment::new).collect();
        let digit = pattern.starts_with(|c: char| c.is_ascii_digit());
        segments
            .filter(|_| !digit)
            .map(|segments| Self { segments })
    }

    /// How many `*` there are.
    pub(super) fn captures_len(&self) -> usize {
        self.segments
            .iter()
            .filter(|segment| !matches!(segment, Segment::Literal(_)))
            .count()
    }

    /// Returns the parts of a matching name that `*` stands for.
    pub(super) fn captures<'n>(&self, name: &'n str) -> Vec<&'n str> {
        let pairs = self.segments.iter().zip(name.split('.'));
        let capture = |(segment, text): (&Segment, &'n str)| match segment {
            Segment::Literal(_) => None,
            Segment::Any => Some(text),
            Segment::Part(before, after) => text.get(before.len()..text.len() - after.len()),
        };
        pairs.filter_map(capture).collect()
    }
}

// === impl Segment ===

impl Segment {
    fn new(text: &str) -> Option<Self> {
        let good = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'_' | b'-' | b'*');
        if text.is_empty() || text.starts_with('-') || !text.bytes().all(good) {
            return None;
        }
        match text.split_once('*') {
            None => Some(Self::Literal(text.to_owned())),
            Some(("", "")) => Some(Self::Any),
            Some((_, after)) if after.contains('*') => None,
            Some((before, after)) => Some(Self::Part(before.to_owned(), after.to_owned())),
        }
    }
}

fn fits(text: &str, before: &str, after: &str) -> bool {
    text.len() >= before.len() + after.len() && text.starts_with(before) && text.ends_with(after)
}

// === impl Globs ===

impl Globs {
    /// Creates an empty set.
    pub(super) fn new(precedence: Precedence) -> Self {
        let nodes = TYPES.iter().map(|_| Node::default()).collect();
        Self { precedence, nodes }
    }

    /// Adds a rule; to be called in the order of the file.
    pub(super) fn insert(&mut self, glob: &Glob, metric_type: Option<MetricType>, rule: usize) {
        for (root, each) in TYPES.iter().enumerate() {
            if metric_type.is_none_or(|wanted| wanted == *each) {
                let mut at = root;
                for segment in &glob.segments {
                    at = self.child(at, segment, rule);
                }
                self.nodes[at].rule.get_or_insert(rule);
            }
        }
    }

    fn child(&mut self, at: usize, segment: &Segment, rule: usize) -> usize {
        let new = self.nodes.len();
        let node = &mut self.nodes[at];
        let child = match segment {
            Segment::Literal(text) => *node.literals.entry_ref(text.as_str()).or_insert(new),
            Segment::Any => *node.any.get_or_insert(new),
            Segment::Part(before, after) => {
                let same = node
                    .parts
                    .iter()
                    .find(|part| part.0 == *before && part.1 == *after);
                match same {
                    Some(part) => part.2,
                    None => {
                        node.parts.push((before.clone(), after.clone(), new));
                        new
                    }
                }
            }
        };
        if child == new {
            self.nodes.push(Node::default());
            self.nodes[new].first = rule;
        }
        child
    }

    /// The rule for a name.
    pub(super) fn find(&self, name: &str, metric_type: MetricType) -> Option<usize> {
        let root = TYPES.iter().position(|each| *each == metric_type)?;
        let mut found = NONE;
        self.search(root, name, &mut found);
        (found != NONE).then_some(found)
    }

    fn search(&self, at: usize, rest: &str, found: &mut usize) {
        let (segment, tail) = match memchr::memchr(b'.', rest.as_bytes()) {
            Some(dot) => (&rest[..dot], Some(&rest[dot + 1..])),
            None => (rest, None),
        };
        let node = &self.nodes[at];
        let literal = if node.literals.is_empty() {
            None
        } else {
            node.literals.get(segment)
        };
        self.enter(literal.copied(), tail, found);
        for (before, after, child) in &node.parts {
            if fits(segment, before, after) {
                self.enter(Some(*child), tail, found);
            }
        }
        self.enter(node.any, tail, found);
    }

    fn enter(&self, child: Option<usize>, tail: Option<&str>, found: &mut usize) {
        let Some(child) = child else { return };
        let node = &self.nodes[child];
        // Without ordering whatever was found is best; with it only an earlier rule is better.
        if node.first >= *found || self.precedence == Precedence::SearchOrder && *found != NONE {
            return;
        }
        match (tail, node.rule) {
            (Some(tail), _) => self.search(child, tail, found),
            (None, Some(rule)) => *found = rule.min(*found),
            (None, None) => {}
        }
    }
}
