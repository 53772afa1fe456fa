//! Reads and changes single parameters of a URL's query. All others stay as they were written.

use form_urlencoded::parse;

/// The value of a parameter. If there are several, the last one counts, as for most servers.
pub fn value(query: &str, name: &str) -> Option<String> {
    parse(query.as_bytes())
        .filter(|(found, _)| found == name)
        .last()
        .map(|(_, value)| value.into_owned())
}

/// A query without the parameters of these names.
pub fn without(query: &str, names: &[String]) -> String {
    let is_kept = |pair: &&str| !is_among(&name(pair), names);
    joined(query.split('&').filter(is_kept))
}

/// Whether a parameter has one of these names. `name[]` and `name[0]` belong to `name`, as in PHP.
pub fn is_among(parameter: &str, names: &[String]) -> bool {
    let base = parameter.split('[').next().unwrap_or_default();
    names.iter().any(|name| name == parameter || name == base)
}

/// One query of several parts, some of which may be empty.
pub fn joined<'q>(parts: impl IntoIterator<Item = &'q str>) -> String {
    parts
        .into_iter()
        .filter(|part| !part.is_empty())
        .collect::<Vec<_>>()
        .join("&")
}

/// The name of a parameter, from its text in the query.
pub fn name(pair: &str) -> String {
    parse(pair.as_bytes())
        .next()
        .map_or_default(|(name, _)| name.into_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parameters_are_found_however_they_are_escaped() {
        let query = "q=a%20b&part=1&p%61rt=2&part[]=3&PART=4&&x";
        assert_eq!(value(query, "part").as_deref(), Some("2"));
        assert_eq!(value(query, "q").as_deref(), Some("a b"));
        assert_eq!(value(query, "y"), None);
        assert_eq!(without(query, &["part".to_owned()]), "q=a%20b&PART=4&x");
        assert_eq!(
            without("page[size]=1&page[x]=2", &["page[size]".to_owned()]),
            "page[x]=2"
        );
        assert_eq!(without("part=1", &["part".to_owned()]), "");
    }
}
