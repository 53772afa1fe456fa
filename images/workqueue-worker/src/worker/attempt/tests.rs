use std::fs;
use std::os::unix::fs::symlink;
use std::path::Path;
use std::thread;
use std::time::Duration;

use queue::Item;

use super::{AttemptDir, DIRS, ITEM, ItemPaths, within};

#[test]
fn placeholders_are_replaced_and_other_braces_stay() {
    let mut item = Item {
        id: "a>b".into(),
        ..Item::default()
    };
    item.meta.insert("size".to_owned(), 7.into());
    let path = |path| Path::new(path);
    let item_paths = ItemPaths {
        item: &item,
        input: path("/i/a b.tar.gz"),
        input_dir: path("/i"),
        output: path("/o/a b.tar.gz"),
        output_dir: path("/o"),
    };
    for (word, expected) in [
        ("{in}", "/i/a b.tar.gz"),
        ("x={out.}.jpg", "x=/o/a b.tar.jpg"),
        ("{in_dir}:{out_dir}:{name.}", "/i:/o:a b.tar"),
        ("{meta.size}{meta.none}{id}", "7a>b"),
        ("parallel echo {%}", "parallel echo {%}"),
        ("{print $1} {", "{print $1} {"),
        ("{{in}}", "{/i/a b.tar.gz}"),
    ] {
        assert_eq!(item_paths.fill(word), expected, "{word}");
    }
}

#[test]
fn no_name_leads_out_of_its_directory() {
    let dir = tempfile::tempdir().unwrap();
    for name in ["", "/etc/passwd", "../x", "a/../../x", "%2e%2e/x", "%2fx"] {
        assert!(within(dir.path(), name).is_err(), "{name}");
    }
    assert_eq!(
        within(dir.path(), "a/b%25").unwrap(),
        dir.path().join("a/b%")
    );
}

#[test]
fn an_attempt_leaves_no_file_for_the_next_one() {
    let parent = tempfile::tempdir().unwrap();
    let other = tempfile::tempdir().unwrap();
    let mut dir = AttemptDir::create(parent.path().join("attempt")).unwrap();
    let path = dir.path().to_owned();
    let at = |name: &str| path.join(name);
    fs::write(at(ITEM), "known").unwrap();
    let kept = other.path().join("kept");
    fs::write(&kept, "").unwrap();
    let left: [&dyn Fn(); 5] = [
        &|| fs::write(at("progress"), "").unwrap(),
        &|| fs::write(at("out/.hidden"), "").unwrap(),
        &|| fs::create_dir_all(at("in/a/b")).unwrap(),
        &|| {
            fs::remove_dir(at("tmp"))
                .and_then(|()| fs::write(at("tmp"), ""))
                .unwrap()
        },
        &|| {
            fs::remove_dir(at("out"))
                .and_then(|()| symlink(other.path(), at("out")))
                .unwrap()
        },
    ];
    // At first, each attempt leaves files at once. Later, the directories stay empty for a while before that.
    let pauses = [Duration::ZERO, Duration::from_millis(1100)];
    let attempts = pauses
        .iter()
        .flat_map(|pause| left.iter().map(move |leave| (pause, leave)));
    for (pause, leave) in attempts {
        #[expect(clippy::disallowed_methods, reason = "the pause is the input")]
        thread::sleep(*pause);
        dir.clear().unwrap();
        leave();
        dir.clear().unwrap();
        assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 4);
        for name in DIRS {
            assert!(at(name).symlink_metadata().unwrap().is_dir(), "{name}");
            assert_eq!(fs::read_dir(at(name)).unwrap().count(), 0, "{name}");
        }
    }
    assert!(kept.exists() && at(ITEM).exists());
}
