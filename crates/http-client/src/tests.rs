//! Checks the errors for servers that respond in an unexpected way.

use std::io::{Read, Write};
use std::net::TcpListener;

use super::*;

/// Requests a URL of a server that sends `response` to every request. At most 4 bytes of the body are accepted.
async fn request(scheme: &str, response: &'static str) -> Result<Vec<u8>, Error> {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!(
        "{scheme}://{}/?token=s3cret",
        listener.local_addr().unwrap()
    );
    let server = std::thread::spawn(move || {
        let (mut stream, _) = listener.accept().unwrap();
        let read = stream.read(&mut [0; 4096]).unwrap();
        assert_ne!(read, 0, "the client has sent nothing");
        // This fails if the client has closed the connection after the first bytes.
        let _ = stream.write_all(response.as_bytes());
    });
    // The test needs no CA certificates, and the system may have none.
    let client = builder(&[&url]).tls_certs_only([]).build().unwrap();
    let response = client.get(url).send().await;
    let response = match response.and_then(Response::error_for_status) {
        Ok(response) => body(response, 4).await,
        Err(error) => Err(error.into()),
    };
    server.join().unwrap();
    response
}

#[tokio::test]
async fn errors_explain_the_problem_without_the_url() {
    let lost = |text: &str| Err(Error::Lost(text.to_owned()));

    let good = "HTTP/1.1 200 OK\r\ncontent-length: 4\r\n\r\ngood";
    assert_eq!(request("http", good).await, Ok(b"good".to_vec()));

    let long = "HTTP/1.1 200 OK\r\ncontent-length: 5\r\n\r\nlong!";
    let too_long = lost("the response is longer than 4 bytes");
    assert_eq!(request("http", long).await, too_long);

    let refused = "HTTP/1.1 403 Forbidden\r\ncontent-length: 0\r\n\r\n";
    let status = lost("HTTP status client error (403 Forbidden)");
    assert_eq!(request("http", refused).await, status);

    let tls_alert = "\x15\x03\x03";
    let no_http = lost("the response is not HTTP; if the server speaks TLS, use https://");
    assert_eq!(request("http", tls_alert).await, no_http);

    let no_tls = "the server does not seem to speak TLS; use http:// instead of https://";
    let no_tls = Err(Error::NotSent(no_tls.to_owned()));
    assert_eq!(request("https", good).await, no_tls);
}
