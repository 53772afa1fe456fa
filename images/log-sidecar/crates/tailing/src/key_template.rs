//! Reads the values of placeholders, such as `{pod}` and `{date}`, back from the keys that a template has produced.

/// The placeholders of a time, from the widest to the narrowest, with their numbers of digits.
pub const TIME_FIELDS: [(&str, usize); 4] = [("year", 4), ("month", 2), ("day", 2), ("hour", 2)];

/// A part of `store.url`, a stream name, or both. `{date}` stands for `{year}-{month}-{day}`.
#[derive(Clone, Debug)]
pub struct KeyTemplate {
    /// The text before each placeholder, and its name.
    placeholders: Vec<(String, String)>,
    ending: String,
}

/// One way to fill in a template.
#[derive(Clone, Default)]
pub struct Values<'a>(Vec<(&'a str, &'a str)>);

impl KeyTemplate {
    /// Parses a template. A brace without a partner is ordinary text.
    #[must_use]
    pub fn new(text: &str) -> Self {
        let text = text.replace("{date}", "{year}-{month}-{day}");
        let mut rest = text.as_str();
        let mut placeholders = Vec::new();
        while let Some((literal, after_brace)) = rest.split_once('{')
            && let Some((name, after_name)) = after_brace.split_once('}')
        {
            placeholders.push((literal.to_owned(), name.to_owned()));
            rest = after_name;
        }
        Self {
            placeholders,
            ending: rest.to_owned(),
        }
    }

    /// Whether the template has this placeholder.
    #[must_use]
    pub fn has(&self, name: &str) -> bool {
        self.placeholders.iter().any(|(_, known)| known == name)
    }

    /// The texts around the placeholders.
    pub fn literals(&self) -> impl Iterator<Item = &str> {
        self.placeholders
            .iter()
            .map(|(literal, _)| literal.as_str())
            .chain([self.ending.as_str()])
    }

    /// All ways in which the template gives `text`. `{namespace}-{pod}` gives `kube-system-dns` in two ways.
    #[must_use]
    pub fn matches<'a>(&'a self, text: &'a str) -> Vec<Values<'a>> {
        let mut matches = Vec::new();
        self.complete(&mut Values::default(), text, &mut matches);
        matches
    }

    fn complete<'a>(
        &'a self,
        values: &mut Values<'a>,
        text: &'a str,
        matches: &mut Vec<Values<'a>>,
    ) {
        let Some((literal, name)) = self.placeholders.get(values.0.len()) else {
            matches.extend((text == self.ending).then(|| values.clone()));
            return;
        };
        let Some(text) = text.strip_prefix(literal) else {
            return;
        };
        let longest = text.find('/').unwrap_or(text.len());
        for (value, rest) in (1..=longest).filter_map(|end| text.split_at_checked(end)) {
            if values.allows(name, value) {
                values.0.push((name, value));
                self.complete(values, rest, matches);
                values.0.pop();
            }
        }
    }
}

impl<'a> Values<'a> {
    /// The text that stands for a placeholder, with its escapes.
    #[must_use]
    pub fn get(&self, name: &str) -> Option<&'a str> {
        self.0
            .iter()
            .find(|(known, _)| *known == name)
            .map(|(_, value)| *value)
    }

    /// The name of each placeholder, and the text that stands for it.
    pub fn iter(&self) -> impl Iterator<Item = (&'a str, &'a str)> {
        self.0.iter().copied()
    }

    fn allows(&self, name: &str, value: &str) -> bool {
        if let Some(earlier) = self.get(name) {
            return value == earlier;
        }
        let field = TIME_FIELDS.iter().find(|(field, _)| *field == name);
        field.is_none_or(|(_, digits)| {
            value.len() == *digits && value.bytes().all(|byte| byte.is_ascii_digit())
        })
    }
}
