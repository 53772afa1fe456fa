//! The last bytes of an object that anybody may have written.
#![no_main]

use libfuzzer_sys::fuzz_target;
use tailing::generation::Compression;
use tailing::object::Label;

fuzz_target!(|input: &[u8]| {
    if let Some(label) = Label::parse(input) {
        for compression in [Compression::Zstd, Compression::Gzip] {
            let mut object = Vec::new();
            label.append(&mut object, compression);
            assert_eq!(Label::parse(&object).as_ref(), Some(&label));
        }
    }
});
