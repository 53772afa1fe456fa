//! Accepts a lone dash in a list in brackets, as in `[tar, -cf, -, x]`.
//!
//! YAML 1.2 and its parser refuse such a dash, but PyYAML and most other programs read it as a text. So the parser
//! gets a letter in its place, and the tree gets the dash back.

use std::borrow::Cow;

use granit_parser::{ErrorKind, Parser};

/// The text is parsed once for each dash, so their number has a limit.
const DASHES_MAX: usize = 256;

/// Replaces each dash that the parser refuses by a letter. Also returns the index of each replaced character.
pub(super) fn hide(text: &str) -> (Cow<'_, str>, Vec<usize>) {
    let may_have_one = ["-,", "-]", "-}"].iter().any(|end| text.contains(end));
    let mut text = Cow::Borrowed(text);
    let mut dashes = Vec::new();
    while may_have_one && dashes.len() < DASHES_MAX {
        let Some(index) = first_refused(&text) else {
            break;
        };
        let Some((start, '-')) = text.char_indices().nth(index) else {
            break;
        };
        text.to_mut().replace_range(start..=start, "x");
        dashes.push(index);
    }
    (text, dashes)
}

fn first_refused(text: &str) -> Option<usize> {
    let options = granit_parser::options! { emit_comments: false };
    let error = Parser::new_from_str_with_options(text, options).find_map(Result::err)?;
    let is_dash = matches!(
        error.kind(),
        ErrorKind::PlainScalarStartsWithDashFlowIndicator
    );
    is_dash.then(|| error.marker().index())
}

#[cfg(test)]
mod tests {
    use crate::Field;
    use crate::yaml::Node;

    #[test]
    fn a_lone_dash_in_brackets_is_a_text() {
        let path = "p.yml".as_ref();
        let text = "# größe -,\n[-, x, 'a -, b', -cf, a-, -, -]";
        let root = Node::parse(path, text).unwrap();
        let words: Vec<String> = Field::top(path, &root).deserialize().unwrap();
        assert_eq!(words, ["-", "x", "a -, b", "-cf", "a-", "-", "-"]);
    }
}
