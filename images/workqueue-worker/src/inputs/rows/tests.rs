use clap::{Args, Command, FromArgMatches};
use serde_json::json;

use super::{Row, RowArgs, RowReader, check_columns};

const CLEAN: &str = "id,note\n007,\"Zoë, \"\"Z\"\"\nSmith\"\n1.10,$(date)\n";

fn read(flags: &[&str], bytes: impl AsRef<[u8]>) -> Result<Vec<Row>, String> {
    let command = RowArgs::augment_args(Command::new("test").no_binary_name(true));
    let args = RowArgs::from_arg_matches(&command.get_matches_from(flags)).unwrap();
    let mut reader = RowReader::new(&args).unwrap();
    reader
        .add("t", "", bytes.as_ref())
        .map_err(|error| format!("{error:#}"))?;
    Ok(reader.into_rows())
}

impl PartialEq for Row {
    fn eq(&self, other: &Row) -> bool {
        self.name == other.name && self.text == other.text
    }
}

fn names(rows: &[Row]) -> Vec<&str> {
    rows.iter().map(|row| row.name.as_str()).collect()
}

#[test]
fn tables_as_spreadsheets_save_them_give_the_items_of_the_clean_one() {
    let clean = read(&["--csv"], CLEAN).unwrap();
    assert_eq!(
        json!(clean[0].meta()),
        json!({"id": "007", "note": "Zoë, \"Z\"\nSmith"})
    );
    assert_eq!(clean[1].text, "{\"id\":\"1.10\",\"note\":\"$(date)\"}\n");

    let with = |delimiter: &str| {
        CLEAN
            .replace(',', delimiter)
            .replace(&format!("ë{delimiter}"), "ë,")
    };
    for text in [
        format!("\u{feff}{CLEAN}"),
        CLEAN.replace('\n', "\r\n"),
        CLEAN.replace('\n', "\r"),
        CLEAN.trim_end().to_owned(),
        with(";"),
        with("\t"),
        // pandas, and `write.csv` and `write.table` of R.
        CLEAN
            .replace("id,", ",id,")
            .replace("007", "0,007")
            .replace("1.10", "1,1.10"),
        CLEAN
            .replace("id,note", r#""","id","note""#)
            .replace("007", r#""1","007""#)
            .replace("1.10", r#""2",1.10"#),
        CLEAN
            .replace("id,note", r#""id","note""#)
            .replace("007", r#""1","007""#)
            .replace("1.10", r#""2",1.10"#),
        format!("sep=:\r\n{}", with(":")),
        format!("\n,\n{CLEAN},\n\n,\n"),
        ",id,note ,,\n,007,\"Zoë, \"\"Z\"\"\nSmith\",,\n,1.10,$(date),,\n".to_owned(),
    ] {
        assert_eq!(read(&["--csv"], &text).unwrap(), clean, "{text:?}");
    }

    let utf16 = format!("\u{feff}{}", with("\t"));
    let utf16: Vec<u8> = utf16.encode_utf16().flat_map(u16::to_le_bytes).collect();
    assert_eq!(read(&["--csv"], utf16).unwrap(), clean);
    let (windows, ..) = encoding_rs::WINDOWS_1252.encode(CLEAN);
    assert_eq!(
        read(&["--csv", "--encoding=windows-1252"], windows).unwrap(),
        clean
    );
}

#[test]
fn files_that_cannot_be_read_in_one_way_are_refused_with_line_and_cause() {
    let cases: [(&str, &[u8], &str); 13] = [
        (
            "--csv",
            b"a,b\n1,2\n\n3,\"4\n5,6\n",
            "t: line 4 has a quotation mark",
        ),
        (
            "--csv",
            b"a,b,a\n1,2,3\n",
            "line 1 has the name \"a\" twice",
        ),
        ("--csv", b"a,b\n1,2,3\n", "line 2 has \"3\" in column 3"),
        ("--csv", b"a,b\n1\n", "line 2 has 1 of the 2 columns"),
        ("--csv", b"a,b\n1,2\na,b\n", "line 3 repeats the names"),
        ("--csv", b"Report\na;b\n1;2\n", "title above the header"),
        ("--csv", b"Report,\na,b\n1,2\n", "title above the header"),
        ("--csv", b"a,b;c\n1,2;3\n", "--delimiter"),
        ("--csv", b"a\nZo\xeb\n", "line 2 is not text in UTF-8"),
        ("--csv", b"PK\x03\x04\x14\0", "CSV UTF-8"),
        ("--lines", b"a\0\n\0", "name its encoding"),
        ("--jsonl", b"{}\n[1]\n", "line 2 is not an object"),
        ("--jsonl", b"{\n\"a\": 1}\n", "line 1 is not valid JSON"),
    ];
    for (format, bytes, expected) in cases {
        let error = read(&[format], bytes).unwrap_err();
        assert!(error.contains(expected), "{error}");
    }
}

#[test]
fn equal_lines_are_items_of_their_own_and_new_lines_rename_no_others() {
    let rows = read(&["--lines"], "a b\n\n../x\na b\n").unwrap();
    assert_eq!(rows.len(), 3);
    assert_eq!(rows[2].name, rows[0].name.replace(".txt", "-2.txt"));
    assert!(rows[1].name.starts_with("x-"), "{rows:?}");

    let longer = read(&["--lines"], "new\na b\na b\n../x").unwrap();
    assert!(rows.iter().all(|row| longer.contains(row)), "{longer:?}");
}

#[test]
fn names_from_columns_must_differ_and_stay_in_their_directory() {
    let flags = ["--jsonl", "--name={meta.id}.txt"];
    let rows = read(
        &flags,
        "{\"id\": 12345678901234567890123}\n{\"id\": \"a/b\"}",
    )
    .unwrap();
    assert_eq!(names(&rows), ["12345678901234567890123.txt", "a/b.txt"]);
    let rows = read(&["--lines", "--name=row-{number}"], "a\n\na").unwrap();
    assert_eq!(names(&rows), ["row-1", "row-2"]);

    for (text, expected) in [
        (
            "{\"id\": 1}\n{\"id\": 1}",
            "the same name 1.txt as t: line 1",
        ),
        ("{\"id\": \"../a\"}", "not a relative file name"),
        ("{\"ID\": 1}", "there are {number}, {meta.ID}"),
    ] {
        let error = read(&flags, text).unwrap_err();
        assert!(error.contains(expected), "{error}");
    }
}

#[test]
fn a_command_cannot_use_a_column_that_no_row_has() {
    let rows = read(&["--csv"], CLEAN).unwrap();
    let check =
        |word: &str| check_columns(&[word].into(), rows.iter().map(|row| (row, row.meta())));
    check("note").unwrap();
    let error = check("Note").unwrap_err().to_string();
    assert!(
        error.contains("{meta.Note} is used, but the rows have only {meta.id}, {meta.note}"),
        "{error}"
    );
}

#[test]
fn a_stray_quotation_mark_is_an_error_in_csv_and_text_in_tsv() {
    for cells in [
        ["\"open", "middle", "\"x y\""],
        ["\"Heroes\" live", "b", "c"],
        ["\"a\"b\"", "b", "c"],
        ["\"", "b", "c"],
        [" \"open", "b", "c"],
        ["\"open", "middle", "5\""],
    ] {
        let text = format!("id\tv\n1\t{}\n2\t{}\n3\t{}\n", cells[0], cells[1], cells[2]);
        let rows = read(&["--csv"], &text).unwrap();
        let values: Vec<_> = rows.iter().map(|row| row.meta()["v"].clone()).collect();
        assert_eq!(values, cells);

        let as_csv = read(&["--csv"], text.replace('\t', ","));
        let is_valid_csv = cells[2].starts_with('5');
        assert_eq!(
            as_csv.is_err_and(|it| it.contains("line 2 has a quotation mark")),
            !is_valid_csv,
            "{cells:?}"
        );
    }
}

#[test]
fn quoted_values_in_tsv_do_not_depend_on_other_rows() {
    for other_row in [
        "",
        "3\t\"Turing, Alan\"\n",
        "3\t5\" disk\n",
        "\"\"\t\"\"\n",
        "3\t\"a\nb\"\n",
    ] {
        let text = format!("id\tname\n1\t\"Ada\"\n2\t\"\"\n{other_row}");
        let rows = read(&["--csv"], &text).unwrap();
        assert_eq!(rows[0].meta()["name"], "Ada", "{other_row:?}");
        assert_eq!(rows[1].meta()["name"], "", "{other_row:?}");
    }
}

#[test]
fn a_row_without_a_used_column_gets_a_warning() {
    let rows = read(&["--jsonl"], "{\"a\": 1, \"b\": 2}\n\n{\"b\": 2}\n").unwrap();
    let check =
        |word: &str| check_columns(&[word].into(), rows.iter().map(|row| (row, row.meta())));
    assert!(check("b").unwrap().is_empty());
    assert!(check("a").unwrap()[0].contains("t: line 3 lacks the column \"a\""));
}

#[test]
fn json_numbers_keep_their_spelling_their_type_and_the_id_of_their_row() {
    let line = r#"{"a": 3.10, "b": 1e3, "c": [-0.50], "d": 7}"#;
    let row = &read(&["--jsonl", "--name={meta.a}.txt"], line).unwrap()[0];
    let texts = ["a", "b", "c", "d"].map(|name| queue::pipeline::text(&row.meta(), name));
    assert_eq!(texts, ["3.10", "1e3", "[-0.50]", "7"]);
    assert!(row.meta()["a"].is_number());
    assert_eq!([&row.name, row.name_in_id()], ["3.10.txt", "3.1.txt"]);
    assert!(
        read(&["--jsonl"], line).unwrap()[0]
            .name
            .starts_with("3-1-")
    );
}
