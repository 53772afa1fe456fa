//! A merged response has the shape and the type of the leaves' responses.

use serde_json::{Value, json};
use testing::server::{Server, respond};

use crate::harness::{JSON, Root};

const CSV: &str = "text/csv; charset=utf-8";

/// A leaf whose shards send these statuses, media types and bodies.
fn leaf(responses: &[(u16, &str, &str)]) -> Server {
    let mut replies = Vec::new();
    for (status, kind, body) in responses {
        let header = match *kind {
            "" => String::new(),
            kind => format!("Content-Type: {kind}\r\n"),
        };
        replies.push((*status, header, (*body).to_owned()));
    }
    Server::streaming(move |request, stream| {
        let shard: usize = request.header("scatter-shard").unwrap().parse().unwrap();
        let (status, header, body) = &replies[shard];
        respond(stream, *status, header, body)
    })
}

fn route(path: &str, leaf: &Server, settings: &str) -> String {
    let address = leaf.address;
    format!("path: {path}, shards: 2, leaf: {{url: 'http://{address}'}}, {settings}")
}

fn merge(settings: &str, bodies: [&Value; 2]) -> Value {
    let bodies = bodies.map(Value::to_string);
    let leaf = leaf(&bodies.each_ref().map(|it| (200, "application/json", &**it)));
    let response = Root::start(&[&route("/", &leaf, settings)]).get("/");
    assert_eq!(response.status, 200, "{settings}: {}", response.text());
    response.json()
}

/// InfluxDB's response to two statements, which sum up these sales by day and in total.
fn influx_response(sales: &[(&str, u64)]) -> Value {
    let mut days = std::collections::BTreeMap::new();
    for (day, price) in sales {
        *days.entry(day).or_insert(0) += price;
    }
    let total: u64 = days.values().sum();
    let days: Vec<_> = days.into_iter().collect();
    json!({"results": [
        {"statement_id": 0, "series": [{"name": "sales", "columns": ["day", "sum"], "values": days}]},
        {"statement_id": 1, "series": [{"name": "sales", "values": [[0, total]]}]},
    ]})
}

#[test]
fn several_mergers_and_keep_give_the_response_of_the_undivided_server() {
    let sales = [("mon", 2), ("tue", 3), ("mon", 5), ("wed", 7)];
    let settings = "merge: [{sum: {at: /results/1/series/0/values/0/1}}, \
                    {group: {at: /results/0/series/0/values, key: /0, sum: /1}}], \
                    keep: [/results/0/statement_id, /results/1/statement_id, /results/0/series/0/name, \
                    /results/0/series/0/columns, /results/1/series/0/name, /results/1/series/0/values/0/0, \
                    /results/2/absent]";
    let shards = [&influx_response(&sales[..2]), &influx_response(&sales[2..])];
    assert_eq!(merge(settings, shards), influx_response(&sales));
}

#[test]
fn each_merger_keeps_lists_as_lists_and_objects_as_objects() {
    let in_list = |value: &Value| json!(["other", {"0": value}]);
    for (merger, options, value, expected) in [
        ("sum", "", json!(2), json!(4)),
        ("min", "", json!(2), json!(2)),
        ("max", "", json!(2), json!(2)),
        ("count", "", json!([7]), json!(2)),
        ("set-union", "", json!([7]), json!([7])),
        ("histogram", "", json!({"a": 1}), json!({"a": 2})),
        ("topk", ", by: '', n: 3", json!([7]), json!([7, 7])),
        (
            "group",
            ", key: /0, sum: /1",
            json!([["a", 1]]),
            json!([["a", 2]]),
        ),
    ] {
        let settings = format!("merge: {{{merger}: {{at: /1/0{options}}}}}");
        let body = in_list(&value);
        assert_eq!(
            merge(&settings, [&body, &body]),
            json!([null, {"0": expected}])
        );
    }
}

#[test]
fn results_in_one_list_keep_their_indices() {
    let settings = "merge: [{max: {at: /3}}, {set-union: {at: /1}}], keep: [/4, /9]";
    let shards = [&json!([0, [1], 0, 5, null]), &json!([0, [2], 0, 6])];
    assert_eq!(
        merge(settings, shards),
        json!([null, [1, 2], null, 6, null])
    );

    // PHP writes a map as a list if its keys happen to be 0, 1 and so on.
    let settings = "merge: {sum: {at: /a/0}}, keep: /a/x";
    let shards = [&json!({"a": [1]}), &json!({"a": {"0": 2, "x": 3}})];
    assert_eq!(merge(settings, shards), json!({"a": {"0": 3, "x": 3}}));
}

#[test]
fn an_empty_result_has_the_type_of_the_leaves() {
    let json = "application/json";
    let ndjson = "application/x-ndjson";
    let table = "merge: concat, table-header: true";
    let concat = "merge: concat";
    for (settings, responses, kind, body) in [
        (table, [(200, CSV, ""); 2], CSV, ""),
        (table, [(200, json, "[]"), (200, CSV, "")], CSV, ""),
        (concat, [(204, "", ""), (204, CSV, "")], CSV, ""),
        (concat, [(200, ndjson, ""); 2], ndjson, ""),
        (concat, [(200, "text/plain", ""); 2], "text/plain", ""),
        ("merge: first", [(200, CSV, ""); 2], CSV, ""),
        (concat, [(204, "", ""), (204, json, "")], json, "[]"),
        (
            concat,
            [(204, "text/plain", ""), (200, "text/html", "")],
            json,
            "[]",
        ),
        (
            concat,
            [(200, json, "[]"), (200, "text/plain", "")],
            json,
            "[]",
        ),
        (concat, [(200, json, "[1]"), (200, CSV, "")], json, "[1]"),
    ] {
        let leaf = leaf(&responses);
        let response = Root::start(&[&route("/", &leaf, settings)]).get("/");
        assert_eq!(response.status, 200, "{responses:?}");
        assert_eq!(response.header("content-type"), Some(kind), "{responses:?}");
        assert_eq!(response.text(), body, "{responses:?}");
    }
}

#[test]
fn the_error_about_other_columns_names_the_setting_for_a_split_file() {
    let leaf = leaf(&[(200, CSV, "id,fruit\n1,apple\n"), (200, CSV, "2,pear\n")]);
    let root = Root::start(&[
        &route("/true", &leaf, "merge: concat, table-header: true"),
        &route("/false", &leaf, "merge: concat, table-header: false"),
    ]);
    let error = root.get("/true").text();
    assert!(error.contains("set `table-header: false`"), "{error}");
    assert_eq!(root.get("/false").text(), "id,fruit\n1,apple\n2,pear\n");
}

#[test]
fn the_log_shows_one_response_if_the_merger_finds_nothing_in_any() {
    const MESSAGE: &str =
        "the merger found nothing in any response; one response is logged per minute";
    let error = format!(r#"{{"error":"no such database: {}"}}"#, "é".repeat(200));
    let body = error.clone();
    let failing = Server::streaming(move |_, stream| respond(stream, 200, JSON, &body));
    let mixed = leaf(&[
        (200, "application/json", "{}"),
        (200, "application/json", r#"{"n":1}"#),
    ]);
    let sum = "merge: {sum: {at: /n}}";
    let mut root = Root::start(&[
        &route("/mixed", &mixed, &format!("{sum}, policy: {{first: 1}}")),
        &route("/failing", &failing, sum),
    ]);

    assert_eq!(root.get("/mixed").status, 200);
    for _ in 0..3 {
        let response = root.get("/failing");
        assert_eq!(response.status, 502);
        assert!(!response.text().contains("no such database"));
    }
    let line = root.child.logged(MESSAGE);
    assert_eq!(line["route"], "/failing");
    assert_eq!(line["response"], error[..error.floor_char_boundary(200)]);

    root.child.signal(testing::Signal::SIGTERM);
    root.child.end();
    assert_eq!(root.child.log().concat().matches(MESSAGE).count(), 1);
}
