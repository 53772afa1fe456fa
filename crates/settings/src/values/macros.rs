//! Macros that define the type of a value in one statement.

use schemars::{Schema, json_schema};
use serde_json::Value;

use crate::Expected;

/// Defines a newtype that is read from one text.
///
/// - `scalar!(Share(f64), "a number from 0 to 1", parse)` has the text for "expected", and `parse` returns an `Option`.
/// - In `scalar!(Url(Target), parse)`, `parse` returns that text as an [`Expected`]. For a list or a mapping,
///   `parse` gets an empty text.
///
/// The schema allows each text. `Timeout(Duration) as Time` takes the schema of another type.
#[macro_export]
macro_rules! scalar {
    ($(#[$attribute:meta])* $visibility:vis $name:ident($type:ty) $(as $like:ty)?, $expected:expr, $parse:expr $(,)?) => {
        $crate::scalar!(@define $(#[$attribute])* $visibility $name($type), |text| {
            let parse: fn(&str) -> Option<$type> = $parse;
            text.and_then(parse).ok_or_else(|| $crate::Expected($expected.to_string()))
        });
        $crate::scalar!(@schema $name $($like)?);
    };
    ($(#[$attribute:meta])* $visibility:vis $name:ident($type:ty) $(as $like:ty)?, $parse:expr $(,)?) => {
        $crate::scalar!(@define $(#[$attribute])* $visibility $name($type), |text| {
            let parse: fn(&str) -> Result<$type, $crate::Expected> = $parse;
            parse(text.unwrap_or_default())
        });
        $crate::scalar!(@schema $name $($like)?);
    };
    (@define $(#[$attribute:meta])* $visibility:vis $name:ident($type:ty), $parse:expr) => {
        $(#[$attribute])*
        $visibility struct $name($visibility $type);

        impl<'de> $crate::values::serde::Deserialize<'de> for $name {
            fn deserialize<D: $crate::values::serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
                $crate::values::scalar(deserializer, $parse).map(Self)
            }
        }
    };
    (@schema $name:ident) => {
        $crate::scalar!(@schema $name String);
    };
    (@schema $name:ident $like:ty) => {
        $crate::schema!($name, |generator| generator.subschema_for::<$like>());
    };
}

/// Defines a newtype that is read from one of some words: `words!(Switch(bool), [("on", true), ("off", false)])`.
///
/// A text after the words replaces their list in error messages.
#[macro_export]
macro_rules! words {
    ($(#[$attribute:meta])* $visibility:vis $name:ident($type:ty), $words:expr $(, $expected:expr)? $(,)?) => {
        $crate::scalar!(@define $(#[$attribute])* $visibility $name($type), |text| {
            $crate::values::choose(text, $words.into())$(.map_err(|_| $crate::Expected($expected.to_string())))?
        });
        $crate::schema!($name, |_| $crate::values::words_schema(&$words.map(|(word, _)| word)));

        impl $crate::values::serde::Serialize for $name {
            fn serialize<S: $crate::values::serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
                let word = $words.into_iter().find(|(_, meaning)| *meaning == self.0);
                serializer.serialize_str(word.map_or("", |(word, _)| word))
            }
        }
    };
}

/// Gives a type the JSON schema that a function of the generator returns. Generic parameters stand in brackets before
/// the type.
#[macro_export]
macro_rules! schema {
    ([$($parameters:tt)*] $type:ty, $schema:expr) => {
        impl<$($parameters)*> $crate::values::schemars::JsonSchema for $type {
            fn inline_schema() -> bool {
                true
            }

            fn schema_name() -> std::borrow::Cow<'static, str> {
                std::any::type_name::<Self>().into()
            }

            fn json_schema(
                generator: &mut $crate::values::schemars::SchemaGenerator,
            ) -> $crate::values::schemars::Schema {
                let schema: fn(&mut $crate::values::schemars::SchemaGenerator) -> _ = $schema;
                schema(generator)
            }
        }
    };
    ($type:ty, $schema:expr) => {
        $crate::schema!([] $type, $schema);
    };
}

/// Returns the meaning of a word.
///
/// # Errors
/// The text is not one of the words. The error lists them.
pub fn choose<T>(text: Option<&str>, mut words: Vec<(&str, T)>) -> Result<T, Expected> {
    if let Some(index) = words.iter().position(|(word, _)| Some(*word) == text) {
        return Ok(words.swap_remove(index).1);
    }
    let mut names: Vec<&str> = words.iter().map(|(word, _)| *word).collect();
    names.retain(|name| !name.is_empty());
    Err(Expected(names.join(" or ")))
}

/// The schema of a value that is one of these words.
#[must_use]
pub fn words_schema(words: &[&str]) -> Schema {
    let mut values: Vec<Value> = Vec::new();
    for word in words {
        // Without quotes, editors read `true` and `false` as booleans.
        values.extend(word.parse::<bool>().ok().map(Value::from));
        values.push((*word).into());
    }
    json_schema!({ "enum": values })
}
