//! Finds the paths that a command builds from the cells of a row, such as `raw/{meta.id}.wav`.
//!
//! A path is a cell alone, a whole argument, or a word of an argument as a shell would split it. Whether it names a
//! file shows only when a row is put in.

use std::collections::BTreeSet;
use std::mem;
use std::path::PathBuf;

use queue::Meta;
use queue::pipeline::{Pipeline, split_at_meta_key, text};

/// Outside quotes, these characters end a word, as white space does.
const SEPARATORS: &str = "=<>|;&()`";

/// A path with at least one cell, and without any other placeholder.
#[derive(Clone, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub(super) struct RowPath {
    /// The name in a row's record: the column of a lone cell, or else the path as the command has it.
    pub(super) key: String,
    parts: Vec<Part>,
}

#[derive(Clone, Debug, Eq, Ord, PartialEq, PartialOrd)]
enum Part {
    Character(char),
    Cell(String),
}

impl RowPath {
    pub(super) fn all_of(pipeline: &Pipeline) -> BTreeSet<Self> {
        let arguments = pipeline.stages.iter().flat_map(|it| it.command_words());
        arguments.flat_map(Self::all_in).collect()
    }

    fn all_in(argument: &str) -> impl Iterator<Item = Self> + use<> {
        let whole = parse(argument);
        let mut candidates = words_to_read(&whole);
        candidates.extend(whole.iter().map(|part| vec![part.clone()]));
        candidates.push(whole);
        candidates.into_iter().filter_map(Self::new)
    }

    fn new(parts: Vec<Part>) -> Option<Self> {
        let has_cell = parts.iter().any(|it| matches!(it, Part::Cell(_)));
        if !has_cell || parts.contains(&Part::Character('{')) {
            return None;
        }
        let key = match parts.as_slice() {
            [Part::Cell(column)] => column.clone(),
            _ => join(&parts, |column| format!("{{meta.{column}}}")),
        };
        Some(Self { key, parts })
    }

    pub(super) fn of(&self, row: &Meta) -> PathBuf {
        join(&self.parts, |column| text(row, column)).into()
    }
}

fn parse(mut text: &str) -> Vec<Part> {
    let mut parts = Vec::new();
    while let Some((before, column, after)) = split_at_meta_key(text) {
        parts.extend(before.chars().map(Part::Character));
        parts.push(Part::Cell(column.to_owned()));
        text = after;
    }
    parts.extend(text.chars().map(Part::Character));
    parts
}

fn join(parts: &[Part], value_of: impl Fn(&str) -> String) -> String {
    let mut text = String::new();
    for part in parts {
        match part {
            Part::Character(character) => text.push(*character),
            Part::Cell(column) => text += &value_of(column),
        }
    }
    text
}

/// The words without their quotes. A word after `>` is an output, and is left out.
fn words_to_read(argument: &[Part]) -> Vec<Vec<Part>> {
    let mut words = Vec::new();
    let mut word = Vec::new();
    let mut open_quote = None;
    let mut is_output = false;
    for part in argument.iter().chain([&Part::Character(' ')]) {
        match (part, open_quote) {
            (Part::Character(quote @ ('"' | '\'')), None) => open_quote = Some(quote),
            (Part::Character(quote), Some(open)) if quote == open => open_quote = None,
            (Part::Character(end), None) if end.is_whitespace() || SEPARATORS.contains(*end) => {
                let ended = mem::take(&mut word);
                if !ended.is_empty() && !mem::take(&mut is_output) {
                    words.push(ended);
                }
                is_output |= *end == '>';
            }
            _ => word.push(part.clone()),
        }
    }
    words
}

#[cfg(test)]
mod tests {
    use super::*;

    fn paths_in(argument: &str) -> BTreeSet<PathBuf> {
        let row = serde_json::json!({"id": "a b", "the dir": "d"});
        let row: Meta = serde_json::from_value(row).unwrap();
        RowPath::all_in(argument).map(|it| it.of(&row)).collect()
    }

    #[test]
    fn a_path_is_found_however_the_command_spells_it() {
        for (argument, path) in [
            ("{meta.id}", "a b"),
            ("raw/{meta.id}.wav", "raw/a b.wav"),
            ("Ann's data/{meta.id}", "Ann's data/a b"),
            ("{meta.the dir}/{meta.id}", "d/a b"),
            ("--input=raw/{meta.id}", "raw/a b"),
            ("sort <raw/{meta.id}>{out}", "raw/a b"),
            ("2>log cat raw/\"{meta.id}\" | wc > {out}", "raw/a b"),
            ("cp 'raw (new)/{meta.id}' {out}", "raw (new)/a b"),
            ("echo $(wc -l raw/{meta.id}); true", "raw/a b"),
        ] {
            let paths = paths_in(argument);
            assert!(
                paths.contains(&PathBuf::from(path)),
                "{argument}: {paths:?}"
            );
        }
    }

    #[test]
    fn outputs_are_left_out() {
        let paths = paths_in("tool {out_dir}/{meta.id} 2>> logs/{meta.id}.log");
        assert_eq!(paths, BTreeSet::from(["a b".into()]));
    }

    #[test]
    fn a_lone_cell_is_stored_under_its_column() {
        let keys = BTreeSet::from_iter(RowPath::all_in("raw/{meta.id}").map(|it| it.key));
        assert_eq!(Vec::from_iter(keys), ["id", "raw/{meta.id}"]);
    }
}
