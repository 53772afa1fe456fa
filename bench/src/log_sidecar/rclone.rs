//! Sets up rclone as a client of the benchmark's store.

use std::path::Path;

use anyhow::Result;

use crate::machine::find;
use crate::write_file;

/// Writes a configuration with the remote `store` into `dir`. Returns the shell command that runs
/// rclone in that directory.
pub(super) fn configure(dir: &Path, store_port: u16) -> Result<String> {
    let configuration = format!(
        "[store]
type = s3
provider = SeaweedFS
endpoint = http://127.0.0.1:{store_port}
access_key_id = any
secret_access_key = any
no_check_bucket = true
"
    );
    write_file(&dir.join("rclone.conf"), configuration)?;

    // Without an environment, rclone cannot pick up the user's proxy or AWS settings.
    Ok(format!(
        "env -i HOME={} {} --config rclone.conf",
        dir.display(),
        find("rclone")?.display()
    ))
}
