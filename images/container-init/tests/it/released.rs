//! Saved states that earlier commits have stored.

testing::released!(
    env!("CARGO_BIN_EXE_container-init");
    downloaded_state_in_7fc959d: "7fc959d/downloaded-state",
    empty_state_in_7fc959d: "7fc959d/empty-state",
    saved_state_in_7fc959d: "7fc959d/saved-state",
    saved_after_exit_in_224771a: "224771a/saved-after-exit",
    refused_state_in_88e3810: "88e3810/refused-state",
    saved_state_in_88e3810: "88e3810/saved-state",
    unread_states_in_88e3810: "88e3810/unread-states",
    saved_state_in_8f1e6d0: "8f1e6d0/saved-state",
    skipped_save_in_c8a1fb6: "c8a1fb6/skipped-save",
    shrunk_and_failed_in_13b9f1e: "13b9f1e/shrunk-and-failed",
);
