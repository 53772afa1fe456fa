//! Tests what each new object gets beside its content.

use std::io::Write;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use object_store::{MultipartUpload, PutPayload};

use super::*;

/// MD5 of the text `hello` in base64.
const MD5_OF_HELLO: &str = "XUFAKrxLKna5cZ2REBfFkg==";

fn settings() -> ObjectSettings {
    ObjectSettings {
        storage_class: Some("COOL".to_owned()),
        tags: [("team".to_owned(), "a & b".to_owned())].into(),
        metadata: [("cluster".to_owned(), "eu-1".to_owned())].into(),
        retention: None,
    }
}

/// Stores the text `hello`, and returns the request.
async fn upload(scheme: &str, credentials: &[(&str, &str)], objects: ObjectSettings) -> Request {
    let (server, requests) = recorder();
    let endpoint = format!("http://{}", server.address);
    let config = StoreConfig {
        objects,
        ..config(scheme, Some(endpoint), credentials)
    };
    let (store, _) = connect(&config).unwrap();
    store.put(&Path::from("a"), "hello".into()).await.unwrap();
    let requests = requests.lock();
    requests[0].clone()
}

/// A bucket with Object Lock refuses objects without a checksum.
#[tokio::test]
async fn s3_gets_a_checksum_that_is_signed() {
    let request = upload("s3", &S3_CREDENTIALS, ObjectSettings::default()).await;
    assert_eq!(request.header("content-md5"), Some(MD5_OF_HELLO));
    let authorization = request.header("authorization").unwrap();
    assert!(authorization.contains("content-md5;"), "{authorization}");
    let newer = request.header("x-amz-checksum-sha256");
    assert_eq!(newer, None, "Backblaze B2 refuses it");

    let wants_newer = [("AWS_CHECKSUM_ALGORITHM", "SHA256")];
    let environment = [&S3_CREDENTIALS[..], &wants_newer].concat();
    let request = upload("s3", &environment, ObjectSettings::default()).await;
    assert_eq!(request.header("content-md5"), None);
    assert!(request.header("x-amz-checksum-sha256").is_some());
}

#[tokio::test]
async fn each_part_of_a_large_object_has_its_checksum() {
    let requests = Arc::new(Mutex::new(Vec::new()));
    let received = Arc::clone(&requests);
    let server = Server::streaming(move |request, client| {
        received.lock().push(request.clone());
        let body = match request.path.ends_with("?uploads=") || request.path.ends_with("?uploads") {
            true => {
                "<InitiateMultipartUploadResult><UploadId>7</UploadId></InitiateMultipartUploadResult>"
            }
            false if request.method == "POST" => {
                "<CompleteMultipartUploadResult><ETag>\"2\"</ETag></CompleteMultipartUploadResult>"
            }
            false => "",
        };
        respond(client, 200, "ETag: \"1\"\r\n", body)
    });
    let config = StoreConfig {
        objects: settings(),
        ..config(
            "s3",
            Some(format!("http://{}", server.address)),
            &S3_CREDENTIALS,
        )
    };
    let (store, _) = connect(&config).unwrap();
    let mut upload = store.put_multipart(&Path::from("a")).await.unwrap();
    for part in ["hello", "there"] {
        upload.put_part(PutPayload::from(part)).await.unwrap();
    }
    upload.complete().await.unwrap();

    let requests = requests.lock();
    let methods: Vec<_> = requests.iter().map(|it| it.method.as_str()).collect();
    assert_eq!(methods, ["POST", "PUT", "PUT", "POST"]);
    assert_eq!(requests[0].header("x-amz-storage-class"), Some("COOL"));
    assert_eq!(requests[1].header("content-md5"), Some(MD5_OF_HELLO));
    assert_ne!(requests[2].header("content-md5"), Some(MD5_OF_HELLO));
    assert_eq!(requests[3].header("if-none-match"), None);
    let parts = requests[3].text();
    assert!(parts.contains("<PartNumber>2</PartNumber>"), "{parts}");
}

/// The store has completed the upload, but its response was lost. So it does not know the upload when it is queried
/// again.
#[tokio::test]
async fn an_upload_that_was_completed_before_is_complete() {
    for (size, is_complete) in [("10", true), ("7", false)] {
        let completions = AtomicUsize::new(0);
        let server = Server::streaming(move |request, client| {
            let etag = "ETag: \"1\"\r\n";
            let id = "<InitiateMultipartUploadResult><UploadId>7</UploadId></InitiateMultipartUploadResult>";
            match request.method.as_str() {
                "POST" if request.path.contains("?uploads") => respond(client, 200, etag, id),
                "POST" if completions.fetch_add(1, Ordering::Relaxed) == 0 => {
                    respond(client, 500, "", "")
                }
                "POST" => respond(client, 404, "", "<Error><Code>NoSuchUpload</Code></Error>"),
                "HEAD" => {
                    let modified = "Last-Modified: Wed, 21 Oct 2015 07:28:00 GMT";
                    let head = format!(
                        "HTTP/1.1 200 OK\r\n{etag}{modified}\r\nContent-Length: {size}\r\n\r\n"
                    );
                    client.write_all(head.as_bytes())
                }
                _ => respond(client, 200, etag, ""),
            }
        });
        let endpoint = format!("http://{}", server.address);
        let (store, _) = connect(&config("s3", Some(endpoint), &S3_CREDENTIALS)).unwrap();
        let mut upload = store.put_multipart(&Path::from("a")).await.unwrap();
        for part in ["hello", "there"] {
            upload.put_part(PutPayload::from(part)).await.unwrap();
        }
        let result = upload.complete().await;
        assert_eq!(result.is_ok(), is_complete, "{result:?}");
    }
}

#[tokio::test]
async fn settings_reach_each_store_under_its_names() {
    let google = [("GOOGLE_BEARER_TOKEN", "any")];
    let without_tags = ObjectSettings {
        tags: BTreeMap::new(),
        ..settings()
    };
    for (scheme, credentials, settings, class, metadata, tags) in [
        (
            "s3",
            &S3_CREDENTIALS[..],
            settings(),
            "x-amz-storage-class",
            "x-amz-meta-cluster",
            Some("x-amz-tagging"),
        ),
        (
            "az",
            &AZURE_CREDENTIALS,
            settings(),
            "x-ms-access-tier",
            "x-ms-meta-cluster",
            Some("x-ms-tags"),
        ),
        (
            "gs",
            &google,
            without_tags,
            "x-goog-storage-class",
            "x-goog-meta-cluster",
            None,
        ),
    ] {
        let request = upload(scheme, credentials, settings).await;
        assert_eq!(request.header(class), Some("COOL"), "{scheme}");
        assert_eq!(request.header(metadata), Some("eu-1"), "{scheme}");
        if let Some(tags) = tags {
            assert_eq!(request.header(tags), Some("team=a+%26+b"), "{scheme}");
        }
    }
}

#[tokio::test]
async fn retention_ends_after_its_period() {
    let settings = ObjectSettings {
        retention: Some(Retention {
            mode: RetentionMode::Governance,
            period: Duration::from_hours(48),
        }),
        ..ObjectSettings::default()
    };
    let before = jiff::Timestamp::now() + jiff::SignedDuration::from_hours(48);
    let request = upload("s3", &S3_CREDENTIALS, settings).await;
    let mode = request.header("x-amz-object-lock-mode");
    assert_eq!(mode, Some("GOVERNANCE"));
    let until: jiff::Timestamp = request
        .header("x-amz-object-lock-retain-until-date")
        .unwrap()
        .parse()
        .unwrap();
    let late = until.duration_since(before);
    assert!((-1..60).contains(&late.as_secs()), "{until} {before}");
    let authorization = request.header("authorization").unwrap();
    let is_signed = authorization.contains("x-amz-object-lock-retain-until-date");
    assert!(is_signed, "{authorization}");
}

#[test]
fn the_end_of_a_retention_is_written_in_whole_seconds() {
    let retention = Retention {
        mode: RetentionMode::Compliance,
        period: Duration::from_hours(24),
    };
    let now = std::time::UNIX_EPOCH + Duration::from_millis(1_767_571_200_999);
    let headers = retention.headers(now);
    let until = &headers["x-amz-object-lock-retain-until-date"];
    assert_eq!(until, "2026-01-06T00:00:00Z");
}
