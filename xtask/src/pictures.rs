//! `pictures`: takes the screenshots of the manual.
//!
//! Each image has a scene in `pictures/`: a shell script that starts the binary and gives it work. The script gets two
//! free ports as `$PORT` and `$OTHER_PORT`, and the address of the web UI as `$PAGE`.

use std::fs;
use std::time::Duration;

use anyhow::{Context, Result};
use base64::prelude::{BASE64_STANDARD, Engine};
use serde_json::json;
use testing::chromium::Browser;
use testing::{Child, child, free_address, free_port, http, wait};

use crate::process::{Selection, chosen_images};
use crate::{dist, setup};

/// The charts of a web UI start empty, and need this long to show something.
const CHARTS_FILLED_AFTER: Duration = Duration::from_secs(40);

/// Rewrites `docs/pictures/IMAGE.png` for the chosen images.
pub(crate) fn run(selection: &Selection) -> Result<()> {
    let images = chosen_images(&selection.images)?;
    setup::for_tests()?;
    dist::build(&images, dist::TEST)?;
    images.iter().try_for_each(|image| take_screenshot(image))
}

fn take_screenshot(image: &str) -> Result<()> {
    let root = e2e::root();
    let dir = tempfile::tempdir().context("cannot create a temporary directory for the scene")?;
    let scene = root.join(format!("xtask/src/pictures/{image}.sh"));
    let page = free_address();
    let prefix = image.replace('-', "_").to_uppercase();
    let path = std::env::var_os("PATH").unwrap_or_default();

    // With a namespace of its own, the page does not show the name of this machine.
    let name_host = "hostname shop-0 && exec bash -e \"$0\"";
    let mut command = child::command("unshare", &["-r", "--uts", "sh", "-c", name_host]);
    command
        .arg(scene)
        .current_dir(dir.path())
        .env(
            "PATH",
            format!("{}:{}", root.join("dist").display(), path.display()),
        )
        .env("PAGE", page.to_string())
        .env("PORT", free_port().to_string())
        .env("OTHER_PORT", free_port().to_string())
        .env(format!("{prefix}_PROBE_ADDR"), free_address().to_string())
        .env(format!("{prefix}_ADMIN_ADDR"), page.to_string());
    let _scene = Child::start(command);
    wait::until("the web UI responds", || http::get(page, "/").is_ok());

    let mut browser = Browser::open(&format!("http://{page}/"))
        .context("chromium is not installed; run `cargo xtask setup`")?;
    browser.prefer("light");
    browser.resize(1100, 620);
    #[expect(clippy::disallowed_methods, reason = "the charts show this time")]
    std::thread::sleep(CHARTS_FILLED_AFTER);
    let screenshot = browser.command("Page.captureScreenshot", json!({}));
    let png = BASE64_STANDARD
        .decode(screenshot["data"].as_str().unwrap_or_default())
        .context("the screenshot from Chromium is not valid base64")?;

    let file = root.join(format!("docs/pictures/{image}.png"));
    fs::write(&file, png).with_context(|| format!("cannot write {}", file.display()))?;
    println!("{}", file.display());
    Ok(())
}
