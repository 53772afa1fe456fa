use super::*;
use crate::disk::Writers;
use crate::tail::log::Event;
use crate::tail::tests::scene::{Scene, at};

const HOUR: u64 = 3600;

fn deletion(scene: &Scene, slot: Slot) -> Deletion {
    let log = scene.known.logs.get(&slot).unwrap();
    let file = log.state.followed().unwrap().file().unwrap();
    Retention::new(scene.known.schedule(), at(HOUR)).deletion(log, file)
}

#[test]
fn only_an_old_and_rotated_log_expires() {
    let mut scene = Scene::new();
    let live = scene.log("app.log", "a line\n", 7);
    let rotated = scene.rotated_log("app.log.1");
    let is_expired = |slot, second| {
        Retention::new(scene.known.schedule(), at(second))
            .is_expired(scene.known.logs.get(&slot).unwrap())
    };
    assert!(is_expired(rotated, HOUR));
    assert!(!is_expired(rotated, HOUR - 1));
    assert!(!is_expired(live, HOUR));
}

#[test]
fn a_file_is_deleted_only_after_its_writer_the_store_and_its_content_agree() {
    let mut scene = Scene::new();
    let slot = scene.rotated_log("app.log.1");
    scene.set_writers(Writers::Present);
    assert_eq!(deletion(&scene, slot), Deletion::KeepForWriter);
    scene.set_writers(Writers::Closed);
    assert_eq!(deletion(&scene, slot), Deletion::Seal);
    scene.known.update(slot, |it| it.phase = Phase::Sealed);
    assert_eq!(deletion(&scene, slot), Deletion::AskStore);
    scene.get(slot).proof = Proof::Incomplete;
    assert_eq!(deletion(&scene, slot), Deletion::UploadAgain);
    scene.get(slot).proof = Proof::Found;
    assert_eq!(deletion(&scene, slot), Deletion::Delete);

    let other = crate::fingerprint::Fingerprint::read(&b"A LINE\n"[..], 7).unwrap();
    scene.known.update(slot, |it| it.content = other);
    assert_eq!(deletion(&scene, slot), Deletion::SaveChangedFile);
}

#[test]
fn a_file_with_unsaved_lines_is_not_closed_for_a_descriptor() {
    let mut scene = Scene::new();
    scene.log("unsaved.log", "a line\n", 0);
    assert!(next_to_close(&scene.known.view(at(0))).is_none());

    let saved = scene.log("saved.log", "a line\n", 7);
    let closing = next_to_close(&scene.known.view(at(0)));
    assert!(matches!(closing, Some(Closing::Log(slot, _)) if slot == saved));
}

#[test]
fn beyond_max_pinned_saved_files_are_closed_before_unsaved_ones() {
    let mut scene = Scene::new();
    let unsaved = scene.log("unsaved.log", "a line\n", 0);
    let saved = scene.log("saved.log", "a line\n", 7);
    scene.apply(unsaved, Event::Unlinked);
    scene.apply(saved, Event::Unlinked);
    for (limit, expected) in [(14, vec![]), (13, vec![saved]), (6, vec![saved, unsaved])] {
        scene
            .known
            .reschedule(|it| it.policy.pinned_max = Some(limit));
        assert_eq!(over_limit(&scene.known.view(at(0))), expected, "{limit}");
    }
}

#[test]
fn a_log_without_its_file_ends_after_two_scans_and_a_timeout() {
    let mut scene = Scene::new();
    let slot = scene.log("app.log", "a line\n", 7);
    scene.apply(slot, Event::Replaced);
    let mut is_over_after_a_scan = |second| {
        scene.scans.finish();
        let known = scene.known.view(at(second));
        Retention::new(known.schedule, at(second)).is_over(slot, &known, &scene.scans)
    };
    assert!(!is_over_after_a_scan(10));
    assert!(!is_over_after_a_scan(9));
    assert!(is_over_after_a_scan(10));
}
