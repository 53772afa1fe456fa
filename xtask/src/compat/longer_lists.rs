//! Accepts a message whose list of valid keys or values has grown since it was recorded.
//!
//! `compat` copies this file into the `testing` crate of the released commit, so it uses only the standard library.

/// A line such as `c.yml:1: found x, expected one of a, b; did you mean a?`.
struct Listing<'a> {
    before: &'a str,
    list: &'a str,
    after: &'a str,
}

/// Returns `message` with the lists of `recorded` in place of those that only add words to them.
///
/// Every other difference remains, so that the caller's comparison still finds it.
pub fn shorten(message: &str, recorded: &str) -> String {
    let records: Vec<Listing> = recorded.lines().filter_map(Listing::parse).collect();
    message
        .split_inclusive('\n')
        .map(|line| shorten_line(line, &records).unwrap_or_else(|| line.to_owned()))
        .collect()
}

fn shorten_line(line: &str, records: &[Listing]) -> Option<String> {
    let today = Listing::parse(line)?;
    let record = records.iter().find(|record| today.extends(record))?;
    Some([today.before, record.list, today.after].concat())
}

// === impl Listing ===

impl<'a> Listing<'a> {
    fn parse(line: &'a str) -> Option<Self> {
        const MARK: &str = " expected ";
        let (before, rest) = line.split_at(line.find(MARK)? + MARK.len());
        let (list, after) = rest.split_at(rest.find([';', '\n']).unwrap_or(rest.len()));
        Some(Self {
            before,
            list,
            after,
        })
    }

    fn items(&self) -> Vec<&'a str> {
        self.list
            .trim_start_matches("one of ")
            .split(", or ")
            .flat_map(|part| part.split(", "))
            .flat_map(|part| part.split(" or "))
            .collect()
    }

    fn extends(&self, record: &Listing) -> bool {
        let is_word = |item: &str| !item.contains(' ');
        let old = record.items();
        let new = self.items();

        // A record may be indented in its test, or lack the directory of the file.
        self.before.ends_with(record.before.trim_start())
            && is_word(old[0])
            && old.iter().all(|item| new.contains(item))
            && new.iter().all(|item| old.contains(item) || is_word(item))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn message(list: &str) -> String {
        format!("c.yml:1: a note\nc.yml:2: found `x`, expected {list}\n")
    }

    #[test]
    fn added_keys_and_types_are_accepted() {
        for (old, new) in [
            ("one of a", "one of a, b"),
            ("one of b; did you mean b?", "one of a, b; did you mean b?"),
            ("jmx or json", "jmx, json or snmp"),
            ("run or join", "run or map or join"),
            ("one of a, or a rule", "one of a, b, or a rule"),
        ] {
            assert_eq!(shorten(&message(new), &message(old)), message(old));
        }
    }

    #[test]
    fn a_missing_key_and_other_changes_remain() {
        for (old, new) in [
            ("one of a, b", "one of a"),
            ("one of a, b", "one of a, bb, c"),
            ("jmx or json", "jmx, snmp or xml"),
            ("one of b; did you mean b?", "one of a, b; did you mean a?"),
            ("a or b", "a or b, but only with c"),
            ("one of its ports 0, 1", "one of its ports 0, 1, 2"),
        ] {
            assert_ne!(shorten(&message(new), &message(old)), message(old));
        }
    }

    #[test]
    fn a_list_is_compared_only_with_the_record_of_its_place() {
        let today = "dir/c.yml:1: expected a or b or c\ndir/c.yml:2: expected a or b or c";
        assert_eq!(
            shorten(today, "\n    c.yml:2: expected a or b\n"),
            "dir/c.yml:1: expected a or b or c\ndir/c.yml:2: expected a or b"
        );
    }
}
