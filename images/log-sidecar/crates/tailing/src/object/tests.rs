//! Tests that labels are found, and that other programs skip them.

use std::io::Read;

use super::*;
use crate::generation::GenerationId;

fn label() -> Label {
    Label {
        subdirectory: None,
        origin: Origin {
            repairs: None,
            stream: "web".to_owned(),
            generation: GenerationId {
                file: 1,
                born_at: WallNs::new(2),
                round: 3,
            },
            sequence: 4,
            follows: None,
            name: "a.log".to_owned(),
        },
        number: 5,
        stored: 6,
        start: 7,
        end: 8,
        sha256: Digest([9; 32]),
        chain: Digest([10; 32]),
        timeline: None,
        saved_at: WallMs::new(11),
        modified_at: WallNs::new(12),
        split: false,
        redaction: None,
    }
}

#[test]
fn decompressors_skip_the_label_of_an_object() {
    for compression in [Compression::Zstd, Compression::Gzip] {
        let mut context = None;
        let mut output = Output::new(Some(compression), &mut context).unwrap();
        output.write(b"a line\n").unwrap();
        let mut object = output.finish().unwrap();
        label().append(&mut object, compression);
        assert_eq!(Label::parse(&object), Some(label()), "{compression:?}");
        let mut text = String::new();
        compression
            .decompress(&object[..])
            .unwrap()
            .read_to_string(&mut text)
            .unwrap();
        assert_eq!(text, "a line\n");
    }
}

#[test]
fn earlier_objects_do_not_change_an_object() {
    let mut context = None;
    for count in [30_000, 1, 0, 200, 30_000] {
        let lines: Vec<_> = (0..count)
            .map(|it| format!("line {it} of {count}\n"))
            .collect();
        let text = lines.concat().into_bytes();
        let mut fresh = zstd::Encoder::new(Vec::new(), 1).unwrap();
        fresh.include_checksum(true).unwrap();
        fresh.write_all(&text).unwrap();

        let mut abandoned = Output::new(Some(Compression::Zstd), &mut context).unwrap();
        abandoned.write(b"a line before a read error\n").unwrap();
        drop(abandoned);
        let mut output = Output::new(Some(Compression::Zstd), &mut context).unwrap();
        output.write(&text).unwrap();

        assert!(
            output.finish().unwrap() == fresh.finish().unwrap(),
            "{count} lines"
        );
    }
}

#[test]
fn invalid_labels_are_not_parsed() {
    let mut object = Vec::new();
    label().append(&mut object, Compression::Zstd);
    for end in 0..object.len() {
        assert_eq!(Label::parse(&object[..end]), None);
    }
    assert_eq!(Label::parse(b"\xff\xff\xff\xffLSv1"), None);
}

#[test]
fn the_format_of_a_label_is_stable() {
    let digest = |byte: &str| byte.repeat(32);
    let expected = format!(
        "{{\"stream\":\"web\",\"generation\":\"1-2-3\",\"sequence\":4,\"name\":\"a.log\",\"number\":5,\
         \"stored\":6,\"start\":7,\"end\":8,\"sha256\":\"{}\",\"chain\":\"{}\",\"saved_ms\":11,\
         \"modified_ns\":12,\"split\":false}}",
        digest("09"),
        digest("0a"),
    );
    assert_eq!(serde_json::to_string(&label()).unwrap(), expected);
}
