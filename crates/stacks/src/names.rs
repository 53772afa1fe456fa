//! Finds the names of functions in an ELF file.
//!
//! The names come from the symbol table, or from the section [`SECTION`]. Released binaries have that section instead
//! of a symbol table, because it is a tenth as large. Its content is compressed with deflate, and has a line for each
//! function: the distance from the start of the previous function and the size, both hexadecimal, and the name.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, BufRead, BufReader, Write};
use std::ops::Range;

use flate2::Compression;
use flate2::read::DeflateDecoder;
use flate2::write::DeflateEncoder;
use object::read::elf::{ElfFile64, SectionHeader, Sym};
use object::{Endianness, Object, ObjectSection, ReadCache};

/// Name of the section with the compressed list of functions.
pub const SECTION: &str = ".function_names";

/// An ELF file, of which only the needed parts are read.
pub(crate) type Elf<'f> = ElfFile64<'f, Endianness, &'f ReadCache<File>>;

/// Makes the content of [`SECTION`] from the symbol table of a binary.
///
/// # Errors
/// The file is not a 64-bit ELF file, or has no symbol table.
pub fn pack(binary: File) -> io::Result<Vec<u8>> {
    let file = ReadCache::new(binary);
    let elf = Elf::parse(&file).map_err(io::Error::other)?;
    let mut functions = BTreeMap::new();
    for_each_symbol(&elf, |addresses, name| {
        let size = addresses.end - addresses.start;
        let function = functions.entry(addresses.start);
        function.or_insert_with(|| (size, demangle(name)));
    });
    if functions.is_empty() {
        return Err(io::Error::other("the binary has no symbol table"));
    }

    let mut packed = DeflateEncoder::new(Vec::new(), Compression::best());
    let mut previous_start = 0;
    for (start, (size, name)) in functions {
        writeln!(packed, "{:x} {size:x} {name}", start - previous_start)?;
        previous_start = start;
    }
    packed.finish()
}

/// The names of the functions at these addresses, which must be sorted. Unknown addresses are left out.
pub(crate) fn look_up(elf: &Elf<'_>, addresses: &[u64]) -> BTreeMap<u64, String> {
    let mut names = BTreeMap::new();
    let mut visit = |function: Range<u64>, name: &[u8]| {
        let first = addresses.partition_point(|address| *address < function.start);
        let inside = addresses[first..].iter();
        for address in inside.take_while(|address| **address < function.end) {
            names.entry(*address).or_insert_with(|| demangle(name));
        }
    };
    match elf.section_by_name(SECTION).map(|section| section.data()) {
        Some(Ok(packed)) => for_each_packed(packed, &mut visit),
        _ => for_each_symbol(elf, &mut visit),
    }
    names
}

fn for_each_symbol(elf: &Elf<'_>, mut visit: impl FnMut(Range<u64>, &[u8])) {
    let endian = elf.endian();
    for table in [elf.elf_symbol_table(), elf.elf_dynamic_symbol_table()] {
        // All names are read at once. A read for each name would take seconds.
        let section = elf.elf_section_table().section(table.string_section());
        let Ok(strings) = section.and_then(|section| section.data(endian, elf.data())) else {
            continue;
        };
        for symbol in table.symbols() {
            let is_function = symbol.st_type() == object::elf::STT_FUNC;
            let start = symbol.st_value(endian);
            let size = symbol.st_size(endian);
            let name = strings
                .get(symbol.st_name(endian) as usize..)
                .and_then(|rest| std::ffi::CStr::from_bytes_until_nul(rest).ok());
            if let Some(name) = name.filter(|_| is_function && size > 0) {
                visit(start..start.saturating_add(size), name.to_bytes());
            }
        }
    }
}

fn for_each_packed(packed: &[u8], mut visit: impl FnMut(Range<u64>, &[u8])) {
    let lines = BufReader::new(DeflateDecoder::new(packed)).lines();
    let mut start = 0_u64;
    for line in lines.map_while(Result::ok) {
        let mut fields = line.splitn(3, ' ');
        let mut number = || u64::from_str_radix(fields.next()?, 16).ok();
        let (Some(distance), Some(size), Some(name)) = (number(), number(), fields.next()) else {
            return;
        };
        start = start.saturating_add(distance);
        visit(start..start.saturating_add(size), name.as_bytes());
    }
}

/// The name of a Rust function as in its source. Other names stay as they are.
fn demangle(name: &[u8]) -> String {
    let name = String::from_utf8_lossy(name);
    format!("{:#}", rustc_demangle::demangle(&name))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_packed_list_has_the_functions_of_the_symbol_table() {
        let packed = pack(File::open("/proc/self/exe").unwrap()).unwrap();
        // Tests are linked for a fixed address, so a function has the same address in the file and in memory.
        let address = demangle as fn(&[u8]) -> String as usize as u64;
        let mut found = Vec::new();
        for_each_packed(&packed, |function, name| {
            if function.contains(&address) {
                found.push(String::from_utf8_lossy(name).into_owned());
            }
        });
        assert_eq!(found, ["stacks::names::demangle"]);
    }

    #[test]
    fn a_file_that_is_not_a_binary_is_refused() {
        assert!(pack(File::open("Cargo.toml").unwrap()).is_err());
    }
}
