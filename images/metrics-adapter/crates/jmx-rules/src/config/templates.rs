//! Parses the name, value, help and labels of a rule as templates.

use super::rule::RuleConfig;
use crate::pattern::Pattern;
use crate::template::Template;

/// The templates of a rule.
#[derive(Debug, Default)]
pub(crate) struct Templates {
    pub(crate) name: Option<Template>,
    pub(crate) value: Option<Template>,
    pub(crate) help: Option<Template>,
    pub(crate) labels: Vec<(Template, Template)>,
    pub(crate) uses_groups: bool,
    /// Whether a template uses `$0`, which includes the attribute's value.
    pub(crate) uses_whole: bool,
}

impl Templates {
    pub(crate) fn new(config: &RuleConfig, pattern: Option<&Pattern>) -> Result<Self, String> {
        let named = |key: &'static str| move |what: String| format!("{key}: {what}");
        let parse = |key: &'static str, text: &Option<String>| {
            let text = text.as_deref();
            text.map(|text| Template::parse(text, pattern))
                .transpose()
                .map_err(named(key))
        };
        let mut all = Self {
            name: parse("name", &config.name)?,
            value: parse("value", &config.value)?,
            help: parse("help", &config.help)?,
            ..Self::default()
        };
        for (name, value) in &config.labels {
            let name = Template::parse(name, pattern).map_err(named("labels"))?;
            let value = Template::parse(value, pattern).map_err(named("labels"))?;
            all.labels.push((name, value));
        }
        all.uses_whole = all.any(Template::uses_whole);
        all.uses_groups = all.any(Template::uses_groups);
        Ok(all)
    }

    fn any(&self, has: fn(&Template) -> bool) -> bool {
        let singles = [&self.name, &self.value, &self.help].into_iter().flatten();
        let pairs = self.labels.iter().flat_map(|(name, value)| [name, value]);
        singles.chain(pairs).any(has)
    }
}
