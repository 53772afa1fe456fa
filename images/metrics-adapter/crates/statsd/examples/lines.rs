//! Says what lines of statsd mean, from standard input.

use statsd::{Dialects, Reason, Sample, Sink, Tag};

struct PrintingSink;

#[expect(clippy::print_stdout, reason = "it is what this program is for")]
impl Sink for PrintingSink {
    fn sample(&mut self, sample: &Sample<'_>) {
        println!("{}: {} {:?}", sample.name, sample.action, sample.tags);
    }

    fn refused(&mut self, reason: Reason) {
        println!("refused: {}", reason.as_str());
    }

    fn tag(&mut self, _good: bool) {}

    fn event(&mut self) {}

    fn check(&mut self, name: &str, status: u8, _tags: &[Tag<'_>]) {
        println!("check: {name} is {status}");
    }
}

fn main() -> std::io::Result<()> {
    let all = Dialects {
        dogstatsd: true,
        influxdb: true,
        librato: true,
        signalfx: true,
    };
    for line in std::io::stdin().lines() {
        statsd::parse(line?.as_bytes(), all, &mut PrintingSink);
    }
    Ok(())
}
