//! Saved states that earlier commits have stored.

testing::released!(
    env!("CARGO_BIN_EXE_metrics-adapter");
    downloaded_state_in_7fc959d: "7fc959d/downloaded-state",
    saved_state_in_7fc959d: "7fc959d/saved-state",
    saved_state_in_224771a: "224771a/saved-state",
    saved_state_in_88e3810: "88e3810/saved-state",
    saved_state_in_8f1e6d0: "8f1e6d0/saved-state",
    outdated_state_in_c8a1fb6: "c8a1fb6/outdated-state",
    otlp_saved_state_in_13b9f1e: "13b9f1e/otlp-saved-state",
);
