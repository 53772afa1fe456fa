//! Tests the generated tables, and how they are put into a page.

use clap::Args;
use expect_test::expect;
use operator_tools::api::{PROBES, admin_endpoints};

use super::*;

const IMAGE: Image = Image {
    name: "example-image",
    version: "1.2.3",
    pattern: "example",
    about: "An example",
    probe_port: 9601,
    admin_port: 9602,
};

#[derive(Args, Debug)]
struct Own {
    /// Where to | go
    #[arg(short, long, value_name = "ADDR", default_value = "here")]
    upstream: String,
    /// Talk more
    #[arg(long)]
    chatty: bool,
}

impl crate::ImageArgs for Own {
    type Subcommand = ();
}

#[test]
fn flags_come_from_the_command() {
    let table = flags_table(&crate::command::<Own>(&IMAGE));
    expect![[r#"
        | Flag | Default | Meaning |
        | --- | --- | --- |
        | `-u`, `--upstream ADDR` | `here` | Where to \| go |
        | `--chatty` |  | Talk more |
    "#]]
    .assert_eq(
        &table
            .lines()
            .take(4)
            .map(|line| format!("{line}\n"))
            .collect::<String>(),
    );
    assert!(table.contains("| `--grace DURATION` | `25s` |"), "{table}");
}

#[test]
fn splicing_replaces_what_is_between_the_markers() {
    let text = "a\n<!-- generated:x -->\nold\n<!-- /generated:x -->\nb\n";
    let spliced = splice(text, "x", "| new |\n").unwrap();
    assert_eq!(
        spliced,
        "a\n<!-- generated:x -->\n| new |\n<!-- /generated:x -->\nb\n"
    );
    assert_eq!(splice(&spliced, "x", "| new |\n"), Ok(spliced.clone()));
    assert!(splice(text, "y", "").is_err());
}

#[test]
fn metrics_and_endpoints_have_tables() {
    let metrics = metrics_table(&crate::metrics());
    assert!(
        metrics.contains("| `mgmt_state` | gauge | `state` |"),
        "{metrics}"
    );
    assert!(endpoints_table(PROBES).contains("| GET | `/readyz` |"));
    assert!(
        endpoints_table(&admin_endpoints()).contains("| POST | `/mgmt/v1/lifecycle/shutdown` |")
    );
}
