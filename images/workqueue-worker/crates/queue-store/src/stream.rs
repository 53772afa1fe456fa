//! The format in which all records of a queue are exported.
//!
//! The stream begins with a line that names its format. Each record has the lengths of its key and value (4 bytes
//! each, big-endian), the key and the value. Behind the last record are a length of `u32::MAX`, and the number of
//! records (8 bytes). The command `export` adds a checksum behind the stream.

use std::io::{self, Read, Write};

use anyhow::{Context, Result, ensure};
use queue::is_item;
use queue::records::{Record, key_after};

const FIRST_LINE: &[u8] = b"workqueue-worker export 1\n";
/// Marks the end of the records. It is written where the length of the next key would be.
const END: u32 = u32::MAX;
/// Records in one transaction.
pub(crate) const CHUNK: usize = 1000;

/// Writes all records, and returns the number of items. `scan` returns the next records from a key on.
pub(crate) fn write(
    mut scan: impl FnMut(&[u8]) -> Result<Vec<Record>>,
    output: &mut impl Write,
) -> Result<u64> {
    output.write_all(FIRST_LINE)?;
    let mut records_written = 0_u64;
    let mut items = 0;
    let mut from = Vec::new();
    loop {
        let records = scan(&from)?;
        let Some((last_key, _)) = records.last() else {
            break;
        };
        from = key_after(last_key);

        for (key, value) in &records {
            output.write_all(&u32::try_from(key.len())?.to_be_bytes())?;
            output.write_all(&u32::try_from(value.len())?.to_be_bytes())?;
            output.write_all(key)?;
            output.write_all(value)?;
            records_written += 1;
            items += u64::from(is_item(key));
        }
    }
    output.write_all(&END.to_be_bytes())?;
    output.write_all(&records_written.to_be_bytes())?;
    Ok(items)
}

/// Calls `take` for each record of a stream. Error messages call the stream `name`.
pub fn read(
    input: &mut impl Read,
    name: &str,
    mut take: impl FnMut(Record) -> Result<()>,
) -> Result<()> {
    let mut first_line = [0; FIRST_LINE.len()];
    let is_export = input.read_exact(&mut first_line).is_ok() && first_line == FIRST_LINE;
    ensure!(
        is_export,
        "{name} is not a file from `export`, or comes from a newer version of this program"
    );

    let incomplete = || format!("{name} is incomplete or damaged; export the queue again");
    let mut records = 0_u64;
    loop {
        let key_length = number(input).with_context(incomplete)?;
        if key_length == END {
            break;
        }
        let value_length = number(input).with_context(incomplete)?;
        let key = bytes(input, key_length).with_context(incomplete)?;
        let value = bytes(input, value_length).with_context(incomplete)?;
        take((key, value))?;
        records += 1;
    }
    let mut expected = [0; 8];
    input.read_exact(&mut expected).with_context(incomplete)?;
    ensure!(u64::from_be_bytes(expected) == records, incomplete());
    Ok(())
}

fn number(input: &mut impl Read) -> io::Result<u32> {
    let mut bytes = [0; 4];
    input.read_exact(&mut bytes)?;
    Ok(u32::from_be_bytes(bytes))
}

/// Reads this number of bytes. A damaged length does not reserve memory.
fn bytes(input: &mut impl Read, length: u32) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    input.take(length.into()).read_to_end(&mut bytes)?;
    if bytes.len() < length as usize {
        return Err(io::ErrorKind::UnexpectedEof.into());
    }
    Ok(bytes)
}
