//! Finds the rules whose regular expressions match a name, with one pass over the name for many rules.

use regex::{Regex, RegexSet};

/// The automaton of a larger set may outgrow its cache, and is then slower than single searches.
const SET_SIZE: usize = 64;

#[derive(Debug, Default)]
pub(super) struct Regexes(Vec<Group>);

#[derive(Debug)]
struct Group {
    /// The positions of the rules in the file.
    rules: Vec<usize>,
    /// `None` if the expressions are too large for one set.
    set: Option<RegexSet>,
}

impl Regexes {
    /// Takes the position of each rule with its expression, in the order of the file.
    pub(super) fn new(rules: &[(usize, Regex)]) -> Self {
        let group = |rules: &[(usize, Regex)]| Group {
            rules: rules.iter().map(|(rule, _)| *rule).collect(),
            set: RegexSet::new(rules.iter().map(|(_, regex)| regex.as_str())).ok(),
        };
        Self(rules.chunks(SET_SIZE).map(group).collect())
    }

    /// The rules that may match, in the order of the file.
    pub(super) fn candidates(&self, name: &str) -> impl Iterator<Item = usize> {
        let may_match =
            move |group: &&Group| group.set.as_ref().is_none_or(|set| set.is_match(name));
        self.0.iter().filter(may_match).flat_map(move |group| {
            let matches = group.set.as_ref().map(|set| set.matches(name));
            let rules = group.rules.iter().enumerate();
            rules
                .filter(move |(at, _)| matches.as_ref().is_none_or(|it| it.matched(*at)))
                .map(|(_, rule)| *rule)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sets_find_the_same_rules_as_single_searches() {
        let pattern = |number: usize| match number % 3 {
            0 => format!(r"^app\.s{number}\.(.*)$"),
            1 => format!(r"s{}", number % 40),
            _ => format!(r"\.(\w+){}$", number % 7),
        };
        let rules: Vec<_> = (0..200)
            .map(|number| (2 * number, Regex::new(&pattern(number)).unwrap()))
            .collect();
        let regexes = Regexes::new(&rules);
        for number in 0..250 {
            let name = format!("app.s{number}.hits{}", number % 11);
            let matching = rules.iter().filter(|(_, regex)| regex.is_match(&name));
            let expected = Vec::from_iter(matching.map(|(rule, _)| *rule));
            assert_eq!(
                Vec::from_iter(regexes.candidates(&name)),
                expected,
                "{name}"
            );
        }
    }
}
