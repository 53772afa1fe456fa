//! Tests which requests a store gets, and how its responses are reported.

mod responses;
mod uploads;

use std::collections::BTreeMap;
use std::sync::Arc;

use object_store::ObjectStoreExt;
use object_store::path::Path;
use parking_lot::Mutex;
use testing::server::{Request, Server, respond};

use super::*;

const S3_CREDENTIALS: [(&str, &str); 2] = [
    ("AWS_ACCESS_KEY_ID", "any"),
    ("AWS_SECRET_ACCESS_KEY", "any"),
];
const AZURE_CREDENTIALS: [(&str, &str); 2] = [
    ("AZURE_STORAGE_ACCOUNT_NAME", "account"),
    ("AZURE_STORAGE_ACCOUNT_KEY", "a2V5"),
];

/// Starts a server that accepts all objects, and collects the requests.
fn recorder() -> (Server, Arc<Mutex<Vec<Request>>>) {
    let requests = Arc::new(Mutex::new(Vec::new()));
    let received = Arc::clone(&requests);
    let server = Server::streaming(move |request, client| {
        received.lock().push(request.clone());
        let headers = "ETag: \"1\"\r\nLast-Modified: Tue, 01 Jan 2030 00:00:00 GMT\r\n";
        respond(client, 201, headers, "")
    });
    (server, requests)
}

fn path(request: &Request) -> &str {
    request.path.split('?').next().unwrap_or_default()
}

fn config(scheme: &str, endpoint: Option<String>, environment: &[(&str, &str)]) -> StoreConfig {
    let owned = |(name, value): &(&str, &str)| ((*name).to_owned(), (*value).to_owned());
    StoreConfig {
        scheme: scheme.to_owned(),
        place: "queue".to_owned(),
        endpoint,
        environment: environment.iter().map(owned).collect::<BTreeMap<_, _>>(),
        ..StoreConfig::dir(std::path::Path::new(""))
    }
}

/// Stores an object, and returns the path that the server received.
async fn path_of_object(scheme: &str, environment: &[(&str, &str)]) -> String {
    let (server, requests) = recorder();
    let endpoint = format!("http://{}", server.address);
    let config = config(scheme, Some(endpoint), environment);
    let (store, _) = connect(&config).unwrap();
    let stored = store.put(&Path::from("uploads/a.jpg"), "a".into()).await;
    assert!(stored.is_ok(), "{environment:?}: {stored:?}");
    let requests = requests.lock();
    assert_eq!(requests.len(), 1, "{environment:?}: {requests:?}");
    path(&requests[0]).to_owned()
}

#[tokio::test]
async fn the_environment_does_not_override_the_s3_bucket() {
    for foreign in [
        ("AWS_BUCKET", "app"),
        ("AWS_BUCKET_NAME", "app"),
        ("AWS_ENDPOINT", "http://127.0.0.1:1"),
        ("AWS_ENDPOINT_URL", "http://127.0.0.1:1"),
        ("AWS_ENDPOINT_URL_S3", "http://127.0.0.1:1"),
        ("AWS_VIRTUAL_HOSTED_STYLE_REQUEST", "true"),
        ("AWS_S3_EXPRESS", "true"),
    ] {
        let environment = [&S3_CREDENTIALS[..], &[foreign]].concat();
        let path = path_of_object("s3", &environment).await;
        assert_eq!(path, "/queue/uploads/a.jpg", "{foreign:?}");
    }
}

#[tokio::test]
async fn the_environment_does_not_override_the_google_bucket() {
    for foreign in [
        ("GOOGLE_BUCKET", "app"),
        ("GOOGLE_BUCKET_NAME", "app"),
        ("GOOGLE_BASE_URL", "http://127.0.0.1:1"),
    ] {
        let environment = [("GOOGLE_BEARER_TOKEN", "any"), foreign];
        let path = path_of_object("gs", &environment).await;
        assert_eq!(path, "/queue/uploads%2Fa%2Ejpg", "{foreign:?}");
    }
}

#[tokio::test]
async fn the_environment_does_not_override_the_azure_container() {
    for (foreign, expected) in [
        (("AZURE_CONTAINER_NAME", "app"), "/queue/uploads/a.jpg"),
        (
            ("AZURE_STORAGE_ENDPOINT", "http://127.0.0.1:1"),
            "/queue/uploads/a.jpg",
        ),
        (
            ("AZURE_ENDPOINT", "http://127.0.0.1:1"),
            "/queue/uploads/a.jpg",
        ),
        // The paths of an emulator begin with the account.
        (
            ("AZURE_STORAGE_USE_EMULATOR", "true"),
            "/account/queue/uploads/a.jpg",
        ),
    ] {
        let environment = [&AZURE_CREDENTIALS[..], &[foreign]].concat();
        let path = path_of_object("az", &environment).await;
        assert_eq!(path, expected, "{foreign:?}");
    }
}

/// The path of an emulator's endpoint names the account.
#[tokio::test]
async fn the_environment_does_not_override_the_azure_account() {
    let authorization = Arc::new(Mutex::new(String::new()));
    let noted = Arc::clone(&authorization);
    let server = Server::streaming(move |request, client| {
        let header = request.header("authorization").unwrap_or_default();
        *noted.lock() = header.to_owned();
        respond(client, 201, "ETag: \"1\"\r\n", "")
    });
    let of_app = [
        ("AZURE_STORAGE_ACCOUNT_NAME", "app"),
        ("AZURE_STORAGE_ACCOUNT_KEY", "a2V5"),
    ];
    let endpoint = format!("http://{}/ours", server.address);
    let (store, _) = connect(&config("az", Some(endpoint), &of_app)).unwrap();
    // The test only looks at the request, not at the response.
    let _ = store.put(&Path::from("a.jpg"), "a".into()).await;
    let authorization = authorization.lock();
    assert!(
        authorization.starts_with("SharedKey ours:"),
        "{authorization}"
    );
}

/// Where only a proxy reaches the store, its host name has no address here.
#[tokio::test]
async fn a_proxy_passes_requests_on() {
    let (proxy, requests) = recorder();
    let proxy = format!("http://{}", proxy.address);
    let environment = [&S3_CREDENTIALS[..], &[("AWS_PROXY_URL", proxy.as_str())]].concat();
    let endpoint = "http://store.invalid:8333".to_owned();
    let (store, _) = connect(&config("s3", Some(endpoint), &environment)).unwrap();
    store.put(&Path::from("a.jpg"), "a".into()).await.unwrap();
    let requests = requests.lock();
    assert_eq!(path(&requests[0]), "http://store.invalid:8333/queue/a.jpg");
}

/// Azure's portal shows a text that has everything.
#[tokio::test]
async fn a_connection_string_leads_to_the_configured_container() {
    let (server, requests) = recorder();
    let text = format!(
        "DefaultEndpointsProtocol=http;AccountName=ours;AccountKey=a2V5;BlobEndpoint=http://{}/ours/;",
        server.address
    );
    let environment = [("AZURE_STORAGE_CONNECTION_STRING", text.as_str())];
    let (store, _) = connect(&config("az", None, &environment)).unwrap();
    store.put(&Path::from("a.jpg"), "a".into()).await.unwrap();
    let requests = requests.lock();
    assert_eq!(path(&requests[0]), "/ours/queue/a.jpg");
    let authorization = requests[0].header("authorization").unwrap();
    assert!(
        authorization.starts_with("SharedKey ours:"),
        "{authorization}"
    );
}

/// Azure Container Apps gives tokens at the URL in `IDENTITY_ENDPOINT`.
#[tokio::test]
async fn a_managed_identity_gets_its_token_from_the_identity_endpoint() {
    let identity = Server::streaming(|_, client| {
        let token = r#"{"access_token": "of-identity", "expires_on": "4102444800"}"#;
        respond(client, 200, "", token)
    });
    let url = format!("http://{}/msi/token", identity.address);
    let environment: &[(&str, &str)] = &[
        ("AZURE_STORAGE_ACCOUNT_NAME", "account"),
        ("IDENTITY_ENDPOINT", &url),
    ];
    let mut config = StoreConfig::bucket("az://queue", &environment).unwrap();
    // Without the variable, the request below would go to the metadata service of this machine.
    assert_eq!(config.environment.get("IDENTITY_ENDPOINT"), Some(&url));

    let (server, requests) = recorder();
    config.endpoint = Some(format!("http://{}", server.address));
    let (store, _) = connect(&config).unwrap();
    store.put(&Path::from("a.jpg"), "a".into()).await.unwrap();
    let requests = requests.lock();
    let authorization = requests[0].header("authorization").unwrap();
    assert_eq!(authorization, "Bearer of-identity");
}

/// The endpoint of the environment is used if the configuration has none.
#[tokio::test]
async fn an_endpoint_of_the_environment_is_for_the_configured_bucket() {
    let (server, requests) = recorder();
    let endpoint = format!("http://{}", server.address);
    let of_app = [("AWS_BUCKET", "app"), ("AWS_ENDPOINT_URL_S3", &endpoint)];
    let environment = [&S3_CREDENTIALS[..], &of_app].concat();
    let (store, _) = connect(&config("s3", None, &environment)).unwrap();
    store.put(&Path::from("a.jpg"), "a".into()).await.unwrap();
    assert_eq!(path(&requests.lock()[0]), "/queue/a.jpg");

    let of_app = [
        ("AWS_ENDPOINT_URL", "https://app.example.com"),
        ("AWS_VIRTUAL_HOSTED_STYLE_REQUEST", "true"),
    ];
    let error = connect(&config("s3", None, &of_app)).unwrap_err();
    let error = format!("{error:#}");
    assert!(error.contains("another bucket than queue"), "{error}");
}
