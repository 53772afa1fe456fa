//! Data directories that earlier commits have stored.

testing::released!(
    env!("CARGO_BIN_EXE_leader-elector");
    group_killed_in_e882618: "e882618/group-killed",
    single_member_stopped_in_e882618: "e882618/single-clean",
    single_member_killed_with_high_tokens_in_e882618: "e882618/single-killed-high-tokens",
    group_killed_in_2c55cfe: "2c55cfe/group-killed",
    single_member_stopped_in_2c55cfe: "2c55cfe/single-clean",
    single_member_killed_with_high_tokens_in_2c55cfe: "2c55cfe/single-killed-high-tokens",
    etcd_killed_in_7fc959d: "7fc959d/etcd-killed",
    group_killed_in_7fc959d: "7fc959d/group-killed",
    kubernetes_killed_in_7fc959d: "7fc959d/kubernetes-killed",
    single_clean_in_7fc959d: "7fc959d/single-clean",
    single_killed_high_tokens_in_7fc959d: "7fc959d/single-killed-high-tokens",
    etcd_killed_in_224771a: "224771a/etcd-killed",
    members_changed_killed_in_224771a: "224771a/members-changed-killed",
    named_group_killed_in_5078ef1: "5078ef1/named-group-killed",
    recovered_killed_in_5078ef1: "5078ef1/recovered-killed",
    batched_renewals_killed_in_5867c7e: "5867c7e/batched-renewals-killed",
    exec_state_file_in_88e3810: "88e3810/exec-state-file",
    single_killed_in_88e3810: "88e3810/single-killed",
    exec_killed_in_8f1e6d0: "8f1e6d0/exec-killed",
    recovered_with_old_majority_in_8f1e6d0: "8f1e6d0/recovered-with-old-majority",
    granted_from_queue_killed_in_c8a1fb6: "c8a1fb6/granted-from-queue-killed",
    group_killed_in_13b9f1e: "13b9f1e/group-killed",
    scheduled_job_killed_in_13b9f1e: "13b9f1e/scheduled-job-killed",
    single_clean_in_13b9f1e: "13b9f1e/single-clean",
);
