//! Parses the name, value, help and labels of a rule as templates.

use super::rule::RuleConfig;
use crate::pattern::Pattern;
use crate::template::{Template, TemplateError};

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
    pub(crate) fn new(
        config: &RuleConfig,
        pattern: Option<&Pattern>,
    ) -> Result<Self, TemplateError> {
        let parse = |key: &str, text: &str| {
            Template::parse(text, pattern).map_err(|what| TemplateError(format!("{key}: {what}")))
        };
        let optional = |key, text: Option<&str>| text.map(|text| parse(key, text)).transpose();
        let mut all = Self {
            name: optional("name", config.name.as_deref())?,
            value: optional("value", config.value.as_deref())?,
            help: optional("help", config.help.as_deref())?,
            ..Self::default()
        };
        for (name, value) in &config.labels {
            let label = (parse("labels", name)?, parse("labels", value)?);
            all.labels.push(label);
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
