//! The checksum at the end of a file of `export`.
//!
//! The checksum is a line behind the records. Older binaries stop reading before this line, so they import such a
//! file too. Their own files have no checksum.

use std::io::{Read, Write};

use anyhow::{Result, ensure};
use flate2::{Crc, CrcReader, CrcWriter};

use queue_store::export;

/// Lets `write_records` write the content of a file, and adds the checksum.
pub(super) fn write<W: Write, T>(
    output: W,
    write_records: impl FnOnce(&mut CrcWriter<W>) -> Result<T>,
) -> Result<T> {
    let mut output = CrcWriter::new(output);
    let written = write_records(&mut output)?;
    let line = line(output.crc());
    output.write_all(line.as_bytes())?;
    Ok(written)
}

/// Reads a whole file, and fails if it is incomplete or damaged. Error messages call the file `name`.
pub(super) fn verify(input: impl Read, name: &str) -> Result<()> {
    let mut input = CrcReader::new(input);
    export::read(&mut input, name, |_| Ok(()))?;
    let expected = line(input.crc());

    let mut rest = Vec::new();
    let longer_than_line = expected.len() as u64 + 1;
    input.take(longer_than_line).read_to_end(&mut rest)?;
    ensure!(
        rest.is_empty() || rest == expected.as_bytes(),
        "{name} is damaged: its checksum does not match its content; copy the file again, or \
         export the queue again"
    );
    Ok(())
}

fn line(crc: &Crc) -> String {
    format!("crc32 {:08x}\n", crc.sum())
}

#[cfg(test)]
mod tests {
    use std::io::Write;

    use super::{verify, write};
    use queue_store::export;

    /// A file of an older binary with one record.
    const OLD_FILE: &[u8] = b"workqueue-worker export 1\n\0\0\0\x03\0\0\0\x05keyvalue\
                              \xff\xff\xff\xff\0\0\0\0\0\0\0\x01";

    fn new_file() -> Vec<u8> {
        let mut file = Vec::new();
        write(&mut file, |output| Ok(output.write_all(OLD_FILE)?)).unwrap();
        file
    }

    #[test]
    fn every_changed_bit_is_noticed() {
        let file = new_file();
        verify(file.as_slice(), "file").unwrap();
        for bit in 0..file.len() * 8 {
            let mut damaged = file.clone();
            damaged[bit / 8] ^= 1 << (bit % 8);
            assert!(verify(damaged.as_slice(), "file").is_err(), "bit {bit}");
        }
    }

    #[test]
    fn file_may_end_only_before_or_after_its_checksum() {
        let file = [new_file(), b"x".to_vec()].concat();
        let is_accepted = |length: &usize| verify(&file[..*length], "file").is_ok();
        let accepted: Vec<usize> = (0..=file.len()).filter(is_accepted).collect();
        assert_eq!(accepted, [OLD_FILE.len(), file.len() - 1]);
    }

    #[test]
    fn reader_without_checksums_gets_the_same_records() {
        let mut records = Vec::new();
        export::read(&mut new_file().as_slice(), "file", |record| {
            records.push(record);
            Ok(())
        })
        .unwrap();
        assert_eq!(records, [(b"key".to_vec(), b"value".to_vec())]);
    }
}
