//! Tests a log to which the application appends gzip members.

use std::io::Write;

use flate2::Compression;
use flate2::write::GzEncoder;

use super::volume::Volume;

fn member(lines: &[String]) -> Vec<u8> {
    let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
    writeln!(encoder, "{}", lines.join("\n")).unwrap();
    encoder.finish().unwrap()
}

#[test]
fn each_member_is_saved_once_without_waiting_for_silence() {
    const MEMBER_LINES: usize = 500;
    let lines: Vec<_> = (0..10 * MEMBER_LINES)
        .map(|number| format!("{number:0100}"))
        .collect();
    let mut volume = Volume::new("*.gz", "");
    let mut log = volume.open("access.log.gz", "");
    for (index, new_lines) in lines.chunks(MEMBER_LINES).enumerate() {
        match index {
            3 => volume.stop(),
            8 => log.set_len(0).unwrap(),
            _ => {}
        }
        let member = member(new_lines);
        for half in member.chunks(member.len() / 2 + 1) {
            log.write_all(half).unwrap();
            volume.run(3);
        }
        // A file with a single member may be an archive whose compressor has not finished.
        if index % 8 > 0 {
            let is_saved = volume.saved() == lines[..(index + 1) * MEMBER_LINES];
            assert!(is_saved, "member {index}");
        }
    }
}
