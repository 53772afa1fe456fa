//! Settings of new objects: storage class, tags, metadata and retention.

use std::collections::BTreeMap;
use std::time::{Duration, SystemTime};

use jiff::Timestamp;
use object_store::{Attribute, Attributes, HeaderMap, HeaderValue, TagSet};
use schemars::JsonSchema;
use serde::Deserialize;
use settings::values::Time;
use settings::{ConfigError, Field, scalar};

/// Objects of these classes must be requested hours before they can be read.
const OFFLINE_CLASSES: [(&str, &str); 3] =
    [("s3", "GLACIER"), ("s3", "DEEP_ARCHIVE"), ("az", "Archive")];

/// No store takes more tags for an object.
const TAGS_MAX: usize = 10;

/// Settings of new objects.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub struct ObjectSettings {
    /// Storage class of S3 and Google, or access tier of Azure.
    pub storage_class: Option<String>,
    /// Tags, by which lifecycle rules and permissions can choose objects.
    pub tags: BTreeMap<String, String>,
    /// Metadata, which the store returns with the object.
    pub metadata: BTreeMap<String, String>,
    /// For how long the store refuses to delete the object.
    pub retention: Option<Retention>,
}

/// Protects objects in an S3 bucket with Object Lock.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct Retention {
    /// Which users may delete the object earlier.
    pub mode: RetentionMode,
    /// Time from the upload until the object can be deleted.
    pub period: Duration,
}

/// Which users may delete a protected object before its time is over.
#[derive(Clone, Copy, Debug, Deserialize, Eq, JsonSchema, PartialEq)]
#[serde(rename_all = "lowercase")]
pub enum RetentionMode {
    /// Users with the permission `s3:BypassGovernanceRetention`.
    Governance,
    /// No user, not even the owner of the account.
    Compliance,
}

/// Protects new objects in an S3 bucket with Object Lock.
#[derive(Debug, Deserialize, JsonSchema)]
pub(crate) struct RetentionKeys {
    /// Which users may delete an object earlier.
    mode: RetentionMode,
    /// Time from the upload until an object can be deleted, such as `90d`.
    period: Time,
}

scalar!(#[derive(Debug)] pub(crate) StorageClass(String), "a storage class such as STANDARD_IA", |text| {
    is_name(text).then(|| text.to_owned())
});

// === impl ObjectSettings ===

impl ObjectSettings {
    /// Adds the storage class and the metadata to those of a request.
    pub(crate) fn add_attributes(&self, attributes: &mut Attributes) {
        if let Some(class) = &self.storage_class {
            attributes.insert(Attribute::StorageClass, class.clone().into());
        }
        for (name, value) in &self.metadata {
            let name = Attribute::Metadata(name.clone().into());
            attributes.insert(name, value.clone().into());
        }
    }

    /// Adds the tags to those of a request.
    pub(crate) fn add_tags(&self, tags: &mut TagSet) {
        for (name, value) in &self.tags {
            tags.push(name, value);
        }
    }
}

// === impl Retention ===

impl Retention {
    /// The headers of S3 for an object that is uploaded now.
    pub(crate) fn headers(self, now: SystemTime) -> HeaderMap {
        let mode = match self.mode {
            RetentionMode::Governance => "GOVERNANCE",
            RetentionMode::Compliance => "COMPLIANCE",
        };

        let mut headers = HeaderMap::new();
        headers.insert("x-amz-object-lock-mode", HeaderValue::from_static(mode));
        // A time after the year 9999 cannot be written. S3 then refuses the upload, because the mode needs a time.
        if let Ok(until) = Timestamp::try_from(now + self.period)
            && let Ok(until) = HeaderValue::from_str(&format!("{until:.0}"))
        {
            headers.insert("x-amz-object-lock-retain-until-date", until);
        }
        headers
    }
}

fn is_name(text: &str) -> bool {
    let is_allowed = |c: char| c.is_ascii_alphanumeric() || c == '_' || c == '-';
    !text.is_empty() && text.chars().all(is_allowed)
}

/// Returns the name of a storage class, if this kind of store can use it.
pub(crate) fn storage_class(
    StorageClass(class): StorageClass,
    scheme: &str,
    field: &Field<'_>,
) -> Result<String, ConfigError> {
    if scheme == "file" {
        return Err(field.error("a directory has no storage classes; remove this key"));
    }
    let is_offline = OFFLINE_CLASSES
        .iter()
        .any(|(of, offline)| *of == scheme && class.eq_ignore_ascii_case(offline));
    if is_offline {
        return Err(field.error(format!(
            "objects in the class {class} cannot be read immediately, but this image reads back what it stores; move \
             old objects there with a lifecycle rule of the bucket"
        )));
    }
    Ok(class)
}

pub(crate) fn check_tags(
    tags: &BTreeMap<String, String>,
    scheme: &str,
    field: &Field<'_>,
) -> Result<(), ConfigError> {
    match scheme {
        "file" => return Err(field.error("a directory has no tags; remove this key")),
        "gs" => {
            return Err(field.error("Google Cloud Storage has no tags for objects; use `metadata`"));
        }
        _ => {}
    }
    if tags.len() > TAGS_MAX {
        let found = format!("{} tags", tags.len());
        return Err(field.unexpected(found, format!("at most {TAGS_MAX} tags")));
    }
    Ok(())
}

pub(crate) fn check_metadata(
    metadata: &BTreeMap<String, String>,
    scheme: &str,
    field: &Field<'_>,
) -> Result<(), ConfigError> {
    if scheme == "file" {
        return Err(field.error("a directory has no metadata; remove this key"));
    }
    for (name, value) in metadata {
        // Metadata is sent in headers.
        let is_printable = |c: char| c == ' ' || c.is_ascii_graphic();
        if !is_name(name) {
            return Err(field.error(format!(
                "invalid name {name:?}: use letters, digits, '-' and '_'"
            )));
        }
        if !value.chars().all(is_printable) {
            return Err(field.error(format!(
                "invalid value of {name}: stores take only printable ASCII characters"
            )));
        }
    }
    Ok(())
}

pub(crate) fn retention(field: &Field<'_>, scheme: &str) -> Result<Retention, ConfigError> {
    if scheme != "s3" {
        return Err(field.error(
            "only S3 has a retention time for each object; set a retention policy for the bucket or \
             the container instead",
        ));
    }
    field.require("period", "a duration such as 90d")?;
    let RetentionKeys { mode, period } = field.deserialize()?;
    Ok(Retention {
        mode,
        period: period.0,
    })
}
