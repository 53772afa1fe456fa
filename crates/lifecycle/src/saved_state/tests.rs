//! Tests the file format of saved states, and how a file is replaced.

use serde_json::{Value, json};

use super::*;

const IMAGE: Image = Image {
    name: "example",
    version: "1.2.3",
    pattern: "",
    about: "",
    probe_port: 0,
    admin_port: 0,
};

/// A state that is a text. Saving the text `fails` writes a part of it and then fails.
struct Text {
    version: u32,
    text: Mutex<String>,
}

fn text(version: u32, text: &str) -> Arc<Text> {
    let text = Mutex::new(text.to_owned());
    Arc::new(Text { version, text })
}

impl SavedState for Text {
    fn version(&self) -> u32 {
        self.version
    }

    fn save(&self, output: &mut dyn Write) -> anyhow::Result<()> {
        let text = self.text.lock();
        output.write_all(text.as_bytes())?;
        output.flush()?;
        anyhow::ensure!(*text != "fails", "the disk is full");
        Ok(())
    }

    fn restore(&self, version: u32, _bytes: u64, input: &mut dyn Read) -> anyhow::Result<()> {
        *self.text.lock() = format!("{} from version {version}", io::read_to_string(input)?);
        Ok(())
    }
}

/// Starts with a directory, and returns the state afterwards and the error that is reported.
fn start(dir: &Path, version: u32) -> (String, Value) {
    let store = StateStore::new(IMAGE, Some(dir.to_owned()));
    let state = text(version, "empty");
    store.keep(Arc::<Text>::clone(&state));
    let text = state.text.lock().clone();
    (text, json!(store.report().unwrap())["error"].clone())
}

#[test]
fn a_newer_program_reads_an_older_state_and_an_older_program_refuses_a_newer_one() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("example.state");
    replace(&path, &IMAGE, &*text(2, "a\nb")).unwrap();
    assert_eq!(
        start(dir.path(), 3),
        ("a\nb from version 2".to_owned(), Value::Null)
    );

    let (state, error) = start(dir.path(), 1);
    assert_eq!(state, "empty");
    assert!(
        error.to_string().contains("use example 1.2.3 or newer"),
        "{error}"
    );
    assert!(dir.path().join("example.state.refused").exists());
}

#[test]
fn a_second_refusal_keeps_the_first_refused_file() {
    let dir = tempfile::tempdir().unwrap();
    for content in ["first", "second"] {
        fs::write(dir.path().join("example.state"), content).unwrap();
        start(dir.path(), 1);
    }

    let read = |name| fs::read_to_string(dir.path().join(name)).unwrap();
    assert_eq!(read("example.state.refused"), "first");
    assert_eq!(read("example.state.refused.2"), "second");
}

#[test]
fn every_corrupted_byte_and_every_truncation_is_detected() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("example.state");
    replace(&path, &IMAGE, &*text(1, "some state")).unwrap();
    let whole = fs::read(&path).unwrap();

    for position in 0..whole.len() {
        let mut changed = whole.clone();
        changed[position] ^= 1;
        for damaged in [&changed, &whole[..position]] {
            fs::write(&path, damaged).unwrap();
            let (state, error) = start(dir.path(), 1);
            assert_eq!(state, "empty", "at byte {position}");
            assert!(
                error
                    .to_string()
                    .contains("example.state was refused at the start: the saved state is damaged"),
                "{error}"
            );
        }
    }
}

#[test]
fn a_failed_save_leaves_the_old_file_and_nothing_else() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("example.state");
    replace(&path, &IMAGE, &*text(1, "old")).unwrap();
    replace(&path, &IMAGE, &*text(1, "fails")).unwrap_err();

    assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 1);
    assert_eq!(start(dir.path(), 1).0, "old from version 1");
}

#[test]
fn a_state_is_backed_up_before_an_empty_one_replaces_it() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("example.state");
    for state in ["old", "x", "", ""] {
        replace(&path, &IMAGE, &*text(1, state)).unwrap();
    }
    assert_eq!(start(dir.path(), 1).0, " from version 1");

    fs::rename(dir.path().join("example.state.before-empty"), &path).unwrap();
    assert_eq!(start(dir.path(), 1).0, "x from version 1");
}
