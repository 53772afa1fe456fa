//! `group` and `topk` over four SQLite shards give the same rows as SQLite gives for the undivided table.

use std::net::SocketAddr;

use serde_json::{Value, json};
use testing::rng::amount;
use testing::{Child, Rng, child, free_port, http};

use crate::harness::{Root, listening};

const SHARDS: usize = 4;
/// Number of the database that has all rows.
const UNDIVIDED: usize = SHARDS;

/// The columns of the table beside `id`, with their values. Few values cause many ties, and sums of quarters have no
/// rounding errors in SQLite.
const COLUMNS: [(&str, &[&str]); 7] = [
    (
        "name",
        &[
            "''", "'de'", "'DE'", "'a,b'", "'é'", "'😀'", "'none'", "'\"'",
        ],
    ),
    ("year", &["1", "1.0", "2", "2.0", "2.5", "-3"]),
    (
        "big",
        &["9007199254740992", "9007199254740993", "-9007199254740995"],
    ),
    ("amount", &["0", "7", "7.0", "-2.25", "100.5", "1e3"]),
    ("price", &["9.5", "10.25", "100", "0.75"]),
    (
        "day",
        &["'2025-12-31'", "'2026-01-09'", "'2026-01-10 08:00:00'"],
    ),
    ("zip", &["'9'", "'10'", "'010'", "'1e3'"]),
];

/// What `group` merges: the name in a row, and its expression in SQL.
const AGGREGATES: [(&str, &str); 15] = [
    ("orders", "count(*)"),
    ("amounts", "count(amount)"),
    ("prices", "count(price)"),
    ("sum_amount", "sum(amount)"),
    ("sum_big", "sum(big)"),
    ("sum_price", "sum(price)"),
    ("min_name", "min(name)"),
    ("min_day", "min(day)"),
    ("min_price", "min(price)"),
    ("max_amount", "max(amount)"),
    ("max_big", "max(big)"),
    ("max_price", "max(price)"),
    ("max_zip", "max(zip)"),
    ("mean", "avg(amount)"),
    ("mean_quoted", "avg(price)"),
];
const GROUP_OPTIONS: &str = "count: /orders, sum: /sum_big, \
    min: [/min_name, /min_day, /min_price], max: [/max_amount, /max_big, /max_price, /max_zip], \
    avg: [{at: /mean, sum: /sum_amount, count: /amounts}, {at: /mean_quoted, sum: /sum_price, count: /prices}]";

/// A merger, and the requests that must give equal rows.
#[derive(Debug)]
struct Query {
    merger: String,
    /// Body of the request to scatter-gather.
    divided: Value,
    /// Body of the request to the undivided database.
    undivided: Value,
    has_order: bool,
}

/// A name in a row, and its expression in SQL.
type Output = (&'static str, &'static str);

#[test]
fn merged_shards_equal_the_undivided_table() {
    let mut rng = Rng::from_environment();
    let leaf = SocketAddr::from(([127, 0, 0, 1], free_port()));
    let arguments = [
        "-c",
        include_str!("sqlite_leaf.py"),
        &leaf.port().to_string(),
    ];
    let _sqlite = Child::start(child::command("python3", &arguments));
    listening(leaf.port());

    let mut queries = Vec::new();
    for _ in 0..amount(10, 100) {
        queries.push(group_query(&mut rng));
        queries.push(topk_query(&mut rng));
    }
    let route = |(number, query): (usize, &Query)| {
        let merger = &query.merger;
        format!(
            "path: /{number}, shards: {SHARDS}, leaf: {{url: 'http://{leaf}'}}, merge: {merger}"
        )
    };
    let routes: Vec<String> = queries.iter().enumerate().map(route).collect();
    let root = Root::start(&routes.iter().map(String::as_str).collect::<Vec<_>>());

    let mut compared_rows = 0;
    for table in 0..amount(5, 50) {
        fill_table(leaf, [0, 3, 12, 40, 120][table % 5], &mut rng);
        for (number, query) in queries.iter().enumerate() {
            let body = query.divided.to_string();
            let response = http::post(root.at, &format!("/{number}"), &body).unwrap();
            assert_eq!(response.status, 200, "{query:#?} {}", response.text());
            assert_eq!(response.header("scatter-degraded"), None, "{query:#?}");

            let expected = rows(
                query_leaf(leaf, UNDIVIDED, &query.undivided),
                query.has_order,
            );
            assert_eq!(
                rows(response.json(), query.has_order),
                expected,
                "{query:#?}"
            );
            compared_rows += expected.len();
        }
    }
    assert!(compared_rows > 100, "{compared_rows}");
}

fn group_query(rng: &mut Rng) -> Query {
    let mut keys = COLUMNS.map(|(name, _)| (name, name)).to_vec();
    rng.shuffle(&mut keys);
    keys.truncate(rng.below(4));
    let names: Vec<&str> = keys.iter().map(|(name, _)| *name).collect();
    let places: Vec<String> = names.iter().map(|name| format!("/{name}")).collect();
    let group_by = match names.is_empty() {
        true => String::new(),
        false => format!("GROUP BY {}", names.join(", ")),
    };

    // Leaves may send their own averages, or leave them out.
    let outputs = [keys.as_slice(), &AGGREGATES].concat();
    let leaf_outputs = &outputs[..outputs.len() - rng.below(3)];
    let divided = json!({"sql": format!("{} {group_by}", select(leaf_outputs))});
    let mut undivided = json!({"sql": format!("{} {group_by}", select(&outputs))});

    let mut options = format!("at: /rows, key: {places:?}, {GROUP_OPTIONS}");
    let has_order = !rng.one_in(4);
    if has_order {
        // SQL leaves the order of ties open, so the keys decide them.
        let fields = [
            &[*rng.pick(&AGGREGATES), *rng.pick(&AGGREGATES)],
            keys.as_slice(),
        ]
        .concat();
        let (by, order_by) = sorting(&fields, rng);
        let n = 1 + rng.below(12);
        options.push_str(&format!(", by: {by}, n: {n}"));
        undivided =
            json!({"sql": format!("{} {group_by} {order_by}", select(&outputs)), "limit": n});
    }
    let sorts_by_zip = has_order && names.contains(&"zip");
    let text = if sorts_by_zip {
        "[/max_zip, /zip]"
    } else {
        "/max_zip"
    };
    Query {
        merger: format!("{{group: {{{options}, text: {text}}}}}"),
        divided,
        undivided,
        has_order,
    }
}

fn topk_query(rng: &mut Rng) -> Query {
    let mut fields = COLUMNS.map(|(name, _)| (name, name)).to_vec();
    rng.shuffle(&mut fields);
    fields.truncate(1 + rng.below(3));
    fields.push(("id", "id"));
    let (by, order_by) = sorting(&fields, rng);
    let text = if by.contains("/zip") { "/zip" } else { "[]" };

    let sql = format!("{} {order_by}", select(&fields));
    let request = json!({"sql": sql, "limit": 1 + rng.below(15), "offset": rng.below(10)});
    let page = "{body: true, n: /limit, offset: /offset}";
    Query {
        merger: format!("{{topk: {{at: /rows, by: {by}, text: {text}, n: 10, page: {page}}}}}"),
        divided: request.clone(),
        undivided: request,
        has_order: true,
    }
}

/// The beginning of a query. Prices are sent in quotes.
fn select(outputs: &[Output]) -> String {
    let column = |(name, expression): &Output| match name.ends_with("price") {
        true => format!("decimal({expression}) AS {name}"),
        false => format!("{expression} AS {name}"),
    };
    let columns: Vec<String> = outputs.iter().map(column).collect();
    format!("SELECT {} FROM sales", columns.join(", "))
}

/// A random order of these fields, as `by` and in SQL.
fn sorting(fields: &[Output], rng: &mut Rng) -> (String, String) {
    let mut by = Vec::new();
    let mut terms = Vec::new();
    for (name, expression) in fields {
        let order = rng.pick(&["asc", "desc"]);
        let nulls = rng.pick(&["first", "last"]);
        by.push(format!("{{at: /{name}, order: {order}, nulls: {nulls}}}"));
        // `price` alone would mean the text in the row, and not the number in the table.
        let expression = expression.replace("price", "sales.price");
        terms.push(format!("{expression} {order} NULLS {nulls}"));
    }
    (
        format!("[{}]", by.join(", ")),
        format!("ORDER BY {}", terms.join(", ")),
    )
}

/// Replaces the table in all databases. The rows go to a random number of shards, and the other shards stay empty.
fn fill_table(leaf: SocketAddr, row_count: usize, rng: &mut Rng) {
    let mut shards: Vec<usize> = (0..SHARDS).collect();
    rng.shuffle(&mut shards);
    shards.truncate(2 + rng.below(SHARDS - 1));

    let mut tables = vec![Vec::new(); SHARDS + 1];
    for id in 0..row_count {
        let values = COLUMNS.map(|(_, values)| {
            if rng.one_in(4) {
                "NULL"
            } else {
                *rng.pick(values)
            }
        });
        let row = format!("({id}, {})", values.join(", "));
        tables[*rng.pick(&shards)].push(row.clone());
        tables[UNDIVIDED].push(row);
    }

    let names = COLUMNS.map(|(name, _)| name).join(", ");
    for (database, rows) in tables.iter().enumerate() {
        let execute = |sql: &str| query_leaf(leaf, database, &json!({"sql": sql}));
        execute("DROP TABLE IF EXISTS sales");
        execute(&format!("CREATE TABLE sales (id, {names})"));
        if !rows.is_empty() {
            execute(&format!("INSERT INTO sales VALUES {}", rows.join(", ")));
        }
    }
}

fn query_leaf(leaf: SocketAddr, database: usize, request: &Value) -> Value {
    let database = database.to_string();
    let headers = [("Scatter-Shard", database.as_str())];
    http::call(leaf, "POST", "/", &headers, &request.to_string())
        .unwrap()
        .json()
}

/// The rows of a response as texts, in which 1.0 is written as 1.
fn rows(mut response: Value, has_order: bool) -> Vec<String> {
    let mut rows = Vec::new();
    for row in response["rows"].as_array_mut().unwrap() {
        for value in row.as_object_mut().unwrap().values_mut() {
            if let Some(whole) = value.to_string().strip_suffix(".0") {
                *value = whole.parse::<i64>().unwrap().into();
            }
        }
        row.sort_all_objects();
        rows.push(row.to_string());
    }
    if !has_order {
        rows.sort();
    }
    rows
}
