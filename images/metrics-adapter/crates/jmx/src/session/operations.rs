//! Calls an operation of a bean, or reads one attribute, and returns the result with the elements of an array.

use std::time::Instant;

use super::budget::{Budget, BudgetExceeded};
use super::{Session, SessionError, convert, methods};
use crate::serialization::{
    Graph, NodeId, View, push_longs, push_null, push_object_name, push_parameter, push_string,
    push_strings,
};
use crate::{Number, Value};

/// The parameter of an operation.
#[derive(Clone, Copy, Debug)]
pub enum Parameter<'a> {
    /// The operation has no parameter.
    None,
    /// A `long[]`.
    Longs(&'a [i64]),
    /// A `String[]`.
    Texts(&'a [&'a str]),
}

// === impl Session ===

impl Session {
    /// Calls an operation of a bean. Returns the elements of the result if it is an array of objects or a `long[]`,
    /// nothing if it is null, and else the result as the only element.
    ///
    /// # Errors
    /// [`SessionError`]. A user with the access `readonly` gets a `java.lang.SecurityException`.
    pub fn invoke(
        &mut self,
        bean: &str,
        operation: &str,
        parameter: Parameter<'_>,
        deadline: Instant,
    ) -> Result<Vec<Value>, SessionError> {
        let root = self.pipeline.call(methods::INVOKE, deadline, |out| {
            push_object_name(bean, out);
            push_string(operation, out);
            parameter.push_with_signature(out);
            push_null(out);
        })?;
        elements(&self.pipeline.graph, root)
    }

    /// Reads one attribute of a bean, and returns its elements as [`Session::invoke`] does.
    ///
    /// # Errors
    /// [`SessionError`].
    pub fn attribute(
        &mut self,
        bean: &str,
        attribute: &str,
        deadline: Instant,
    ) -> Result<Vec<Value>, SessionError> {
        let root = self
            .pipeline
            .call(methods::GET_ATTRIBUTE, deadline, |out| {
                push_object_name(bean, out);
                push_string(attribute, out);
                push_null(out);
            })?;
        elements(&self.pipeline.graph, root)
    }
}

// === impl Parameter ===

impl Parameter<'_> {
    /// Writes the list of parameters, and then the list of their types.
    fn push_with_signature(self, out: &mut Vec<u8>) {
        let mut value = Vec::new();
        let java_type = match self {
            Self::None => {
                push_null(out);
                push_null(out);
                return;
            }
            Self::Longs(numbers) => {
                push_longs(numbers, &mut value);
                "[J"
            }
            Self::Texts(texts) => {
                push_strings(texts, &mut value);
                "[Ljava.lang.String;"
            }
        };
        push_parameter(&value, out);
        push_strings(&[java_type], out);
    }
}

fn elements(graph: &Graph, root: NodeId) -> Result<Vec<Value>, SessionError> {
    let array = match graph.view(root) {
        View::Null => return Ok(Vec::new()),
        View::Array(array) => array,
        _ => return Ok(vec![convert::value_of(graph, root)]),
    };
    if array.class_name() == "[J" {
        let (longs, _) = array.bytes().as_chunks();
        let number = |bytes: &[u8; 8]| Value::Number(Number::Integer(i64::from_be_bytes(*bytes)));
        return Ok(longs.iter().map(number).collect());
    }

    let mut budget = Budget::reply();
    let mut values = Vec::new();
    for id in array.items().nodes() {
        budget.value(0).map_err(|BudgetExceeded| {
            SessionError::Protocol("the JVM's response has more elements than allowed".to_owned())
        })?;
        values.push(convert::value_within(graph, id, 0, &mut budget));
    }
    Ok(values)
}
