//! Reads credentials for S3 from a file in the format of Amazon's own tools.
//!
//! The file is read for each request, so that credentials can be replaced while the process runs.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use async_trait::async_trait;
use object_store::CredentialProvider;
use object_store::aws::AwsCredential;

use crate::problem::NoCredentials;

/// Size limit. A larger file is probably the wrong one.
const FILE_BYTES_MAX: u64 = 1 << 20;

/// A file with credentials for one or several profiles.
#[derive(Debug)]
pub(crate) struct CredentialsFile {
    pub(crate) path: PathBuf,
    /// Name of the section that has the credentials.
    pub(crate) profile: String,
}

// === impl CredentialsFile ===

impl CredentialsFile {
    fn read(&self) -> io::Result<AwsCredential> {
        let text = settings::read_text(&self.path, FILE_BYTES_MAX)?;
        let missing = |key: &str| {
            let message = format!("the profile {} has no {key}", self.profile);
            io::Error::new(io::ErrorKind::InvalidData, message)
        };
        let value = |key: &str| value(&text, &self.profile, key);
        Ok(AwsCredential {
            key_id: value("aws_access_key_id").ok_or_else(|| missing("aws_access_key_id"))?,
            secret_key: value("aws_secret_access_key")
                .ok_or_else(|| missing("aws_secret_access_key"))?,
            token: value("aws_session_token"),
        })
    }
}

#[async_trait]
impl CredentialProvider for CredentialsFile {
    type Credential = AwsCredential;

    async fn get_credential(&self) -> object_store::Result<Arc<AwsCredential>> {
        let credential = self.read().map_err(|error| object_store::Error::Generic {
            store: "S3",
            source: Box::new(NoCredentials {
                advice: "check the file that AWS_SHARED_CREDENTIALS_FILE names",
                reason: format!("{}: {error}", self.path.display()),
            }),
        })?;
        Ok(Arc::new(credential))
    }
}

/// The value of a key in a section.
fn value(text: &str, section: &str, key: &str) -> Option<String> {
    let mut is_in_section = false;
    for line in text.lines().map(str::trim) {
        if let Some(name) = line.strip_prefix('[') {
            let name = name.trim_end_matches(']').trim();
            is_in_section = name == section;
            continue;
        }
        if is_in_section
            && let Some((name, value)) = line.split_once('=')
            && name.trim() == key
        {
            return Some(value.trim().to_owned());
        }
    }
    None
}
