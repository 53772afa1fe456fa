//! Reads the registers of a thread with which unwinding begins. All code that depends on the CPU is here.

use framehop::UnwindRegsNative;
use nix::errno::Errno;
use nix::libc;
use nix::sys::ptrace;
use nix::sys::signal::Signal;
use nix::sys::wait::{WaitPidFlag, WaitStatus, waitpid};
use nix::unistd::Pid;

use crate::Error;

/// The address of the instruction that a thread runs, and the registers that lead to its callers.
pub(crate) struct Registers {
    pub(crate) instruction: u64,
    pub(crate) unwind: UnwindRegsNative,
    /// The number of the system call of a stopped thread. It has no meaning if the thread is not in a call.
    pub(crate) call: i64,
}

/// System calls that do little else than wait, and that all CPUs have.
const WAITING_CALLS: [i64; 10] = [
    libc::SYS_clock_nanosleep,
    libc::SYS_epoll_pwait,
    libc::SYS_epoll_pwait2,
    libc::SYS_futex,
    libc::SYS_nanosleep,
    libc::SYS_ppoll,
    libc::SYS_pselect6,
    libc::SYS_restart_syscall,
    libc::SYS_rt_sigtimedwait,
    libc::SYS_wait4,
];

/// Whether the system call with this number does little else than wait.
pub(crate) fn is_waiting_call(number: i64) -> bool {
    WAITING_CALLS.contains(&number) || arch::OLD_WAITING_CALLS.contains(&number)
}

/// A thread that this process has stopped. The thread resumes when this value is dropped, or when this process exits.
pub(crate) struct Stopped {
    tid: Pid,
    /// A signal that has reached the thread at this moment, and that it must still get.
    signal: Option<Signal>,
}

impl Stopped {
    /// Stops a thread; `None` if the thread has exited.
    pub(crate) fn new(tid: u32) -> Result<Option<Self>, Error> {
        let tid = Pid::from_raw(tid.cast_signed());
        match ptrace::seize(tid, ptrace::Options::empty()) {
            Ok(()) => {}
            Err(Errno::ESRCH) => return Ok(None),
            Err(error) => return Err(Error::Ptrace(error)),
        }
        let mut stopped = Self { tid, signal: None };

        // If the thread exits at this moment, this call fails, and `waitpid` reports the exit.
        let _ = ptrace::interrupt(tid);
        loop {
            match waitpid(tid, Some(WaitPidFlag::__WALL)) {
                Err(Errno::EINTR) => continue,
                Ok(WaitStatus::Stopped(_, signal)) => stopped.signal = Some(signal),
                Ok(WaitStatus::PtraceEvent(..)) => {}
                _ => return Ok(None),
            }
            return Ok(Some(stopped));
        }
    }

    pub(crate) fn registers(&self) -> Option<Registers> {
        arch::of_stopped(self.tid)
    }
}

impl Drop for Stopped {
    fn drop(&mut self) {
        // This fails only if the thread has exited.
        let _ = ptrace::detach(self.tid, self.signal);
    }
}

pub(crate) use arch::{SYSTEM_CALL, of_waiting, set_missing_frame_pointer};

#[cfg(target_arch = "x86_64")]
mod arch {
    use nix::libc;

    use super::{Pid, Registers, UnwindRegsNative, ptrace};
    use crate::threads::read_file;

    /// The instruction `syscall`.
    pub(crate) const SYSTEM_CALL: [u8; 2] = [0x0f, 0x05];
    pub(super) const OLD_WAITING_CALLS: [i64; 3] =
        [libc::SYS_epoll_wait, libc::SYS_poll, libc::SYS_select];
    /// Stands for a frame pointer that is not known. No memory has this address.
    const UNKNOWN: u64 = 1 << 62;
    /// Result of a system call that makes the kernel repeat the call, unless a signal handler runs first.
    const ERESTARTNOHAND: i64 = 514;

    /// The registers of a thread that waits; `None` if the thread runs.
    pub(crate) fn of_waiting(pid: u32, tid: u32) -> Option<Registers> {
        // The line ends with the stack pointer and the instruction pointer; see proc_pid_syscall(5).
        let line = read_file(pid, tid, "syscall")?;
        let mut words = line.split_whitespace().rev();
        let mut next = || u64::from_str_radix(words.next()?.strip_prefix("0x")?, 16).ok();
        let instruction = next()?;
        let stack = next()?;
        Some(Registers {
            instruction,
            unwind: UnwindRegsNative::new(instruction, stack, UNKNOWN),
            call: -1,
        })
    }

    pub(super) fn of_stopped(tid: Pid) -> Option<Registers> {
        let mut registers = ptrace::getregs(tid).ok()?;

        // After a stop, the kernel repeats most system calls by itself. A few fail with EINTR instead, such as a
        // read from a socket that has a timeout, and not every library expects that. Event loops do expect it, and
        // their timers would be late if their call began again.
        let call = registers.orig_rax.cast_signed();
        let event_loops = [libc::SYS_epoll_wait, libc::SYS_epoll_pwait];
        let was_interrupted = call >= 0 && registers.rax.cast_signed() == -i64::from(libc::EINTR);
        if was_interrupted && !event_loops.contains(&call) && call != libc::SYS_close {
            registers.rax = (-ERESTARTNOHAND).cast_unsigned();
            ptrace::setregs(tid, registers).ok()?;
        }

        Some(Registers {
            instruction: registers.rip,
            unwind: UnwindRegsNative::new(registers.rip, registers.rsp, registers.rbp),
            call,
        })
    }

    /// Sets the frame pointer if it is not known. `find` gets the stack pointer. Returns whether it was set.
    pub(crate) fn set_missing_frame_pointer(
        registers: &mut UnwindRegsNative,
        find: impl FnOnce(u64) -> Option<u64>,
    ) -> bool {
        if registers.bp() != UNKNOWN {
            return false;
        }
        let Some(frame_pointer) = find(registers.sp()) else {
            return false;
        };
        registers.set_bp(frame_pointer);
        true
    }
}

#[cfg(target_arch = "aarch64")]
mod arch {
    use super::{Pid, Registers, UnwindRegsNative, ptrace};

    /// The instruction `svc #0`.
    pub(crate) const SYSTEM_CALL: [u8; 4] = [0x01, 0x00, 0x00, 0xd4];
    pub(super) const OLD_WAITING_CALLS: [i64; 0] = [];

    /// Always `None`: the return address is in a register that `/proc` does not show, so each thread must be stopped.
    pub(crate) fn of_waiting(_pid: u32, _tid: u32) -> Option<Registers> {
        None
    }

    pub(super) fn of_stopped(tid: Pid) -> Option<Registers> {
        let registers = ptrace::getregs(tid).ok()?;
        let frame = registers.regs[29];
        let link = registers.regs[30];
        // The upper 16 bits of a return address may hold a signature.
        let mask = framehop::aarch64::PtrAuthMask(u64::MAX >> 16);
        Some(Registers {
            instruction: registers.pc,
            unwind: UnwindRegsNative::new_with_ptr_auth_mask(mask, link, registers.sp, frame),
            call: registers.regs[8].cast_signed(),
        })
    }

    /// Always false, because the registers of a stopped thread are complete.
    pub(crate) fn set_missing_frame_pointer(
        _registers: &mut UnwindRegsNative,
        _find: impl FnOnce(u64) -> Option<u64>,
    ) -> bool {
        false
    }
}
