//! The client of a store, which adds checksums and further headers to uploads.
//!
//! Each object that goes to S3 has a `Content-MD5`. Buckets with Object Lock refuse objects without a
//! checksum. Amazon's newer checksums would do as well, but Backblaze B2 and others refuse those.

use std::sync::Arc;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use md5::{Digest, Md5};
use object_store::aws::{AmazonS3, AmazonS3Builder};
use object_store::multipart::MultipartStore;
use object_store::{ClientOptions, HeaderMap, HeaderValue, ObjectStore, PutPayload, Result};

/// Client of a store.
#[derive(Clone)]
pub(crate) struct Client {
    pub(crate) store: Arc<dyn ObjectStore>,
    /// The same store, for uploads in parts.
    pub(crate) parts: Arc<dyn MultipartStore>,
    /// `None` if the store is not S3, or has no checksums.
    pub(crate) s3: Option<S3Headers>,
}

/// Makes clients of S3 that send further headers.
///
/// A header belongs to the signature of a request, and the library adds only those that a client has
/// for all its requests. So each upload has a client of its own; they share their connections.
#[derive(Clone, Debug)]
pub(crate) struct S3Headers {
    pub(crate) builder: AmazonS3Builder,
    pub(crate) options: ClientOptions,
    /// Whether the library sends a checksum of another kind, because a variable enables it.
    pub(crate) has_checksum: bool,
}

// === impl Client ===

impl Client {
    pub(crate) fn new(store: impl ObjectStore + MultipartStore, s3: Option<S3Headers>) -> Self {
        let store = Arc::new(store);
        Self {
            store: Arc::clone(&store) as _,
            parts: store,
            s3,
        }
    }
}

// === impl S3Headers ===

impl S3Headers {
    /// A client for the upload of this payload.
    pub(crate) fn client_for(
        &self,
        payload: &PutPayload,
        mut headers: HeaderMap,
    ) -> Result<AmazonS3> {
        if !self.has_checksum {
            add_checksum(&mut headers, payload);
        }
        self.client(headers)
    }

    /// A client that deletes up to 1,000 objects with one request. Some stores refuse such requests.
    pub(crate) fn client_for_bulk_deletion(&self) -> Result<AmazonS3> {
        let builder = self.builder.clone().with_disable_bulk_delete(false);
        builder.with_client_options(self.options.clone()).build()
    }

    /// A client that sends these headers with each request.
    pub(crate) fn client(&self, headers: HeaderMap) -> Result<AmazonS3> {
        let options = self.options.clone().with_default_headers(headers);
        self.builder.clone().with_client_options(options).build()
    }
}

fn add_checksum(headers: &mut HeaderMap, payload: &PutPayload) {
    let mut md5 = Md5::new();
    for piece in payload {
        md5.update(piece);
    }
    let checksum = BASE64_STANDARD.encode(md5.finalize());
    // Base64 has only characters that a header may have.
    if let Ok(checksum) = HeaderValue::from_str(&checksum) {
        headers.insert("content-md5", checksum);
    }
}
