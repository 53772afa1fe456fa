use super::*;
use crate::tail::log::Event;
use crate::tail::tests::Open;
use crate::tail::tests::scene::{Scene, at};

/// More bytes than a signature covers.
fn lines() -> String {
    (0..200)
        .map(|number| number.to_string() + " is a line\n")
        .collect()
}

/// Identifies a file during a scan.
fn decide(scene: &mut Scene, file: &UnidentifiedFile<Open>, second: u64) -> Decision {
    scene.scans.replace_current(true);
    decide_between_scans(scene, file, second)
}

fn decide_between_scans(scene: &mut Scene, file: &UnidentifiedFile<Open>, second: u64) -> Decision {
    let identifier = Identifier {
        known: scene.known.view(at(second)),
        disk: &scene.files,
        scans: &scene.scans,
        incidents: &Incidents::default(),
        now: at(second),
    };
    identifier.decide(file, file.file.as_ref().unwrap())
}

/// A log whose first `saved` bytes are in the store.
fn scene_with_log(saved: usize) -> (Scene, Slot) {
    let mut scene = Scene::new();
    let slot = scene.log("app.log", &lines(), saved);
    (scene, slot)
}

#[test]
fn a_file_without_a_match_is_new_only_during_a_scan() {
    let mut scene = Scene::new();
    let file = scene.file("app.log", "a line\n");
    let identity = decide_between_scans(&mut scene, &file, 0).identity;
    assert_eq!(identity, Identity::NotYetKnown(Doubt::Scan));
    assert_eq!(decide(&mut scene, &file, 0).identity, Identity::New);

    let empty = scene.file("empty.log", "");
    let identity = decide(&mut scene, &empty, 0).identity;
    assert_eq!(identity, Identity::NotYetKnown(Doubt::Content));
}

#[test]
fn an_emptied_log_continues_only_in_a_file_with_its_content_and_a_rotated_name() {
    let (mut scene, slot) = scene_with_log(lines().len());
    scene.apply(slot, Event::Replaced);
    let changed_middle = lines().replace("100 is", "100 IS");
    for (name, text, expected) in [
        (
            "app.log.1",
            lines() + "more\n",
            Identity::SameLog(slot, Evidence::Content),
        ),
        ("app.log.2", changed_middle, Identity::New),
        ("other.log", lines(), Identity::New),
    ] {
        let file = scene.file(name, &text);
        assert_eq!(decide(&mut scene, &file, 0).identity, expected, "{name}");
    }
}

#[test]
fn a_signature_is_enough_for_a_missing_log_without_saved_bytes() {
    let (mut scene, slot) = scene_with_log(0);
    scene.apply(slot, Event::Vanished);
    let file = scene.file("app.log.1", &lines());
    let identity = decide(&mut scene, &file, 0).identity;
    assert_eq!(identity, Identity::SameLog(slot, Evidence::Signature));
}

#[test]
fn a_copy_waits_while_the_upload_of_its_log_is_running() {
    let (mut scene, slot) = scene_with_log(lines().len());
    scene.apply(slot, Event::Replaced);
    scene.get(slot).upload.running = Some(at(0).monotonic);
    let file = scene.file("app.log.1", &lines());
    let identity = decide(&mut scene, &file, 0).identity;
    assert_eq!(identity, Identity::NotYetKnown(Doubt::UploadOf(slot)));
}

#[test]
fn a_copy_of_a_live_log_takes_over_if_that_is_emptied_and_is_new_otherwise() {
    let (mut scene, slot) = scene_with_log(lines().len());
    let mut copy = scene.file("app.log.1", &lines());
    let identity = decide(&mut scene, &copy, 0).identity;
    assert_eq!(
        identity,
        Identity::Copy {
            original: slot,
            is_proven: false
        }
    );

    copy.copy_of = Some((slot, copy.stat.size));
    let expected = Decision {
        withdraws_copy: true,
        ..Identity::New.into()
    };
    assert_eq!(decide(&mut scene, &copy, 10), expected);

    scene.apply(slot, Event::Replaced);
    let identity = decide(&mut scene, &copy, 9).identity;
    assert_eq!(identity, Identity::SameLog(slot, Evidence::EarlierCopy));
}

#[test]
fn ignore_older_skips_new_logs_but_not_the_rest_of_a_known_one() {
    let (mut scene, slot) = scene_with_log(lines().len());
    scene.apply(slot, Event::Replaced);
    scene
        .known
        .reschedule(|it| it.policy.ignore_older = Some(Duration::from_secs(60)));
    for (name, expected) in [
        ("app.log.1", Identity::SameLog(slot, Evidence::Content)),
        ("other.log", Identity::TooOld),
    ] {
        let mut file = scene.file(name, &lines());
        file.found_at = at(100).monotonic;
        assert_eq!(decide(&mut scene, &file, 100).identity, expected, "{name}");
    }
}
