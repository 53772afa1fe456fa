//! Tests the web UI on the admin port, with the clicks and keys of a real browser.

use serde_json::{Value, json};

use super::{Instance, Subject};
use crate::chromium::Browser;
use crate::{Child, http};

/// A text that would become an element if the page used log lines as markup.
const MARKUP: &str = "<img src=x>";

/// The page shows the state, charts, the log, threads, locks, network and configuration. Its buttons pause and drain
/// the process and change the log level. It fits a phone, follows the theme, and shows when the process has exited or
/// the token is not valid.
///
/// # Panics
/// The page does not behave like this, or it reports an error.
pub fn page_in_a_browser(subject: &Subject) {
    let instance = subject.instance();
    // The process must outlive its preemption until the page has got the log line about it.
    let flags = ["--pre-drain", "10m", "--grace", "1h"];
    let mut child = Child::start(instance.command_with(&flags));
    instance.until_ready();
    let Some(mut browser) = Browser::open(&format!("http://{}/", instance.admin)) else {
        return;
    };

    shows_state_and_charts(&mut browser, &instance);
    pauses_by_keyboard(&mut browser, &instance);
    drains_after_a_question(&mut browser, &instance);
    changes_the_log_level(&mut browser, &instance);
    opens_all_sections(&mut browser);
    browser.assert_fits_phones_and_themes();
    follows_the_log(&mut browser, &instance);

    child.kill();
    until_text(&mut browser, "trouble", "The process is not responding");
    until_text(&mut browser, "state", "Unknown");
    assert_eq!(browser.run(&format!("{}.disabled", by_id("pause"))), true);

    let _child = requires_a_token(&mut browser, &instance);
    assert_eq!(browser.errors(), [""; 0]);
}

fn shows_state_and_charts(browser: &mut Browser, instance: &Instance) {
    until_text(browser, "state", "Running");
    let info = &status(instance)["info"];
    until_text(browser, "image", info["image"].as_str().unwrap());
    until_text(browser, "version", info["version"].as_str().unwrap());
    let host = info["host"].as_str().unwrap();
    until_text(browser, "host", host);
    browser.until(&format!("document.title.startsWith({})", json!(host)));

    until_text(browser, "charts", "MiB");
    browser.until(
        "[...document.querySelectorAll('#charts .value')].every((it) => /\\d/.test(it.innerText))",
    );
    browser.until("document.querySelector('#charts .line').getBBox().width > 0");
}

fn pauses_by_keyboard(browser: &mut Browser, instance: &Instance) {
    browser.tab_to(&by_id("pause-time"));
    browser.press("End");
    browser.click(&by_id("pause"));
    if status(instance)["lifecycle"]["pause_effect"].is_string() {
        until_text(browser, "question[open]", "SIGSTOP");
        assert_eq!(status(instance)["lifecycle"]["state"], "running");
        browser.click("document.querySelector('#question [value=yes]')");
    }
    until_text(browser, "state", "Paused");
    let seconds = status(instance)["lifecycle"]["resumes_in_s"].as_f64();
    assert!(seconds > Some(300.0), "{seconds:?}");
    until_text(browser, "log", "/mgmt/v1/lifecycle/pause");

    browser.tab_to(&by_id("resume"));
    browser.press("Enter");
    until_text(browser, "state", "Running");
    browser.until("document.activeElement.id === 'pause'");
}

fn drains_after_a_question(browser: &mut Browser, instance: &Instance) {
    let is_confirming = format!("{}.open", by_id("question"));
    browser.click(&by_id("drain"));
    browser.until(&is_confirming);
    browser.press("Escape");
    browser.until(&format!("!{is_confirming}"));
    assert_eq!(status(instance)["lifecycle"]["state"], "running");

    browser.click(&by_id("drain"));
    browser.until(&is_confirming);
    // The question is opened again before the browser has delivered the event of its closing.
    browser.run(
        "(() => {
            const question = document.getElementById('question');
            question.addEventListener('close', () => { window.hasClosed = true; });
            question.close();
            document.getElementById('drain').click();
            return true;
        })()",
    );
    browser.until("window.hasClosed === true");
    browser.click("document.querySelector('#question [value=yes]')");
    until_text(browser, "state", "Draining");
    assert_eq!(instance.status("/readyz"), Some(503));

    // A finding that appears during a click moves the buttons like this.
    browser.run("addEventListener('mousedown', () => { document.body.style.paddingTop = '80px'; scrollBy(0, -80); }, { once: true })");
    browser.click(&by_id("undrain"));
    until_text(browser, "state", "Running");
    instance.until_ready();
}

fn changes_the_log_level(browser: &mut Browser, instance: &Instance) {
    browser.click(&by_id("set-level"));
    until_text(browser, "level-note", "is debug. It returns to info in");
    assert_eq!(status(instance)["log_level"]["filter"], "debug");

    browser.click(&by_id("reset-level"));
    until_text(browser, "level-note", "The log level is info.");
    assert_eq!(status(instance)["log_level"]["filter"], "info");
}

fn opens_all_sections(browser: &mut Browser) {
    for (section, text) in [
        ("config", "admin-addr"),
        ("network", "listener"),
        ("locks", "lifecycle"),
        ("threads", "management"),
    ] {
        browser.click(&format!("document.querySelector('#{section} summary')"));
        until_text(browser, section, text);
    }
    browser.click(&by_id("take-stacks"));
    until_text(browser, "stacks", "management (");
    // An optimised build can inline each of our functions, but not the one at which libc starts a thread.
    until_text(browser, "stacks", "thread_start");
}

/// Ends with a preempted process, because the reason of a preemption is a free text that every image logs.
fn follows_the_log(browser: &mut Browser, instance: &Instance) {
    let log = by_id("log");
    let count_pauses = format!("{log}.textContent.split('/lifecycle/pause').length - 1");

    // After the tab was hidden, a new stream sends the last lines again.
    browser.hide();
    instance.change("/mgmt/v1/written-while-hidden", "");
    browser.show();
    until_text(browser, "log", "written-while-hidden");
    assert_eq!(browser.run(&count_pauses), 1);

    for _ in 0..30 {
        instance.change("/mgmt/v1/fills-the-log", "");
    }
    browser.until(&format!("{log}.scrollTop > 0"));
    browser.run(&format!("{log}.scrollTop = 0"));
    let preemption = json!({"deadline": "1h", "reason": MARKUP});
    instance.change("/mgmt/v1/lifecycle/preempt", &preemption.to_string());
    until_text(browser, "log", MARKUP);
    assert_eq!(browser.run("document.images.length"), 0);
    assert_eq!(browser.run(&format!("{log}.scrollTop")), 0);

    browser.click(&by_id("log-filter"));
    browser.write(MARKUP);
    until_text(browser, "log-note", "The filter matches 1 of");
    browser.until(&format!("!{log}.innerText.includes('fills-the-log')"));
}

/// Starts a process that needs a token at the address of the open page, and logs in with one that may only read.
fn requires_a_token(browser: &mut Browser, instance: &Instance) -> Child {
    let flags = ["admin", "read"].map(|scope| {
        let file = instance.dir.path().join(format!("{scope}-token"));
        std::fs::write(&file, format!("token-for-{scope}\n")).unwrap();
        format!("--{scope}-token-file={}", file.display())
    });
    let child = Child::start(instance.command_with(&[&flags[0], &flags[1]]));
    until_text(browser, "trouble", "Your token is no longer valid");

    browser.click("document.querySelector('#trouble button')");
    browser.until("document.activeElement?.id === 'token'");
    browser.write("token-for-read");
    browser.press("Enter");
    until_text(browser, "read-only:not([hidden])", "is read-only");
    let enabled = "document.querySelectorAll('.action :is(button, select):enabled').length";
    assert_eq!(browser.run(enabled), 0);
    child
}

fn status(instance: &Instance) -> Value {
    http::get(instance.admin, "/mgmt/v1/status").unwrap().json()
}

/// A script that finds an element. The id may be followed by more of a selector.
fn by_id(id: &str) -> String {
    format!("document.querySelector('#{id}')")
}

#[track_caller]
fn until_text(browser: &mut Browser, id: &str, text: &str) {
    let element = by_id(id);
    browser.until(&format!("{element}?.innerText.includes({})", json!(text)));
}
