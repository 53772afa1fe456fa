//! Keeps the files up to date that are generated from the keys of the configuration file.

use config_docs::{FileSchema, Table, flags};
use jmx_rules::config::RulesFileKeys;
use serde_json::json;

use super::command;
use super::keys::inputs::{
    AttachKeys, GraphiteKeys, HttpKeys, JmxKeys, JsonKeys, ListenKeys, LoginKeys, OtlpKeys,
    PulledKeys, ReplicaKeys, RulesKeys, StatsdKeys, TargetKeys, UrlKeys,
};
use super::keys::{ClientAuthKeys, FileKeys, TlsKeys};
use super::native::LIMITS;
use crate::IMAGE;

#[test]
fn generated_files_are_current() {
    let mut limits = flags(&command());
    limits.retain(|name, _| LIMITS.contains(&name.as_str()));
    let limits = json!({
        "description": "Flags that limit series, connections and answers.",
        "type": "object",
        "properties": limits,
    });
    FileSchema::of::<FileKeys>()
        .with_flags(&command())
        .with_key("limits", limits)
        .assert_current(IMAGE.name);
    FileSchema::of::<RulesFileKeys>().assert_current("jmx-rules");

    Table::of::<ListenKeys>()
        .and::<StatsdKeys>()
        .and::<GraphiteKeys>()
        .assert_current(IMAGE.name, "pushed-keys");
    Table::of::<OtlpKeys>().assert_current(IMAGE.name, "otlp-keys");
    Table::of::<PulledKeys>()
        .and::<RulesKeys>()
        .and::<TargetKeys>()
        .and::<LoginKeys>()
        .and::<JmxKeys>()
        .and::<AttachKeys>()
        .and::<UrlKeys>()
        .and::<ReplicaKeys>()
        .and::<HttpKeys>()
        .and::<JsonKeys>()
        .assert_current(IMAGE.name, "pulled-keys");
    Table::of::<TlsKeys>()
        .and::<ClientAuthKeys>()
        .assert_current(IMAGE.name, "tls-keys");
}
