//! The files with machine code that a process has mapped: its program and its libraries.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::ops::Range;

use framehop::{ExplicitModuleSectionInfo, Module};
use object::{Object, ObjectSection, ObjectSegment, ReadCache};

use crate::Error;
use crate::names::{self, Elf};

/// A part of a process's memory that holds machine code.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Mapping {
    pub(crate) addresses: Range<u64>,
    /// Position of the first byte in the file.
    offset: u64,
    /// Path of the file, a name such as `[vdso]`, or empty for code that was generated at run time.
    path: String,
}

/// All parts of a process's memory that hold machine code.
pub(crate) fn mappings(pid: u32) -> Result<Vec<Mapping>, Error> {
    let path = format!("/proc/{pid}/maps");
    let maps = fs::read(&path).map_err(Error::proc(path))?;
    let maps = String::from_utf8_lossy(&maps);
    Ok(maps.lines().filter_map(Mapping::parse).collect())
}

impl Mapping {
    /// Reads a line of proc_pid_maps(5); `None` if the memory holds no code.
    fn parse(line: &str) -> Option<Self> {
        let hex = |text| u64::from_str_radix(text, 16).ok();
        let mut fields = line.splitn(6, ' ');
        let (start, end) = fields.next()?.split_once('-')?;
        if !fields.next()?.contains('x') {
            return None;
        }
        Some(Self {
            addresses: hex(start)?..hex(end)?,
            offset: hex(fields.next()?)?,
            path: fields.nth(2).unwrap_or_default().trim_start().to_owned(),
        })
    }

    fn open(&self, pid: u32) -> Option<ReadCache<File>> {
        if !self.path.starts_with('/') {
            return None;
        }
        // This link still opens the program after its file was replaced or deleted.
        let program = format!("/proc/{pid}/exe");
        let is_program = fs::read_link(&program).is_ok_and(|path| path.as_os_str() == &*self.path);
        let path = if is_program {
            program
        } else {
            format!("/proc/{pid}/root{}", self.path)
        };
        File::open(path).ok().map(ReadCache::new)
    }

    /// The difference between an address in the process and the address that the file has for the same byte.
    fn bias(&self, elf: &Elf<'_>) -> Option<u64> {
        let mapped = self.offset..self.offset + (self.addresses.end - self.addresses.start);
        // Two segments can share a page. The one that reaches the end of this mapping has the code.
        let overlap = |(start, size): (u64, u64)| {
            let end = mapped.end.min(start.saturating_add(size));
            end.saturating_sub(mapped.start.max(start))
        };
        let segment = elf.segments().max_by_key(|it| overlap(it.file_range()))?;
        let (segment_offset, _) = segment.file_range();
        let address_in_file = segment.address().wrapping_sub(segment_offset);
        let address_in_file = address_in_file.wrapping_add(self.offset);
        Some(self.addresses.start.wrapping_sub(address_in_file))
    }

    /// Loads the unwind tables, which locate the return address of each function of this mapping.
    pub(crate) fn unwind_tables(&self, pid: u32) -> Option<Module<Vec<u8>>> {
        let file = self.open(pid)?;
        let elf = Elf::parse(&file).ok()?;
        let addresses = |name| {
            let section = elf.section_by_name(name)?;
            Some(section.address()..section.address().checked_add(section.size())?)
        };
        let data = |name| Some(elf.section_by_name(name)?.data().ok()?.to_vec());
        let sections = ExplicitModuleSectionInfo {
            text_svma: addresses(".text"),
            got_svma: addresses(".got"),
            eh_frame_svma: addresses(".eh_frame"),
            eh_frame: data(".eh_frame"),
            eh_frame_hdr_svma: addresses(".eh_frame_hdr"),
            eh_frame_hdr: data(".eh_frame_hdr"),
            ..ExplicitModuleSectionInfo::default()
        };
        let bias = self.bias(&elf)?;
        let addresses = self.addresses.clone();
        Some(Module::new(self.path.clone(), addresses, bias, sections))
    }

    /// Adds a name for each of these addresses that lies in this mapping. An address without a known function gets
    /// the name of the file.
    pub(crate) fn add_names(
        &self,
        pid: u32,
        addresses: &BTreeSet<u64>,
        names: &mut BTreeMap<u64, String>,
    ) {
        let own: Vec<u64> = addresses.range(self.addresses.clone()).copied().collect();
        if own.is_empty() {
            return;
        }
        self.add_function_names(pid, &own, names);

        let file_name = self.path.rsplit('/').next().unwrap_or_default();
        for address in own {
            let offset = address - self.addresses.start + self.offset;
            names.entry(address).or_insert_with(|| match file_name {
                "" => "[generated code]".to_owned(),
                name if name.starts_with('[') => name.to_owned(),
                name => format!("{name}+{offset:#x}"),
            });
        }
    }

    fn add_function_names(&self, pid: u32, addresses: &[u64], names: &mut BTreeMap<u64, String>) {
        let Some(file) = self.open(pid) else { return };
        let Ok(elf) = Elf::parse(&file) else { return };
        let Some(bias) = self.bias(&elf) else { return };

        let in_file: Vec<u64> = addresses.iter().map(|it| it.wrapping_sub(bias)).collect();
        for (address, name) in names::look_up(&elf, &in_file) {
            names.insert(address.wrapping_add(bias), name);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_path_may_contain_spaces() {
        let line = "00401000-00402000 r-xp 00001000 fe:00 17        /my app/bin (deleted)";
        let expected = Mapping {
            addresses: 0x40_1000..0x40_2000,
            offset: 0x1000,
            path: "/my app/bin (deleted)".to_owned(),
        };
        assert_eq!(Mapping::parse(line), Some(expected));
        assert_eq!(Mapping::parse("1000-2000 rw-p 00000000 00:00 0"), None);
    }
}
