//! Linearizable reads with Raft's ReadIndex.
//!
//! A majority confirms that the leader still leads. The read is complete when this member has
//! applied all entries that were committed at the time of the question.
//!
//! Raft may drop a question silently, for example if a message is lost, so the question is
//! repeated. A read that arrives while a question is in progress waits for the next question,
//! because the current answer would be too old.

use std::time::Duration;

use crate::Boottime;

/// Reads of this member.
#[derive(Default)]
pub(super) struct Reads {
    waiting: Vec<Read>,
    /// Number of the last question, and when it was sent. `None` if it was answered.
    question: Option<(u64, Boottime)>,
    /// Reads that are complete when this index is applied.
    confirmed_reads: Vec<(u64, Vec<Read>)>,
    last_question: u64,
}

#[derive(Clone, Copy)]
struct Read {
    request: u64,
    start: Boottime,
    /// The first question that was sent after the read. Only the answer to this or a later question is
    /// new enough.
    first_question: u64,
}

// === impl Reads ===

impl Reads {
    /// Questions are numbered from `first`, which is random. The leader confuses questions with the
    /// same number, even from different members, and an answer to an earlier process must not count for
    /// this one.
    pub(super) fn new(first: u64) -> Self {
        // The first number is in the lower half of all numbers, so there are always enough larger ones.
        Self {
            last_question: first >> 1,
            ..Self::default()
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.waiting.is_empty() && self.confirmed_reads.is_empty()
    }

    pub(super) fn add(&mut self, now: Boottime, request: u64) {
        self.waiting.push(Read {
            request,
            start: now,
            first_question: self.last_question + 1,
        });
    }

    /// Returns the number of a question that must be sent now. Without an answer, a question is
    /// repeated after `repeat_after`.
    pub(super) fn ask(&mut self, now: Boottime, repeat_after: Duration) -> Option<u64> {
        let is_unanswered = self
            .question
            .is_some_and(|(_, sent_at)| now.since(sent_at) <= repeat_after);
        if is_unanswered || self.waiting.is_empty() {
            return None;
        }
        self.last_question += 1;
        self.question = Some((self.last_question, now));
        Some(self.last_question)
    }

    /// Stores that a majority has confirmed a question, which need not be the last one. `index` was committed
    /// when the question was sent.
    pub(super) fn confirm(&mut self, context: u64, index: u64) {
        if context > self.last_question {
            return;
        }
        self.question.take_if(|(number, _)| *number == context);
        let mut reads = Vec::new();
        self.waiting.retain(|read| {
            let is_later = read.first_question > context;
            if !is_later {
                reads.push(*read);
            }
            is_later
        });
        if !reads.is_empty() {
            self.confirmed_reads.push((index, reads));
        }
    }

    /// Returns the reads that are complete.
    pub(super) fn complete(&mut self, applied: u64) -> Vec<u64> {
        let mut completed_reads = Vec::new();
        self.confirmed_reads.retain(|(index, reads)| {
            let is_complete = *index <= applied;
            if is_complete {
                completed_reads.extend(reads.iter().map(|read| read.request));
            }
            !is_complete
        });
        completed_reads
    }

    /// Returns the reads that have waited too long, and forgets them.
    pub(super) fn give_up(&mut self, now: Boottime, age_max: Duration) -> Vec<u64> {
        let mut old_reads = Vec::new();
        self.retain(|read| {
            let is_old = now.since(read.start) > age_max;
            if is_old {
                old_reads.push(read.request);
            }
            !is_old
        });
        old_reads
    }

    pub(super) fn forget(&mut self, request: u64) {
        self.retain(|read| read.request != request);
    }

    /// Forgets all reads but those for which `must_stay` returns true.
    fn retain(&mut self, mut must_stay: impl FnMut(&Read) -> bool) {
        self.waiting.retain(&mut must_stay);
        for (_, reads) in &mut self.confirmed_reads {
            reads.retain(&mut must_stay);
        }
        self.confirmed_reads.retain(|(_, reads)| !reads.is_empty());
    }
}
