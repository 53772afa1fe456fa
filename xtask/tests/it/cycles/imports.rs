//! Finds out from the source text of a crate which module uses which.

use std::collections::BTreeMap;

/// The tokens that can precede a `use` declaration. Elsewhere the word is part of a message.
const BEFORE_IMPORT: [&str; 6] = [";", "{", "}", "]", ")", "pub"];

/// The segments of a path from the root of the crate, such as `["tail", "log"]`.
pub(super) type Path = Vec<String>;

/// A path that the code names, and the name under which a `use` declaration imports it.
struct Reference {
    path: Path,
    name: String,
    is_import: bool,
}

/// The references of each module of a crate.
pub(super) struct Modules(BTreeMap<Path, Vec<Reference>>);

impl Modules {
    /// Reads source files, which are given with their path below `src` and their text.
    pub(super) fn parse(sources: &[(&str, String)]) -> Self {
        let mut modules = BTreeMap::new();
        for (file, text) in sources {
            let module: Path = match file.trim_end_matches(".rs") {
                "lib" => Vec::new(),
                path => path.split('/').map(str::to_owned).collect(),
            };
            let references = references(&module, &without_comments_and_tests(text));
            modules.insert(module, references);
        }
        Self(modules)
    }

    /// All pairs of a module and a module that it uses.
    pub(super) fn uses(&self) -> impl Iterator<Item = (&Path, Path)> {
        self.0.iter().flat_map(move |(module, references)| {
            references
                .iter()
                .map(move |reference| (module, self.owner(&reference.path)))
        })
    }

    /// The module that defines the item at a path. Re-exports are followed.
    fn owner(&self, path: &[String]) -> Path {
        let is_module = |length: &usize| self.0.contains_key(&path[..*length]);
        let length = (1..=path.len()).take_while(is_module).count();
        let (module, rest) = path.split_at(length);

        let Some((name, rest)) = rest.split_first() else {
            return module.to_vec();
        };
        let mut references = self.0.get(module).into_iter().flatten();
        let is_source = |it: &&Reference| {
            it.is_import && it.name == *name && !it.path.starts_with(&path[..=length])
        };
        match references.find(is_source) {
            Some(import) => self.owner(&[&import.path, rest].concat()),
            None => module.to_vec(),
        }
    }
}

fn without_comments_and_tests(text: &str) -> String {
    let lines: Vec<&str> = text
        .lines()
        .take_while(|line| !line.ends_with("mod tests {"))
        .filter(|line| !line.trim_start().starts_with("//"))
        .collect();
    lines.join("\n")
}

/// The paths in `use` declarations, and all other paths that begin with `crate` or `super`.
fn references(module: &Path, code: &str) -> Vec<Reference> {
    let tokens = tokenize(code);
    let mut references = Vec::new();
    let mut rest = tokens.as_slice();
    let mut previous = ";";
    while let Some((first, others)) = rest.split_first() {
        let is_import = *first == "use" && BEFORE_IMPORT.contains(&previous);
        previous = first;
        let is_path = ["crate", "super"].contains(first) && others.first() == Some(&"::");
        if !is_path {
            rest = others;
        }
        if is_import || is_path {
            read_tree(&mut rest, module.clone(), is_import, &mut references);
        }
    }
    references
}

/// Reads a path such as `super::a::{b, c::d as e}` that continues `path`, and adds a reference for each of its ends.
fn read_tree(tokens: &mut &[&str], mut path: Path, is_import: bool, found: &mut Vec<Reference>) {
    while let Some(token) = tokens.split_off_first() {
        match *token {
            "{" => {
                while tokens.first().is_some_and(|token| *token != "}") {
                    read_tree(tokens, path.clone(), is_import, found);
                    skip(tokens, ",");
                }
                skip(tokens, "}");
                return;
            }
            "crate" => path.clear(),
            "super" => drop(path.pop()),
            "self" => {}
            name => path.push(name.to_owned()),
        }
        if !skip(tokens, "::") {
            break;
        }
    }

    let name = skip(tokens, "as")
        .then(|| tokens.split_off_first())
        .flatten()
        .copied()
        .or(path.last().map(String::as_str));
    found.push(Reference {
        name: name.unwrap_or_default().to_owned(),
        path,
        is_import,
    });
}

/// Removes the first token if it is `expected`, and returns whether it was.
fn skip(tokens: &mut &[&str], expected: &str) -> bool {
    let is_expected = tokens.first() == Some(&expected);
    if is_expected {
        *tokens = &tokens[1..];
    }
    is_expected
}

/// Splits code into words, `::` and single characters.
fn tokenize(code: &str) -> Vec<&str> {
    let is_in_word = |character: char| character.is_alphanumeric() || character == '_';
    let mut tokens = Vec::new();
    let mut rest = code.trim_start();
    while let Some(first) = rest.chars().next() {
        let length = if is_in_word(first) {
            rest.find(|it| !is_in_word(it)).unwrap_or(rest.len())
        } else if rest.starts_with("::") {
            2
        } else {
            first.len_utf8()
        };
        tokens.push(&rest[..length]);
        rest = rest[length..].trim_start();
    }
    tokens
}
