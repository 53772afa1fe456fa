//! The page of a Prometheus input. Whatever is accepted can be written, and read again.
#![no_main]

use std::sync::Arc;

use exposition::source::{Options, Source};
use exposition::{Format, Page};
use libfuzzer_sys::fuzz_target;

fn check(text: &str) {
    let options = |is_open_metrics| Options {
        is_open_metrics,
        labels: &[],
        is_replica: false,
        series_max: 1_000,
    };
    let Ok(source) = Source::parse(text, options(text.ends_with("# EOF\n"))).map(Arc::new) else {
        return;
    };
    for format in [Format::Text, Format::OpenMetrics, Format::Protobuf] {
        let mut page = Page::new(format);
        page.add_source(&source, text.len().is_multiple_of(2));
        while page.write_source_family() {}
        let written = page.finish();
        if format != Format::Protobuf {
            Source::parse(
                str::from_utf8(&written).expect("UTF-8"),
                options(format == Format::OpenMetrics),
            )
            .expect("a valid page");
        }
    }
}

fuzz_target!(|text: &str| check(text));
