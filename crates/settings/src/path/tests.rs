use super::*;

/// Reads a path on a machine where only these paths hold data.
fn read_beside(text: &str, with_data: &[&str]) -> Result<Reading, Expected> {
    let holds_data = |path: &Path| with_data.iter().any(|it| Path::new(it) == path);
    read(text, Some("/srv/ann"), &holds_data)
}

#[test]
fn a_tilde_is_the_home_directory() {
    for (text, path) in [
        ("~", "/srv/ann"),
        ("~/results", "/srv/ann/results"),
        ("./~/results", "./~/results"),
        ("~lock", "~lock"),
        ("a/~/b", "a/~/b"),
        ("/data/./$USER", "/data/./$USER"),
        ("$1,000.txt", "$1,000.txt"),
        ("写真/a:b", "写真/a:b"),
        ("", ""),
    ] {
        assert_eq!(read_beside(text, &[]), Ok(Reading::plain(path)), "{text}");
    }
}

#[test]
fn data_in_a_directory_named_tilde_is_never_abandoned() {
    let old = read_beside("~/queue", &["~/queue"]).unwrap();
    assert_eq!(old.path, Path::new("~/queue"));
    assert!(old.warning.unwrap().contains("write ./~/queue"));

    let Expected(error) = read_beside("~/queue", &["~/queue", "/srv/ann/queue"]).unwrap_err();
    assert!(error.contains("./~/queue or /srv/ann/queue"), "{error}");

    let without_home = read("~/queue", None, &|_| false).unwrap();
    assert!(without_home.warning.unwrap().contains("HOME"));
}

#[test]
fn variables_stay_as_written_and_the_advice_names_the_same_directory() {
    for (text, advice) in [
        ("~ann/results", "./~ann/results"),
        ("$HOME/results", "./$HOME/results"),
        ("/data/${POD_NAME}", "/./data/${POD_NAME}"),
    ] {
        let reading = read_beside(text, &[]).unwrap();
        assert_eq!(reading.path, Path::new(text));
        assert!(reading.warning.unwrap().contains(advice), "{text}");
        assert_eq!(read_beside(advice, &[]), Ok(Reading::plain(advice)));
    }
}

#[test]
fn urls_and_windows_paths_are_refused_unless_such_a_directory_holds_data() {
    for (text, expected) in [
        ("s3://bucket/results", "instead of a URL"),
        ("file:///data", "such as /data"),
        ("C:\\Users\\ann", "/mnt/c"),
    ] {
        let Expected(error) = read_beside(text, &[]).unwrap_err();
        assert!(error.contains(expected), "{text}: {error}");
        assert!(read_beside(text, &[text]).unwrap().warning.is_some());
    }
}
