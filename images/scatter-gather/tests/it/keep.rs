//! `keep` copies members of the leaves' responses into the merged one.

use serde_json::json;
use testing::server::{Server, respond};

use crate::harness::{JSON, Root};

#[test]
fn only_named_members_are_copied_and_differences_are_reported() {
    let leaf = Server::streaming(|request, stream| {
        let body = match request.header("scatter-shard") {
            Some("0") => r#"{"ms":1.10,"next":null,"data":{"names":["a","a"],"rows":[1]}}"#,
            _ => r#"{"ms":2,"note":{},"other":1,"data":{"names":["a", "a"],"rows":[2]}}"#,
        };
        respond(stream, 200, JSON, body)
    });
    let route = format!(
        "shards: 2, leaf: {{url: 'http://{}'}}, \
         merge: {{topk: {{at: /data/rows, by: '', n: 2, page: {{n: size}}}}}}",
        leaf.address
    );
    let root = Root::start(&[
        &format!("path: /plain, {route}"),
        &format!("path: /keep, {route}, keep: [/ms, /next, /note, /absent, /data/names]"),
    ]);
    assert_eq!(root.get("/plain").text(), r#"{"data":{"rows":[2,1]}}"#);

    let response = root.get("/keep?size=1");
    let data = json!({"names": ["a", "a"], "rows": [2]});
    assert_eq!(
        response.json(),
        json!({"ms": 1.1, "next": null, "note": {}, "data": data})
    );
    assert!(response.text().contains("1.10"));
    assert_eq!(response.header("scatter-differing"), Some(r#""/ms""#));
}
