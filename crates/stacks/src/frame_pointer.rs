//! Finds the frame pointer of a waiting thread on x86-64, which `/proc` does not show.
//!
//! The first instructions of a function reveal the size of its frame. The frame pointer is at the end of the frame,
//! just below the return address.

/// `push rbp; mov rbp, rsp`, with which a function sets up its frame pointer.
const PROLOGUE: [u8; 4] = [0x55, 0x48, 0x89, 0xe5];

/// The least size of the frame of a function. `code` ends at the instruction at which the function waits.
///
/// The frame is larger if the function aligns its stack or allocates on it later.
pub(crate) fn least_frame_bytes(code: &[u8]) -> u64 {
    let Some(start) = code.windows(4).rposition(|bytes| bytes == PROLOGUE) else {
        return 0;
    };
    let mut rest = &code[start + PROLOGUE.len()..];
    let mut size = 0;
    loop {
        let (length, growth) = match *rest {
            // push rax … push rdi
            [0x50..=0x57, ..] => (1, 8),
            // push r8 … push r15
            [0x41, 0x50..=0x57, ..] => (2, 8),
            // sub rsp, with a number of one byte or of four
            [0x48, 0x83, 0xec, bytes @ 0..0x80, ..] => (4, u64::from(bytes)),
            [0x48, 0x81, 0xec, a, b, c, 0, ..] => (7, u32::from_le_bytes([a, b, c, 0]).into()),
            _ => return size,
        };
        size += growth;
        rest = &rest[length..];
    }
}

/// Whether these bytes end with a call instruction, as the bytes before a return address do.
pub(crate) fn ends_with_call(code: [u8; 8]) -> bool {
    let is_direct = code[3] == 0xe8;
    // A call through a register or through memory has 2 to 7 bytes. Its second byte has the operation 2.
    let is_indirect = |length: usize| code[8 - length] == 0xff && (code[9 - length] >> 3) & 7 == 2;
    is_direct || [2, 3, 4, 6, 7].into_iter().any(is_indirect)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pushed_registers_and_local_variables_are_counted() {
        let previous_function = [0x55, 0x48, 0x89, 0xe5, 0x53, 0xc3];
        let function = [
            0x55, 0x48, 0x89, 0xe5, 0x41, 0x57, 0x53, 0x48, 0x83, 0xec, 0x18, 0x90, 0x50,
        ];
        let code = [&previous_function[..], &function].concat();
        assert_eq!(least_frame_bytes(&code), 8 + 8 + 0x18);
        assert_eq!(least_frame_bytes(&[0x90; 9]), 0);
    }

    #[test]
    fn calls_are_distinguished_from_other_instructions() {
        assert!(ends_with_call([0, 0, 0, 0xe8, 1, 2, 3, 4]));
        assert!(ends_with_call([0, 0, 0, 0, 0, 0, 0xff, 0xd0]));
        assert!(!ends_with_call([0, 0, 0, 0, 0, 0, 0xff, 0xe0]));
    }
}
