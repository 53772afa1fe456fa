//! `pictures`: takes the screenshots of the manual.
//!
//! Each image has a scene in `pictures/`: a shell script that starts the binary and gives it work. The scene and the
//! browser run in namespaces that `pictures/stage.sh` prepares, so a page shows ordinary names, ports and paths.

use std::net::SocketAddr;
use std::time::Duration;
use std::{env, fs};

use anyhow::{Context, Result, ensure};
use base64::prelude::{BASE64_STANDARD, Engine};
use serde_json::json;
use testing::chromium::Browser;
use testing::{Child, child, http, wait};

use crate::process::{Selection, chosen_images, command};
use crate::{dist, setup};

/// The variable that `stage.sh` sets.
const ON_STAGE: &str = "PICTURES_ON_STAGE";
/// The port of the web UI. A scene gets the whole address as `$PAGE`.
const PAGE_PORT: u16 = 9000;
/// How long a scene runs before its screenshot is taken.
const SCENE_DURATION: Duration = Duration::from_secs(30);
/// The scene with several images.
const POD: &str = "pod-status";
const WIDTH: u32 = 1100;
/// Space below the last element of a picture, in pixels.
const MARGIN: u32 = 14;

/// Rewrites `docs/pictures/IMAGE.png` for the chosen images, and without a choice also the picture of a pod.
pub(crate) fn run(selection: &Selection) -> Result<()> {
    if env::var_os(ON_STAGE).is_some() {
        return selection
            .images
            .iter()
            .try_for_each(|image| take_screenshot(image));
    }

    let mut images = chosen_images(&selection.images)?;
    setup::for_tests()?;
    dist::build(&images, dist::TEST)?;
    if selection.images.is_empty() {
        images.push(POD.to_owned());
    }
    images.iter().try_for_each(|image| run_on_stage(image))
}

/// Runs this task again for one image, in new namespaces.
fn run_on_stage(image: &str) -> Result<()> {
    let status = command("bash", &["xtask/src/pictures/stage.sh"])
        .arg(e2e::root().join("dist"))
        .arg(env::current_exe().context("cannot find the binary of xtask")?)
        .args(["pictures", "--image", image])
        .status()
        .context("cannot start bash for the scene")?;
    ensure!(status.success(), "the scene of {image} failed: {status}");
    Ok(())
}

/// The path of the page to show, and the selector of the element with which the picture ends.
fn view_of(image: &str) -> (&'static str, &'static str) {
    match image {
        "scatter-gather" => ("/mgmt/v1/page", "#routes + .note"),
        POD => ("/mgmt/v1/ui/pod.html", "#processes"),
        "workqueue-worker" => ("/", "#failures-section"),
        _ => ("/", ".overview"),
    }
}

fn take_screenshot(image: &str) -> Result<()> {
    let root = e2e::root();
    let dir = tempfile::tempdir().context("cannot create a temporary directory for the scene")?;
    let page = SocketAddr::from(([127, 0, 0, 1], PAGE_PORT));
    let prefix = image.replace('-', "_").to_uppercase();

    let mut scene = child::command("bash", &["-e"]);
    scene
        .arg(root.join(format!("xtask/src/pictures/{image}.sh")))
        .current_dir(dir.path())
        .env("PATH", env::var_os("PATH").unwrap_or_default())
        .env("PAGE", page.to_string())
        .env(format!("{prefix}_ADMIN_ADDR"), page.to_string());
    let _scene = Child::start(scene);
    wait::until("the web UI responds", || http::get(page, "/").is_ok());

    let (path, last_element) = view_of(image);
    let mut browser = Browser::open(&format!("http://{page}{path}"))
        .context("chromium is not installed; run `cargo xtask setup`")?;
    browser.prefer("light");
    browser.command("Emulation.setScrollbarsHidden", json!({"hidden": true}));
    browser.resize(WIDTH, 1600);
    #[expect(clippy::disallowed_methods, reason = "the page shows this time")]
    std::thread::sleep(SCENE_DURATION);

    let height = browser.run(&format!(
        "document.querySelector('{last_element}').getBoundingClientRect().bottom + {MARGIN}"
    ));
    let clip = json!({"x": 0, "y": 0, "width": WIDTH, "height": height, "scale": 1});
    let screenshot = browser.command("Page.captureScreenshot", json!({"clip": clip}));
    let png = BASE64_STANDARD
        .decode(screenshot["data"].as_str().unwrap_or_default())
        .context("the screenshot from Chromium is not valid base64")?;

    let file = root.join(format!("docs/pictures/{image}.png"));
    fs::write(&file, png).with_context(|| format!("cannot write {}", file.display()))?;
    println!("{}", file.display());
    Ok(())
}
