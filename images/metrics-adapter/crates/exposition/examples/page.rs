//! Writes the same series in the two formats that are text.

use exposition::{Format, Header, Kind, Labels, Page, Value};

#[expect(clippy::print_stdout, reason = "it is what this program is for")]
fn main() {
    for format in [Format::Text, Format::OpenMetrics] {
        let mut page = Page::new(format);
        let (name, help) = ("requests_total", "requests served");
        page.begin(&Header {
            name,
            help,
            kind: Kind::Counter,
        });
        for (code, count) in [("200", 3.0), ("404", 1.0)] {
            page.sample(
                Labels::new([("code", code)]).as_str(),
                &Value::Number(count),
            );
        }
        println!("{}", String::from_utf8_lossy(&page.finish()));
    }
}
