//! The web UI at `/`, used in a real browser, and the parts of the API that only it needs.

use serde_json::{Value, json};
use testing::chromium::Browser;
use testing::{Child, Signal, free_address, http, wait};

use crate::harness::{Dir, Served};

/// Fails as long as the file `fixed` is missing.
const PICKY: &str = "
pipeline: letters
stages:
  check:
    run: [sh, -c, 'test -e FIXED || { echo \"<b>cannot</b> read $1\"; exit 3; }; cp \"$1\" \"$2\"', sh, '{in}', '{out}']
    retry: {max: 2, base: 1ms}
";

/// A queue in which these files have failed. They are done when the file `fixed` exists.
fn queue_with_failed(names: &[&str]) -> (Served, Child) {
    let served = Served::new("");
    let fixed = served.dir.path("fixed");
    let pipeline = PICKY.replace("FIXED", fixed.to_str().unwrap());
    served.dir.write("pipeline.yaml", &pipeline);
    let queue = served.start("run", "state", &[]);
    for name in names {
        served.dir.write(&format!("in/{name}"), name);
    }
    let input = served.dir.path("in");
    served.ask(&["submit", "--run", "monday", input.to_str().unwrap()]);
    wait::until("all items have failed", || {
        served.get("status")["stages"][0]["items"]["dead"] == names.len()
    });
    (served, queue)
}

#[test]
fn the_workers_and_the_failed_items_are_in_the_status() {
    let (served, queue) = queue_with_failed(&["a.txt"]);
    let admin = |path: &str| {
        http::get(queue.address("admin"), &format!("/mgmt/v1/{path}"))
            .unwrap()
            .json()
    };
    wait::until("the worker waits for an item", || {
        served.get("workers")["workers"][0]["free"].as_u64() > Some(0)
    });
    let name = served.get("workers")["workers"][0]["name"].take();

    let service = &admin("status")["service"];
    assert_eq!(service["level"], "trouble");
    assert_eq!(service["tables"][0]["rows"][0]["cells"][0], name);
    assert_eq!(
        service["tables"][1]["rows"][0]["cells"][1],
        "has dead-lettered items"
    );
    assert_eq!(
        admin("config")["values"]["stages"]["value"][0]["name"],
        "check"
    );
}

/// A script that finds a button by its text.
fn button(place: &str, text: &str) -> String {
    format!(
        "[...document.querySelectorAll('{place} button')].find((it) => it.textContent === '{text}')"
    )
}

/// A script that checks whether an element has a text.
fn says(place: &str, text: &str) -> String {
    format!("document.querySelector('{place}')?.innerText.includes('{text}')")
}

#[test]
fn a_failed_item_is_found_read_and_retried() {
    // Names and output can look like markup. They must stay text.
    let name = "<img src=x onerror=document.title=1>.txt";
    let (served, _queue) = queue_with_failed(&[name]);
    let Some(mut browser) = Browser::open(&served.url()) else {
        return;
    };

    browser.until(&says(
        "#failures",
        "1 item in stage check: exit 3: <b>cannot</b> read …",
    ));
    browser.click(&button("#failures", "Show item"));
    browser.until("document.querySelector('#item').open");
    browser.until(&says("#item h2", name));
    browser.until(&says("#item details[open] pre", "<b>cannot</b> read /"));
    assert_eq!(browser.run("document.querySelectorAll('img, b').length"), 0);

    served.dir.write("fixed", "");
    browser.click(&button("#item", "Retry"));
    browser.until(&says("#item-state", "done in stage check"));
    browser.until(&says("#failures-note", "The dead-letter queue is empty."));
    browser.until(&says("#submissions", "1 of 1 item done"));
    assert_eq!(browser.errors(), [""; 0]);
}

#[test]
fn items_with_the_same_cause_are_retried_or_cancelled_together() {
    let (served, _queue) = queue_with_failed(&["one.txt", "two.txt", "three.txt"]);
    let Some(mut browser) = Browser::open(&served.url()) else {
        return;
    };

    browser.until(&says("#failures", "3 items in stage check"));
    browser.click(&button("#failures", "Cancel all"));
    browser.click(&button("#question", "Cancel items"));
    browser.until(&says("#failures-note", "The dead-letter queue is empty."));
    assert_eq!(served.get("runs/monday")["cancelled"], 3);

    // Cancelled items can only be retried one by one, or by their ids. They fail again.
    let ids: Vec<String> = served.items().into_keys().collect();
    let response = http::post(served.at, "/v1/requeue", &json!({ "ids": ids }).to_string());
    assert_eq!(response.unwrap().json()["changed"], 3);
    browser.until(&says("#failures", "3 items in stage check"));

    served.dir.write("fixed", "");
    browser.click(&button("#failures", "Retry all"));
    browser.until(&says("#message", "Retried 3 items."));
    browser.until(&says("#submissions", "3 of 3 items done"));
    assert_eq!(browser.errors(), [""; 0]);
}

#[test]
fn the_page_can_be_used_with_the_keyboard_alone() {
    let (served, _queue) = queue_with_failed(&["one.txt", "two.txt"]);
    let Some(mut browser) = Browser::open(&served.url()) else {
        return;
    };

    let name = "document.querySelector('#search [name=name]')";
    browser.until("document.querySelectorAll('#items a').length === 2");
    browser.tab_to(name);
    browser.write("TWO");
    browser.press("Enter");
    browser.until("document.querySelectorAll('#items a').length === 1");

    // The focus stays where it is, although the list is refreshed all the time.
    let link = "document.querySelector('#items a')";
    browser.tab_to(link);
    browser.run("window.refreshes = performance.getEntriesByType('resource').length");
    browser.until("performance.getEntriesByType('resource').length > window.refreshes + 8");
    assert_eq!(
        browser.run(&format!("document.activeElement === {link}")),
        true
    );

    browser.press("Enter");
    browser.until("document.activeElement.id === 'item-name'");
    served.dir.write("fixed", "");
    browser.tab_to("document.querySelector('#item-retry')");
    browser.press("Enter");
    browser.until(&says("#item-state", "done in stage check"));
    browser.press("Escape");
    browser.until(&format!("document.activeElement === {link}"));
    assert_eq!(browser.errors(), [""; 0]);
}

#[test]
fn a_phone_and_both_themes_are_supported() {
    let name = format!("{}.txt", "long-name-without-a-space".repeat(8));
    let (served, _queue) = queue_with_failed(&[&name]);
    let Some(mut browser) = Browser::open(&served.url()) else {
        return;
    };

    browser.until(&says("#workers", "nothing"));
    browser.until(&says("#throughput", "items done per second"));
    browser.resize(360, 740);
    browser.until("document.querySelector('#items a')");
    let is_narrow = "document.documentElement.scrollWidth <= window.innerWidth";
    assert_eq!(browser.run(is_narrow), true, "the page scrolls sideways");
    browser.click("document.querySelector('#items a')");
    browser.until("document.querySelector('#item').open");
    let is_narrow = "document.querySelector('#item').scrollWidth <= window.innerWidth";
    assert_eq!(browser.run(is_narrow), true, "the item scrolls sideways");

    let mut colors = ["light", "dark"].map(|theme| {
        browser.prefer(theme);
        browser
            .run("getComputedStyle(document.body).backgroundColor")
            .to_string()
    });
    colors.sort();
    assert_ne!(colors[0], colors[1]);
}

#[test]
fn an_unreachable_queue_is_reported_until_it_responds() {
    let (served, mut queue) = queue_with_failed(&["one.txt"]);
    let Some(mut browser) = Browser::open(&served.url()) else {
        return;
    };

    browser.until(&says("#connection", "Connected"));
    queue.signal(Signal::SIGKILL);
    queue.end();
    browser.until(&says("#connection", "Not reachable since"));
    let _queue = served.start("run", "state", &[]);
    browser.until(&says("#connection", "Connected"));
}

#[test]
fn a_token_is_requested_and_its_permissions_are_explained() {
    let served = Served::new(PICKY);
    served.dir.write("tokens", "submit reader\nadmin owner\n");
    let tokens = served.dir.path("tokens");
    let _queue = served.start("run", "state", &["--token-file", tokens.to_str().unwrap()]);
    // Clients such as those of Microsoft wait for this header before they send a token.
    let response = http::get(served.at, "/v1/status").unwrap();
    assert_eq!(
        (response.status, response.header("www-authenticate")),
        (401, Some("Bearer"))
    );

    let Some(mut browser) = Browser::open(&served.url()) else {
        return;
    };
    for (token, expected) in [
        (
            "wrong",
            says("#token-error", "The queue does not know this token."),
        ),
        ("reader", says("#rights", "cannot retry or cancel items")),
    ] {
        browser.until("document.querySelector('#token').open");
        browser.until("document.activeElement.name === 'token'");
        browser.write(token);
        browser.press("Enter");
        browser.until(&expected);
    }
    browser.click(&button("#rights", "Use another token"));
    browser.until("document.activeElement.name === 'token'");
    browser.write("owner");
    browser.press("Enter");
    browser.until("document.querySelector('#rights').hidden");
}

#[test]
fn only_the_own_page_may_change_something() {
    let (served, _queue) = queue_with_failed(&["one.txt"]);
    let host = served.at.to_string();
    let requeue = |origin: &str| {
        let headers = [
            ("Host", host.as_str()),
            ("Origin", origin),
            ("Content-Type", "application/json"),
        ];
        let response = http::call(
            served.at,
            "POST",
            "/v1/requeue",
            &headers,
            r#"{"name": "ONE"}"#,
        );
        response.unwrap().status
    };
    assert_eq!(requeue("http://example.org"), 403);
    assert_eq!(requeue("null"), 403);
    assert_eq!(requeue(&served.url()), 200);
}

#[test]
fn lists_of_items_can_be_filtered_by_name_and_shortened() {
    let (served, _queue) = queue_with_failed(&["one.txt", "two.txt"]);
    let found = served.get("items?name=TWO&brief=true&limit=5");
    let item = &found["items"][0];
    assert_eq!(found["items"].as_array().unwrap().len(), 1);
    assert_eq!(
        item["files"],
        json!([{"name": "two.txt", "size": 7, "text": ""}])
    );
    assert_eq!(item["attempts"][0].get("log"), None);

    let response = http::get(served.at, "/v1/items?limit=many").unwrap();
    assert_eq!(response.status, 400);
    assert!(response.text().contains("many"), "{}", response.text());
}

#[test]
fn only_published_results_can_be_downloaded() {
    let served = Served::new("stages: {copy: {run: [cp, '{in}', '{out}'], publish: results}}\n");
    let _queue = served.start("serve", "state", &[]);
    served.dir.write("results/inside.txt", "a result");
    served.dir.write("outside.txt", "a file of the machine");

    // A worker reports the paths of its results, and may be wrong.
    for (name, expected) in [
        ("results/inside.txt", 200),
        ("outside.txt", 404),
        ("missing.txt", 404),
    ] {
        let post = |call: &str, body: Value| {
            let response =
                http::post(served.at, &format!("/v1/{call}"), &body.to_string()).unwrap();
            assert_eq!(response.status, 200, "{}", response.text());
            response.json()
        };
        let file = json!({"name": "a", "text": ""});
        post("items", json!({"items": [{"id": name, "files": [file]}]}));
        let item = post("claim", json!({"worker": "w", "max": 1}))["items"][0].clone();
        let output = json!({"name": "a.txt", "path": served.dir.path(name)});
        post(
            "complete",
            json!([{"id": name, "epoch": item["epoch"], "outputs": [output]}]),
        );

        let response =
            http::get(served.at, &format!("/v1/results?item={name}&name=a.txt")).unwrap();
        assert_eq!(response.status, expected, "{name}: {}", response.text());
        if expected == 200 {
            assert_eq!(response.text(), "a result");
            // A result may be a web UI, whose scripts must not use the queue.
            assert_eq!(response.header("content-security-policy"), Some("sandbox"));
        }
    }
}

#[test]
fn metadata_keeps_all_digits_of_its_numbers() {
    let served = Served::new("stages: {copy: {run: [cp, '{in}', '{out}']}}\n");
    let _queue = served.start("serve", "state", &[]);
    let items = r#"{"items": [{"id": "a", "files": [{"name": "a", "text": ""}],
                    "meta": {"n": 12345678901234567890123}}]}"#;
    assert_eq!(
        http::post(served.at, "/v1/items", items).unwrap().status,
        200
    );
    assert_eq!(
        served.get("items/a")["meta"]["n"],
        "12345678901234567890123"
    );
}

#[test]
fn the_end_of_a_run_reaches_open_pages() {
    let dir = Dir::new();
    dir.write("in/one.txt", "one");
    dir.write("in/two.txt", "two");
    let address = free_address();
    // The commands wait until a page is open.
    let gate = dir.path("gate");
    let gate = gate.display();
    let script = format!("until test -e '{gate}'; do sleep 0.05; done; cp \"$0\" \"$1\"");
    let flags = ["--listen", &address.to_string()];
    let run = dir.each(&flags, &["sh", "-c", &script, "{in}", "{out}"]);
    let mut run = Child::start(run);
    wait::until("the page is served", || http::get(address, "/").is_ok());

    let browser = Browser::open(&format!("http://{address}"));
    if let Some(mut browser) = browser {
        browser.until(&says("#connection", "Connected"));
        dir.write("gate", "");
        assert!(run.end().success());
        browser.until(&says("#connection", "The run has ended: 2 done."));
        browser.until(&says("#stages", "2 done"));
        assert_eq!(browser.errors(), [""; 0]);
    } else {
        dir.write("gate", "");
        assert!(run.end().success());
    }
}
