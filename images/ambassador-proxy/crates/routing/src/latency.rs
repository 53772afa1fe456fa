//! Times a sample of the requests, for the latency histogram of their pool.
//!
//! Requests are chosen once per read and not once per request, so a pipeline pays almost nothing for the others.

use std::collections::VecDeque;
use std::ops::Range;

use prometheus::Histogram;
use timestamps::MonotonicUs;

/// One in this many requests is timed. A prime does not keep hitting the same command of a repeated sequence.
const INTERVAL: u64 = 31;

/// Chooses which requests of a pool are timed.
#[derive(Debug, Default)]
pub(crate) struct Sampler {
    /// Number of requests before the next timed one.
    to_skip: u64,
}

/// The timed requests of a client that have no reply yet, oldest first.
#[derive(Debug, Default)]
pub(crate) struct TimedRequests(VecDeque<TimedRequest>);

#[derive(Debug)]
struct TimedRequest {
    seq: u64,
    received: MonotonicUs,
}

impl TimedRequests {
    /// Starts to time those of the requests with the numbers `seqs` that `sampler` chooses.
    #[inline]
    pub(crate) fn start(&mut self, sampler: &mut Sampler, seqs: Range<u64>, received: MonotonicUs) {
        let count = seqs.end.saturating_sub(seqs.start);
        while sampler.to_skip < count {
            let seq = seqs.start + sampler.to_skip;
            self.0.push_back(TimedRequest { seq, received });
            sampler.to_skip += INTERVAL;
        }
        sampler.to_skip -= count;
    }

    #[inline]
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Records the latency of the requests whose numbers are below `end_seq`.
    pub(crate) fn finish(&mut self, end_seq: u64, now: MonotonicUs, histogram: Option<&Histogram>) {
        while let Some(request) = self.0.pop_front_if(|request| request.seq < end_seq) {
            if let Some(histogram) = histogram {
                histogram.observe((now.ticks() - request.received.ticks()) as f64 / 1e6);
            }
        }
    }
}
