//! Drives a Chromium over the DevTools protocol, as a user with a mouse, a keyboard or a phone would.

use std::io::{BufRead, BufReader, Write};
use std::process::{Child, ChildStdin, Command, Stdio};
use std::sync::mpsc::{Receiver, channel};
use std::thread;

use nix::unistd::Pid;
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::{process_tree, skip, wait};

/// Connects the DevTools protocol of the browser, which uses the descriptors 3 and 4, to its standard
/// input and output.
const START: &str =
    r#"exec chromium --remote-debugging-pipe "$@" 3<&0 4>&1 </dev/null >/dev/null 2>&1"#;

/// A function of the page that returns the middle of an element, or `null` if the element cannot be clicked. Until
/// a click reaches the element, `window.clickGuard` is set, and clicks elsewhere have no effect.
const AIM: &str = "(find) => {
    const element = find();
    if (!element || element.disabled) return null;

    removeEventListener('click', window.clickGuard, true);
    window.clickGuard = (event) => {
        if (find()?.contains(event.target)) {
            removeEventListener('click', window.clickGuard, true);
            window.clickGuard = null;
        } else {
            event.preventDefault();
            event.stopImmediatePropagation();
        }
    };
    addEventListener('click', window.clickGuard, true);

    element.scrollIntoView({ block: 'center' });
    const box = element.getBoundingClientRect();
    return { x: box.x + box.width / 2, y: box.y + box.height / 2 };
}";

/// A browser with one page. It ends when this value is dropped, or with the test.
#[derive(Debug)]
pub struct Browser {
    process: Child,
    commands: ChildStdin,
    messages: Receiver<Value>,
    /// Id of the connection to the page. Before there is one, commands are for the browser.
    session: Option<String>,
    commands_sent: u64,
    /// Errors that the page has reported, for example in scripts or against its security policy.
    errors: Vec<String>,
    _profile: TempDir,
}

impl Browser {
    /// Starts a browser and opens a page. Returns `None` if no Chromium is installed; the test is then
    /// skipped.
    ///
    /// # Panics
    /// No Chromium is installed, and the test must not be skipped; see [`skip::because`].
    #[must_use]
    pub fn open(url: &str) -> Option<Self> {
        let is_installed = Command::new("chromium").arg("--version").output().is_ok();
        if !is_installed {
            skip::because("chromium is not installed");
            return None;
        }

        let profile = tempfile::tempdir().unwrap();
        let mut process = Command::new("sh")
            .args(["-c", START, "sh", "--headless", "--disable-gpu"])
            // Root needs the first option, and containers with little shared memory the second one.
            .args(["--no-sandbox", "--disable-dev-shm-usage"])
            .args(["--disable-background-networking", "--no-first-run"])
            .arg(format!("--user-data-dir={}", profile.path().display()))
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        let commands = process.stdin.take().unwrap();
        let output = BufReader::new(process.stdout.take().unwrap());
        let (sender, messages) = channel();
        thread::spawn(move || {
            for message in output.split(0) {
                let message = message
                    .ok()
                    .and_then(|text| serde_json::from_slice(&text).ok());
                if message.is_none_or(|message| sender.send(message).is_err()) {
                    return;
                }
            }
        });

        let mut browser = Self {
            process,
            commands,
            messages,
            session: None,
            commands_sent: 0,
            errors: Vec::new(),
            _profile: profile,
        };
        let page = browser.command("Target.createTarget", json!({"url": "about:blank"}));
        let target = json!({"targetId": page["targetId"], "flatten": true});
        let session = browser.command("Target.attachToTarget", target);
        browser.session = session["sessionId"].as_str().map(str::to_owned);
        browser.command("Runtime.enable", json!({}));
        browser.command("Log.enable", json!({}));
        browser.resize(1200, 900);
        browser.command("Page.navigate", json!({"url": url}));
        browser.until("location.protocol === 'http:' && document.readyState === 'complete'");
        Some(browser)
    }

    /// Sends a command of the DevTools protocol, and returns its result.
    ///
    /// # Panics
    /// The browser refuses the command, or does not respond.
    pub fn command(&mut self, method: &str, parameters: Value) -> Value {
        let response = self.send(method, parameters);
        assert_eq!(response["error"], Value::Null, "{method}");
        response["result"].clone()
    }

    /// Sends a command, and returns the whole response, which may be an error.
    fn send(&mut self, method: &str, parameters: Value) -> Value {
        self.commands_sent += 1;
        let id = self.commands_sent;
        let mut command = json!({"id": id, "method": method, "params": parameters});
        if let Some(session) = &self.session {
            command["sessionId"] = session.as_str().into();
        }
        self.commands
            .write_all(format!("{command}\0").as_bytes())
            .unwrap();

        loop {
            let message = self
                .messages
                .recv_timeout(wait::LONGEST)
                .unwrap_or_else(|error| panic!("{method}: {error}"));
            if message["id"] == id {
                return message;
            }
            self.note_error(&message);
        }
    }

    fn note_error(&mut self, message: &Value) {
        let parameters = &message["params"];
        let is_error = match message["method"].as_str() {
            Some("Runtime.exceptionThrown") => true,
            Some("Log.entryAdded") => {
                // Responses with an error status are a part of some tests.
                let entry = &parameters["entry"];
                entry["level"] == "error" && entry["source"] != "network"
            }
            _ => false,
        };
        if is_error {
            self.errors.push(parameters.to_string());
        }
    }

    /// Runs a script in the page, and returns its value.
    ///
    /// # Panics
    /// The script throws an error.
    pub fn run(&mut self, script: &str) -> Value {
        let parameters = json!({"expression": script, "returnByValue": true, "awaitPromise": true});
        let response = self.command("Runtime.evaluate", parameters);
        assert_eq!(response["exceptionDetails"], Value::Null, "{script}");
        response["result"]["value"].clone()
    }

    /// Waits until a condition is true in the page.
    ///
    /// # Panics
    /// The condition is not true within [`wait::LONGEST`].
    #[track_caller]
    pub fn until(&mut self, condition: &str) {
        let script = format!("Boolean({condition})");
        let parameters = json!({"expression": script, "returnByValue": true});
        let is_true = || {
            // While the browser goes to another page, the response is an error, and the condition is not true yet.
            let response = self.send("Runtime.evaluate", parameters.clone());
            assert_eq!(
                response["result"]["exceptionDetails"],
                Value::Null,
                "{script}"
            );
            response["result"]["result"]["value"] == true
        };
        if !wait::came(is_true) {
            let text = self.run("document.body.innerText");
            panic!(
                "{condition} is not true within {:?}. The page shows: {text}",
                wait::LONGEST
            );
        }
    }

    /// Waits until an element can be clicked, and clicks on its middle as a mouse does. A refresh of the page can
    /// move the element away from the pointer, so a click that misses is repeated.
    pub fn click(&mut self, element: &str) {
        wait::until(element, || self.try_click(element));
    }

    fn try_click(&mut self, element: &str) -> bool {
        let mut event = self.run(&format!("({AIM})(() => {element})"));
        if event.is_null() {
            return false;
        }
        event["button"] = "left".into();
        event["clickCount"] = 1.into();
        for kind in ["mousePressed", "mouseReleased"] {
            event["type"] = kind.into();
            self.command("Input.dispatchMouseEvent", event.clone());
        }

        // If the click leads to another page, the response may be an error.
        let has_missed = json!({"expression": "Boolean(window.clickGuard)"});
        self.send("Runtime.evaluate", has_missed)["result"]["result"]["value"] != true
    }

    /// Presses a key, such as `Tab`, `Enter` or `Escape`.
    ///
    /// # Panics
    /// The key is not one of those that this function knows.
    pub fn press(&mut self, key: &str) {
        let code = match key {
            "Tab" => 9,
            "Enter" => 13,
            "Escape" => 27,
            "End" => 35,
            _ => panic!("the code of the key {key} is unknown"),
        };
        let mut event = json!({"key": key, "code": key, "windowsVirtualKeyCode": code});
        if key == "Enter" {
            event["text"] = "\r".into();
        }
        for kind in ["keyDown", "keyUp"] {
            event["type"] = kind.into();
            self.command("Input.dispatchKeyEvent", event.clone());
        }
    }

    /// Types a text into the element that has the focus.
    pub fn write(&mut self, text: &str) {
        self.command("Input.insertText", json!({"text": text}));
    }

    /// Presses Tab until an element has the focus.
    ///
    /// # Panics
    /// The element does not get the focus.
    pub fn tab_to(&mut self, element: &str) {
        for _ in 0..100 {
            if self.run(&format!("document.activeElement === {element}")) == true {
                return;
            }
            self.press("Tab");
        }
        panic!("the key Tab does not lead to {element}");
    }

    /// Sets the size of the window. Narrow windows are those of a phone.
    pub fn resize(&mut self, width: u32, height: u32) {
        let is_phone = width < 500;
        let size =
            json!({"width": width, "height": height, "deviceScaleFactor": 1, "mobile": is_phone});
        self.command("Emulation.setDeviceMetricsOverride", size);
    }

    /// Sets the theme that the system of the reader prefers: `light` or `dark`.
    pub fn prefer(&mut self, theme: &str) {
        let feature = json!({"name": "prefers-color-scheme", "value": theme});
        self.command("Emulation.setEmulatedMedia", json!({"features": [feature]}));
    }

    /// Checks that the page needs no horizontal scrolling on a phone, and that it follows the reader's theme.
    ///
    /// # Panics
    /// The page is too wide, or has the same background in both themes.
    pub fn assert_fits_phones_and_themes(&mut self) {
        self.resize(375, 667);
        assert_eq!(self.run("document.documentElement.scrollWidth"), 375);
        self.resize(1200, 900);

        let [dark, light] = ["dark", "light"].map(|theme| {
            self.prefer(theme);
            self.run("getComputedStyle(document.body).backgroundColor")
        });
        assert_ne!(dark, light);
    }

    /// Hides the page behind a new tab.
    pub fn hide(&mut self) {
        self.command("Target.createTarget", json!({"url": "about:blank"}));
        self.until("document.hidden");
    }

    /// Brings the page to the front again.
    pub fn show(&mut self) {
        self.command("Page.bringToFront", json!({}));
        self.until("!document.hidden");
    }

    /// Errors that the page has reported so far.
    pub fn errors(&mut self) -> &[String] {
        // The response to a command comes after all earlier reports.
        self.run("0");
        &self.errors
    }
}

impl Drop for Browser {
    fn drop(&mut self) {
        if self.process.try_wait().is_ok_and(|status| status.is_none()) {
            process_tree::kill_all(Pid::from_raw(self.process.id().cast_signed()));
        }
        let _ = self.process.wait();
    }
}
