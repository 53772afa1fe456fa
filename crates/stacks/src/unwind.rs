//! Follows the return addresses on the stack of a thread, and finds the names of their functions.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::os::unix::fs::FileExt;

use framehop::{CacheNative, FrameAddress, UnwinderNative};

use crate::modules::{self, Mapping};
use crate::registers::{self, Registers, SYSTEM_CALL, Stopped};
use crate::{Error, frame_pointer};

/// Deeper stacks are cut off.
const FRAMES_MAX: usize = 256;
/// How many bytes of a stack are read at once.
const WINDOW_BYTES: usize = 8 * 1024;
/// How many bytes of code are searched for the start of a function, and of a stack for the end of a frame.
const SEARCH_BYTES: u64 = 16 * 1024;

/// A process whose stacks can be read.
pub(crate) struct Process {
    pid: u32,
    memory: File,
    mappings: Vec<Mapping>,
    unwinder: UnwinderNative<Vec<u8>>,
    cache: CacheNative,
}

/// An address in each function on a stack, the innermost first.
#[derive(Debug, Default)]
pub(crate) struct Trace {
    pub(crate) addresses: Vec<u64>,
    /// Whether the outermost function was reached.
    pub(crate) is_complete: bool,
    /// Whether the system call, if the thread is in one, does little else than wait.
    pub(crate) is_waiting_call: bool,
}

/// The part of a stack that was read last.
struct Window<'p> {
    memory: &'p File,
    start: u64,
    bytes: Vec<u8>,
}

// === impl Process ===

impl Process {
    pub(crate) fn open(pid: u32) -> Result<Self, Error> {
        let path = format!("/proc/{pid}/mem");
        let memory = File::open(&path).map_err(|reason| match reason.kind() {
            std::io::ErrorKind::PermissionDenied => Error::MemoryDenied(path),
            _ => Error::Proc { path, reason },
        })?;
        let mappings = modules::mappings(pid)?;
        let mut unwinder = UnwinderNative::new();
        for tables in mappings.iter().filter_map(|it| it.unwind_tables(pid)) {
            unwinder.add_module(tables);
        }
        Ok(Self {
            pid,
            memory,
            mappings,
            unwinder,
            cache: CacheNative::new(),
        })
    }

    /// Reads the stack of a thread without stopping it; `None` if the thread runs.
    pub(crate) fn trace_waiting(&mut self, tid: u32) -> Option<Trace> {
        let before = registers::of_waiting(self.pid, tid)?;
        let instruction = before.instruction;
        let unwind = before.unwind;
        let trace = self.unwind(before);
        // A thread that has woken up in the meantime may have overwritten its stack.
        let after = registers::of_waiting(self.pid, tid)?;
        (after.instruction == instruction && after.unwind == unwind).then_some(trace)
    }

    /// Stops a thread, reads its stack, and lets it continue; `None` if the thread has exited.
    pub(crate) fn trace_running(&mut self, tid: u32) -> Result<Option<Trace>, Error> {
        let Some(stopped) = Stopped::new(tid)? else {
            return Ok(None);
        };
        Ok(stopped.registers().map(|registers| self.unwind(registers)))
    }

    /// Whether a thread that was stopped at this instruction is in a system call. The address is that after the call,
    /// or that of the call itself if the kernel is going to repeat it.
    pub(crate) fn is_in_system_call(&self, instruction: u64) -> bool {
        let previous = instruction.saturating_sub(SYSTEM_CALL.len() as u64);
        [previous, instruction].into_iter().any(|address| {
            let mut code = [0; SYSTEM_CALL.len()];
            self.memory.read_exact_at(&mut code, address).is_ok() && code == SYSTEM_CALL
        })
    }

    /// The name of the function at each address.
    pub(crate) fn names(&self, addresses: &BTreeSet<u64>) -> BTreeMap<u64, String> {
        let mut names = BTreeMap::new();
        for mapping in &self.mappings {
            mapping.add_names(self.pid, addresses, &mut names);
        }
        for address in addresses {
            let name = names.entry(*address);
            name.or_insert_with(|| format!("{address:#x}"));
        }
        names
    }

    fn unwind(&mut self, start: Registers) -> Trace {
        let mut stack = Window {
            memory: &self.memory,
            start: 0,
            bytes: Vec::new(),
        };
        let mut registers = start.unwind;
        let mut frame = FrameAddress::from_instruction_pointer(start.instruction);
        let mut trace = Trace {
            is_waiting_call: registers::is_waiting_call(start.call),
            ..Trace::default()
        };
        trace.addresses.push(start.instruction);

        while trace.addresses.len() < FRAMES_MAX {
            let mut read = |address| stack.word(address).ok_or(());
            let step =
                self.unwinder
                    .unwind_frame(frame, &mut registers, &mut self.cache, &mut read);
            match step {
                Ok(Some(caller)) if is_code(&self.mappings, caller.address()) => {
                    frame = caller;
                    trace.addresses.push(caller.address_for_lookup());
                }
                Ok(Some(_)) => break,
                Ok(None) => {
                    trace.is_complete = true;
                    break;
                }
                Err(_) => {
                    let find = |stack_pointer| {
                        stack.find_frame_pointer(&self.mappings, frame.address(), stack_pointer)
                    };
                    if !registers::set_missing_frame_pointer(&mut registers, find) {
                        break;
                    }
                }
            }
        }
        trace
    }
}

fn is_code(mappings: &[Mapping], address: u64) -> bool {
    mappings.iter().any(|it| it.addresses.contains(&address))
}

// === impl Window ===

impl Window<'_> {
    fn word(&mut self, address: u64) -> Option<u64> {
        if self.cached(address).is_none() {
            self.start = address;
            self.bytes.resize(WINDOW_BYTES, 0);
            // At the end of a stack, fewer bytes are read.
            let length = self.memory.read_at(&mut self.bytes, address).unwrap_or(0);
            self.bytes.truncate(length);
        }
        self.cached(address)
    }

    fn cached(&self, address: u64) -> Option<u64> {
        let offset = usize::try_from(address.checked_sub(self.start)?).ok()?;
        let bytes = self.bytes.get(offset..)?.first_chunk()?;
        Some(u64::from_ne_bytes(*bytes))
    }

    /// Finds the frame pointer of the function that waits at `instruction`.
    fn find_frame_pointer(
        &mut self,
        mappings: &[Mapping],
        instruction: u64,
        stack_pointer: u64,
    ) -> Option<u64> {
        let mapping = mappings
            .iter()
            .find(|it| it.addresses.contains(&instruction))?;
        let length = SEARCH_BYTES.min(instruction - mapping.addresses.start);
        let mut code = vec![0; usize::try_from(length).ok()?];
        let start = instruction - length;
        self.memory.read_exact_at(&mut code, start).ok()?;

        let lowest = stack_pointer + frame_pointer::least_frame_bytes(&code);
        for candidate in (lowest..lowest + SEARCH_BYTES).step_by(8) {
            let return_address = self.word(candidate + 8)?;
            let mut call = [0; 8];
            if is_code(mappings, return_address)
                && self.memory.read_at(&mut call, return_address - 8).is_ok()
                && frame_pointer::ends_with_call(call)
            {
                return Some(candidate);
            }
        }
        None
    }
}
