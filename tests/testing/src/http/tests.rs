use super::parse;

#[test]
fn a_response_has_a_status_and_a_body() {
    let response = parse(b"HTTP/1.0 502 Bad Gateway\r\nA: b\r\n\r\nno\r\n\r\nserver").unwrap();
    assert_eq!(
        (response.status, response.text()),
        (502, "no\r\n\r\nserver".to_owned())
    );
}

#[test]
fn incomplete_responses_and_other_protocols_are_refused() {
    for response in [
        "",
        "HTTP/1.0 200 OK\r\n",
        "SSH-2.0\r\n\r\n",
        "HTTP/1.1\r\n\r\n",
    ] {
        assert!(parse(response.as_bytes()).is_none(), "{response:?}");
    }
}
