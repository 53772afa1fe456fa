//! The texts that identify items, submissions, stages, workers and results. Each kind has a type, so that one cannot
//! be passed for another.

use std::borrow::{Borrow, Cow};
use std::fmt;
use std::ops::Deref;

use schemars::{JsonSchema, Schema, SchemaGenerator};
use serde::{Deserialize, Serialize};

/// Defines a type that is stored, sent and printed as a plain string.
macro_rules! text_id {
    ($(#[$doc:meta])* $name:ident) => {
        $(#[$doc])*
        #[derive(Clone, Default, Deserialize, Eq, Hash, Ord, PartialEq, PartialOrd, Serialize)]
        #[serde(transparent)]
        pub struct $name(Box<str>);

        impl $name {
            /// The text, as users and commands see it.
            #[must_use]
            pub fn as_str(&self) -> &str {
                &self.0
            }
        }

        impl From<&str> for $name {
            fn from(text: &str) -> Self {
                Self(text.into())
            }
        }

        impl From<String> for $name {
            fn from(text: String) -> Self {
                Self(text.into())
            }
        }

        impl Deref for $name {
            type Target = str;

            fn deref(&self) -> &str {
                &self.0
            }
        }

        impl Borrow<str> for $name {
            fn borrow(&self) -> &str {
                &self.0
            }
        }

        impl PartialEq<&str> for $name {
            fn eq(&self, text: &&str) -> bool {
                self.as_str() == *text
            }
        }

        impl fmt::Debug for $name {
            fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
                fmt::Debug::fmt(&self.0, formatter)
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
                fmt::Display::fmt(&self.0, formatter)
            }
        }

        impl JsonSchema for $name {
            fn inline_schema() -> bool {
                true
            }

            fn schema_name() -> Cow<'static, str> {
                String::schema_name()
            }

            fn json_schema(generator: &mut SchemaGenerator) -> Schema {
                String::json_schema(generator)
            }
        }
    };
}

text_id! {
    /// The id of an item. A client chooses it for a submitted item, and the ids of the items that follow continue it.
    ItemId
}

text_id! {
    /// The name of a submission.
    SubmissionName
}

text_id! {
    /// The name of a stage of the pipeline.
    StageName
}

text_id! {
    /// The name of a worker process. A restarted worker has a new name.
    WorkerName
}

text_id! {
    /// Distinguishes the submitted items of one input whose outputs exist side by side, as for different `--meta`.
    Variant
}

text_id! {
    /// Identifies the submissions that repeat each other. Empty for a submission that belongs to no series.
    Series
}

text_id! {
    /// The SHA-256 of a published file, in hex. Empty if the content is unknown.
    Digest
}

impl Series {
    /// The series of all calls whose arguments have this hash.
    #[must_use]
    pub fn from_hash(hash: u64) -> Self {
        format!("{hash:016x}").into()
    }
}

impl WorkerName {
    /// The end of the name, which identifies the worker's root file system.
    #[must_use]
    pub fn file_system(&self) -> &str {
        self.rsplit('-').next().unwrap_or(self)
    }
}
