//! Reads names and `MBeanInfo`s from a graph of objects.

#[cfg(test)]
mod tests;

use std::collections::HashSet;

use crate::serialization::{Graph, NodeId, Slot, View};

use super::SessionError;
use super::budget::{Budget, BudgetExceeded};
use crate::{AttributeInfo, ObjectName};

/// The names in a set. Invalid names are skipped.
pub(super) fn names(graph: &Graph, root: NodeId) -> Result<Vec<ObjectName>, SessionError> {
    let Some(set) = graph.object(root) else {
        return Ok(Vec::new());
    };
    let mut budget = Budget::reply();
    let mut seen = HashSet::new();
    let mut names = Vec::new();
    for id in set.items().nodes().filter(|id| seen.insert(*id)) {
        let name = graph
            .object(id)
            .and_then(|name| name.items().nodes().next());
        let Some(name) = name.and_then(|name| graph.text(name)) else {
            continue;
        };
        budget
            .value(name.len())
            .map_err(|BudgetExceeded| too_large_error("names"))?;
        if let Ok(name) = ObjectName::parse(name)
            && !name.is_pattern()
        {
            names.push(name);
        }
    }
    Ok(names)
}

/// The attributes in an `MBeanInfo`.
pub(super) fn attributes(graph: &Graph, root: NodeId) -> Result<Vec<AttributeInfo>, SessionError> {
    let Some(info) = graph.object(root) else {
        return Ok(Vec::new());
    };
    let View::Array(attributes) = graph.view(info.node("attributes")) else {
        return Ok(Vec::new());
    };
    let mut budget = Budget::reply();
    let mut seen = HashSet::new();
    let mut infos = Vec::new();
    for id in attributes.items().nodes().filter(|id| seen.insert(*id)) {
        let Some(attribute) = graph.object(id) else {
            continue;
        };
        let text = |field| graph.text(attribute.node(field)).unwrap_or_default();
        let name = text("name");
        let declared = text("attributeType");
        let description = text("description");
        budget
            .value(name.len() + declared.len() + description.len())
            .map_err(|BudgetExceeded| too_large_error("attributes"))?;
        infos.push(AttributeInfo {
            name: name.to_owned(),
            declared: declared.to_owned(),
            description: description.to_owned(),
            readable: attribute.field("isRead") == Some(Slot::Boolean(true)),
        });
    }
    Ok(infos)
}

fn too_large_error(what: &str) -> SessionError {
    SessionError::Protocol(format!(
        "the JVM's response is too large: more {what} than allowed"
    ))
}
