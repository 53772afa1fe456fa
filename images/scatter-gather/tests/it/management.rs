//! What the image has in common with all others.

use std::path::Path;

use testing::chromium::Browser;
use testing::conformance::{Port, Setup, Subject};
use testing::{Child, child, free_address, http, wait};

testing::conformance!(subject());

#[test]
fn page_in_a_browser() {
    testing::conformance::page_in_a_browser(&subject());
}

fn subject() -> Subject {
    Subject {
        program: env!("CARGO_BIN_EXE_scatter-gather").into(),
        setup,
        resting: &[],
        misnamed: &[],
    }
}

fn setup(dir: &Path, host: &str) -> Setup {
    let (file, requests) = (dir.join("routes.yml"), free_address());
    // Both shards are on one server, whose metrics must still appear once.
    let leaf = format!("{{url: 'http://{host}:1?part={{shard}}'}}");
    let route = format!("{{path: /search, shards: 2, leaf: {leaf}, merge: raw}}");
    std::fs::write(&file, format!("routes: [{route}]\n")).unwrap();
    // No route has this path, so the root responds with 404.
    let request = "GET /none HTTP/1.1\r\nHost: localhost\r\n\r\n";
    Setup {
        args: format!("--config {} --listen {requests}", file.display()),
        env: Vec::new(),
        ports: vec![Port {
            name: "requests",
            at: requests,
            request,
            response: "HTTP/1.1 404",
            closes: true,
        }],
    }
}

#[test]
fn own_page_in_a_browser() {
    let dir = tempfile::tempdir().unwrap();
    let leaf_host = free_address().ip().to_string();
    let setup = setup(dir.path(), &leaf_host);
    let probe = free_address();
    let admin = free_address();
    let args = format!("--probe-addr {probe} --admin-addr {admin} {}", setup.args);
    let args: Vec<&str> = args.split_whitespace().collect();
    let _child = Child::start(child::command(subject().program, &args));
    wait::until("the image is ready", || {
        http::get(probe, "/readyz").is_ok_and(|response| response.status == 200)
    });
    let Some(mut browser) = Browser::open(&format!("http://{admin}/")) else {
        return;
    };

    browser.click("document.querySelector('#own-page:not([hidden]) a')");
    browser.until("document.querySelector('#routes h2')?.innerText === 'Route /search'");
    browser.until(&format!(
        "document.querySelector('tbody').innerText.includes('{leaf_host}:1')"
    ));

    // No leaf runs, so the request fails.
    http::get(setup.ports[0].at, "/search").unwrap();
    browser.until("document.body.innerText.includes('1 failed')");
    browser.assert_fits_phones_and_themes();
    assert_eq!(browser.errors(), [""; 0]);
}
