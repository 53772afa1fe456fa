//! Queues that released versions have left behind.

testing::released!(
    env!("CARGO_BIN_EXE_workqueue-worker");
    folder_killed_in_2c55cfe: "2c55cfe/folder-killed",
    queue_stopped_in_2c55cfe: "2c55cfe/queue-clean",
    queue_killed_in_2c55cfe: "2c55cfe/queue-killed",
    export_in_7fc959d: "7fc959d/export",
    export_to_redis_in_7fc959d: "7fc959d/export-to-redis",
    folder_clean_in_7fc959d: "7fc959d/folder-clean",
    folder_killed_in_7fc959d: "7fc959d/folder-killed",
    queue_clean_in_7fc959d: "7fc959d/queue-clean",
    queue_killed_in_7fc959d: "7fc959d/queue-killed",
    redis_killed_in_7fc959d: "7fc959d/redis-killed",
    redis_killed_with_copy_in_7fc959d: "7fc959d/redis-killed-with-copy",
    saved_state_in_7fc959d: "7fc959d/saved-state",
    export_with_checksum_in_224771a: "224771a/export-with-checksum",
    redis_large_item_in_224771a: "224771a/redis-large-item",
    rows_killed_in_224771a: "224771a/rows-killed",
    rows_saved_state_in_224771a: "224771a/rows-saved-state",
    each_reruns_killed_in_5078ef1: "5078ef1/each-reruns-killed",
    reruns_export_in_5078ef1: "5078ef1/reruns-export",
    reruns_killed_in_5078ef1: "5078ef1/reruns-killed",
    reruns_redis_killed_in_5078ef1: "5078ef1/reruns-redis-killed",
);
