//! One OTLP request, sent twice. Whatever it contains, all pages and the saved series must be valid.
#![no_main]

use std::cell::RefCell;
use std::time::Duration;

use exposition::{Format, Page, read};
use libfuzzer_sys::fuzz_target;
use otlp::{Now, Receiver, Settings};
use statsd::registry::{CopyCursor, Cursor, Limits, MonotonicSecs, Overflow, Registry};
use timestamps::WallNs;

fuzz_target!(|input: &[u8]| {
    let registry = RefCell::new(Registry::new(Limits {
        family_series_max: 8,
        series_max: 32,
        bytes_max: 1 << 20,
        label_bytes_max: 64,
        overflow: Overflow::Fold,
    }));
    let settings = Settings {
        ttl: Duration::from_mins(5),
        bytes_max: 1 << 20,
        per_process: Vec::new(),
    };
    let now = Now {
        monotonic: MonotonicSecs(1),
        wall: WallNs::ZERO,
    };
    let mut receiver = Receiver::new(settings, now.wall);
    for _ in 0..2 {
        if let Ok(report) =
            receiver.receive(input, [127, 0, 0, 1].into(), || registry.borrow_mut(), now)
        {
            assert!(report.rejected_points() <= report.points);
        }
    }

    let registry = registry.into_inner();
    for format in [Format::Text, Format::OpenMetrics, Format::Protobuf] {
        let mut page = Page::new(format);
        registry.write(&mut page, &mut Cursor::default(), usize::MAX, now.monotonic);
        read::page(format, &page.finish()).expect("the page is valid");
    }
    for series in registry.copy(&mut CopyCursor::default(), usize::MAX, now.monotonic) {
        series.check().expect("the series can be restored");
    }
});
