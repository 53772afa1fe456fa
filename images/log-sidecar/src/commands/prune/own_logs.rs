//! Selects the logs that `prune` may delete, and names the others.

use std::collections::BTreeMap;

use anyhow::Result;
use management::ConfigError;
use management::settings::{Location, ProcessEnvironment};

use super::scope::{Foreign, Namespace, Scope};
use crate::commands::select::Selection;
use crate::commands::{StoreCommand, print_note};
use crate::config::args::OwnerArgs;
use crate::config::{Logs, placeholder_value};

/// Generations that are outside the scope for the same reason.
struct Group {
    count: usize,
    first_dir: String,
}

impl StoreCommand<'_> {
    /// Fails if a stream of the configuration also matches the streams of every neighbour in the store.
    pub(super) fn require_named_streams(&self) -> Result<(), ConfigError> {
        let mut templates = self.config.logs.iter().map(Logs::stream_template);
        let open_template = templates.find(|it| it.starts_with('{'));
        let Some(template) = open_template.filter(|_| self.streams.is_empty()) else {
            return Ok(());
        };
        let message = format!(
            "nothing was deleted, because the stream {template} also matches the streams of other services below \
             store.url; name each stream with --stream, or add --all-streams if no other service saves there"
        );
        let location = Location::Flag("stream".to_owned());
        Err(ConfigError::message(location, message))
    }

    /// Lists the generations that the flags select, and that this configuration could have written.
    pub(super) async fn own_logs(&self, args: &OwnerArgs) -> Result<Selection> {
        let owners = self.owners(args)?;
        let namespace = match &args.namespace {
            Some(pattern) => Namespace::Flag(pattern),
            None => placeholder_value("namespace", &ProcessEnvironment)
                .map_or(Namespace::Unknown, Namespace::Variable),
        };
        let mut scope = Scope::new(self.config, namespace);
        if !self.streams.is_empty() {
            // The listing has only the streams that the user has named.
            scope.allow_any_stream();
        }

        let mut selection = self.listed().await?;
        for (reason, group) in remove_foreign(&mut selection, &scope) {
            print_note(&describe(&reason, &group));
        }
        self.keep_owners(&mut selection, &owners, |dir| scope.owners(dir))?;
        require_one_namespace(&selection, &scope)?;
        Ok(selection)
    }
}

fn remove_foreign(selection: &mut Selection, scope: &Scope<'_>) -> BTreeMap<Foreign, Group> {
    let mut groups = BTreeMap::new();
    selection.positions.retain(|position| {
        let key = selection.catalog.key(*position);
        let Some(reason) = scope.why_foreign(&key) else {
            return true;
        };
        let group = groups.entry(reason).or_insert(Group {
            count: 0,
            first_dir: key.dir,
        });
        group.count += 1;
        false
    });
    groups
}

fn describe(reason: &Foreign, group: &Group) -> String {
    let logs = match reason {
        Foreign::Prefix { stream } => {
            format!("logs of the stream {stream} whose keys do not match store.url")
        }
        Foreign::Stream(name) => {
            format!("the stream {name}, which neither the configuration nor --stream names")
        }
        Foreign::Namespace(name) => format!("the namespace {name}"),
    };
    let Group { count, first_dir } = group;
    format!("leaving alone {logs}: {first_dir}/ (generations: {count})")
}

fn require_one_namespace(selection: &Selection, scope: &Scope<'_>) -> Result<(), ConfigError> {
    let dirs = selection
        .positions
        .iter()
        .map(|position| selection.catalog.key(*position).dir);
    let namespaces = Vec::from_iter(scope.unconfirmed_namespaces(dirs));
    if namespaces.len() <= 1 {
        return Ok(());
    }
    let message = format!(
        "nothing was deleted, because store.url matches the logs of several namespaces: {}; choose one with \
         --namespace or POD_NAMESPACE",
        namespaces.join(", ")
    );
    Err(ConfigError::message(
        Location::Flag("namespace".to_owned()),
        message,
    ))
}
