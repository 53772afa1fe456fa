//! Tests how an image saves and restores its state. An image without state must say why it has none.

use std::path::PathBuf;
use std::sync::atomic::{AtomicUsize, Ordering};

use serde_json::Value;

use super::ctl::assert_failure;
use super::{Instance, Subject};
use crate::{Child, http, wait};

/// A preemption saves the state before anything else. The next start restores it. `ctl` moves a state through a file.
///
/// # Panics
/// The state is not saved or not restored.
pub fn state_that_is_saved_and_restored(subject: &Subject) {
    let instance = subject.instance();
    let Some(mut child) = instance.start_saving() else {
        return;
    };
    instance.ctl_text("preempt --deadline 20s");
    assert!(child.end().success());
    let log = child.log();
    let position = |text: &str| log.iter().position(|line| line.contains(text)).unwrap();
    // The drain logs that new work is refused, or that the program of container-init still accepts it.
    assert!(position("the state is saved") < position("new work"));

    let _child = instance.start_saving();
    let copy = instance.dir.path().join("snapshot");
    assert_eq!(instance.state()["error"], Value::Null);
    assert!(instance.state()["saved"]["sha256"].is_string());
    instance.ctl_text(&format!("state save {}", copy.display()));
    let upload = http::call(
        instance.admin,
        "PUT",
        "/mgmt/v1/state/snapshot",
        &[("X-Mgmt", "1")],
        "",
    );
    assert_eq!(
        upload.unwrap().status,
        409,
        "a running process takes no state"
    );
    let restore = instance.ctl(&format!("state restore {}", copy.display()));
    if subject.program.ends_with("workqueue-worker") {
        // A queue is restored only at the start.
        assert_failure(&restore, 1, "workqueue-worker import");
    } else {
        assert!(restore.status.success(), "{restore:?}");
    }
    assert!(instance.state()["restored"]["sha256"].is_string());
    instance.until_ready();

    let whole = std::fs::read(&copy).unwrap();
    std::fs::write(&copy, &whole[..whole.len() - 1]).unwrap();
    let refusal = instance.ctl(&format!("state restore {}", copy.display()));
    assert_failure(
        &refusal,
        1,
        &format!("{}: the snapshot is refused", copy.display()),
    );
    instance.until_ready();
}

/// After a kill in the middle of a save, the file is whole. A damaged file is named, and the image starts without it.
///
/// # Panics
/// The image does not start, or does not name the damaged file. container-init must refuse to start.
pub fn state_after_a_kill_and_after_damage(subject: &Subject) {
    let instance = subject.instance();
    for _ in 0..5 {
        let Some(mut child) = instance.start_saving() else {
            return;
        };
        assert_eq!(instance.state()["error"], Value::Null);
        let saves = AtomicUsize::new(0);
        std::thread::scope(|scope| {
            // With several clients, a save is under way at nearly every moment.
            for _ in 0..3 {
                scope.spawn(|| {
                    while http::post(instance.admin, "/mgmt/v1/state", "")
                        .is_ok_and(|it| it.status == 200)
                    {
                        saves.fetch_add(1, Ordering::Relaxed);
                    }
                });
            }
            let has_saved = wait::came(|| saves.load(Ordering::Relaxed) >= 3);
            child.kill();
            assert!(has_saved);
        });
    }

    let file = instance.state_file();
    let mut bytes = std::fs::read(&file).unwrap();
    let middle = bytes.len() / 2;
    bytes[middle] ^= 1;
    std::fs::write(&file, &bytes).unwrap();
    if file.ends_with("container-init.state") {
        let flag = format!("--save-dir={}", file.parent().unwrap().display());
        let mut child = Child::start(instance.command_with(&[&flag]));
        assert_eq!(child.end().code(), Some(125));
        assert_eq!(std::fs::read(&file).unwrap(), bytes);
        return;
    }
    let child = instance.start_saving().unwrap();
    let line = child.logged("the saved state is refused; starting without it");
    assert_eq!(line["file"], file.display().to_string());
    assert_eq!(
        std::fs::read(line["moved_to"].as_str().unwrap()).unwrap(),
        bytes
    );
}

impl Instance {
    /// Starts the image with `--save-dir`; `None` if it has no state and gives the reason.
    fn start_saving(&self) -> Option<Child> {
        let flag = format!(
            "--save-dir={}",
            self.state_file().parent().unwrap().display()
        );
        let child = Child::start(self.command_with(&[&flag]));
        self.until_ready();
        if http::get(self.admin, "/mgmt/v1/state").unwrap().status != 501 {
            return Some(child);
        }
        let reason = child.logged("--save-dir has no effect")["reason"].clone();
        assert_failure(&self.ctl("state save"), 1, reason.as_str().unwrap());
        None
    }

    fn state_file(&self) -> PathBuf {
        let name = self.program.file_name().unwrap();
        self.dir
            .path()
            .join("saved")
            .join(name)
            .with_extension("state")
    }

    fn state(&self) -> Value {
        http::get(self.admin, "/mgmt/v1/state").unwrap().json()
    }
}
