//! Names the files that hold state for reruns beside the queue's database, and says what the loss of each costs.
//!
//! The files are in the state directory. No transaction covers them, and neither `export` nor a Redis server has them,
//! so new state belongs in the database. The crate `queue-store` names the files of the database itself.

/// All regular files that this module names.
pub(crate) const FILES: [&str; 8] = [
    INPUT_FINGERPRINTS,
    DEP_FINGERPRINTS,
    OUTPUT_FINGERPRINTS,
    DEP_MANIFEST,
    LAST_CALL,
    INPUT_LEDGER,
    COMMAND_SINCE,
    EDITED_INPUTS,
];

// === Caches: a loss costs only time or detail ===

/// The digests of the inputs of `make`. After a loss, every input is read again.
pub(crate) const INPUT_FINGERPRINTS: &str = "fingerprints";

/// The digests of the files in `deps`. After a loss, these files are read again.
pub(crate) const DEP_FINGERPRINTS: &str = "dep-fingerprints";

/// The digests of outputs that were copied or touched. After a loss, these outputs are read again.
pub(crate) const OUTPUT_FINGERPRINTS: &str = "output-fingerprints";

/// The files in `deps` at the last call of `make`. After a loss, a dry run cannot name the file that has changed, and
/// describes all files of an outdated stage as added.
pub(crate) const DEP_MANIFEST: &str = "deps.json";

/// The result of the last successful call of `make` or `run --each`. After a loss, the next call submits every input, and the queue
/// finds that they are done. Stale content would skip work, so the file is emptied and synced before the queue changes.
pub(crate) const LAST_CALL: &str = "last-call.json";

// === Records for pruning: a loss leaves obsolete outputs behind ===

/// Which path has had which content in the calls of `make`. After a loss, the outputs of deleted inputs are not found,
/// and only the queue's own records can prove that the output of an earlier version is obsolete.
pub(crate) const INPUT_LEDGER: &str = "inputs";

/// Since when `run --each` has had its command line. After a loss, earlier outputs count as those of another command,
/// and are never pruned.
pub(crate) const COMMAND_SINCE: &str = "command";

// === Records for reruns: a loss can cause a wrong result ===

/// The inputs of `run --each` that have changed while their commands ran. After a loss, the next call takes these
/// inputs for new ones, and the command edits them a second time.
pub(crate) const EDITED_INPUTS: &str = "edited-inputs";

/// A directory with an empty file for each digest of `deps` to which a file was added while commands ran. After a
/// loss, results that may depend on the added file count as current once that file is removed.
pub(crate) const RETIRED_DEPS: &str = "retired-deps";
