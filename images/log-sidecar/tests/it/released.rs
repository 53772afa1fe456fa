//! Logs, journals and stores that earlier commits have stored.

use testing::file_system::{self, Property};

/// Each sample is a copy of a volume, which log-sidecar recognises by the birth times of its files.
fn program() -> &'static str {
    file_system::require(Property::BirthTimes);
    env!("CARGO_BIN_EXE_log-sidecar")
}

testing::released!(
    program();
    upload_without_its_result_in_2c55cfe: "2c55cfe/answer-lost",
    truncated_log_in_2c55cfe: "2c55cfe/copytruncate-clean",
    renamed_logs_in_2c55cfe: "2c55cfe/generations-killed",
    lost_journal_in_2c55cfe: "2c55cfe/no-journal",
    compressed_logs_in_2c55cfe: "2c55cfe/packed-rotations-killed",
    redacted_logs_in_2c55cfe: "2c55cfe/redacted-gzip-clean",
    redacted_logs_without_a_journal_in_2c55cfe: "2c55cfe/redacted-no-journal",
    copytruncate_clean_in_7fc959d: "7fc959d/copytruncate-clean",
    generations_killed_in_7fc959d: "7fc959d/generations-killed",
    hour_and_file_killed_in_7fc959d: "7fc959d/hour-and-file-killed",
    hour_and_file_no_journal_in_7fc959d: "7fc959d/hour-and-file-no-journal",
    no_journal_in_7fc959d: "7fc959d/no-journal",
    compressed_rotations_killed_in_7fc959d: "7fc959d/packed-rotations-killed",
    recorded_loss_clean_in_7fc959d: "7fc959d/recorded-loss-clean",
    redacted_gzip_clean_in_7fc959d: "7fc959d/redacted-gzip-clean",
    redacted_killed_in_7fc959d: "7fc959d/redacted-killed",
    redacted_no_journal_in_7fc959d: "7fc959d/redacted-no-journal",
    dates_killed_in_224771a: "224771a/dates-killed",
    dates_no_journal_in_224771a: "224771a/dates-no-journal",
    lines_killed_in_224771a: "224771a/lines-killed",
    holes_killed_in_224771a: "224771a/holes-killed",
    hole_killed_in_5078ef1: "5078ef1/hole-killed",
    hole_no_journal_in_5078ef1: "5078ef1/hole-no-journal",
    growing_gzip_killed_in_5867c7e: "5867c7e/growing-gzip-killed",
    stream_changed_killed_in_5867c7e: "5867c7e/stream-changed-killed",
    time_ranges_gzip_no_journal_in_5867c7e: "5867c7e/time-ranges-gzip-no-journal",
    time_ranges_killed_in_5867c7e: "5867c7e/time-ranges-killed",
    write_only_killed_in_5867c7e: "5867c7e/write-only-killed",
    plain_killed_in_88e3810: "88e3810/plain-killed",
    time_format_gzip_no_journal_in_88e3810: "88e3810/time-format-gzip-no-journal",
    time_format_killed_in_88e3810: "88e3810/time-format-killed",
    repeated_hour_killed_in_8f1e6d0: "8f1e6d0/repeated-hour-killed",
    full_volume_killed_in_c8a1fb6: "c8a1fb6/full-volume-killed",
    logs_dir_killed_in_13b9f1e: "13b9f1e/logs-dir-killed",
    repaired_clean_in_13b9f1e: "13b9f1e/repaired-clean",
    spelled_times_killed_in_13b9f1e: "13b9f1e/spelled-times-killed",
);
