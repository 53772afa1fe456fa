//! Installs Python packages for tests that compare an image with other programs.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Command, Output};

use anyhow::{Context, anyhow, ensure};

use crate::{needs, skip};

/// Package with Prometheus' client library for Python, whose parser of `OpenMetrics` is strict.
pub const PROMETHEUS_CLIENT: &str = "prometheus_client==0.27.0";

/// Packages with which ordinary applications use Redis. Celery's kombu needs `packaging`, but does not say so.
/// Django stays at 5.2 in all tests, because version 6 needs a newer Python than that of Debian 12.
pub const REDIS_APPLICATIONS: &str = "celery==5.7.0 django==5.2.20 \
     kombu==5.7.0 packaging==26.4 python-redis-lock==4.0.1 redis==8.2.1 rq==3.1.0";

/// Packages for Celery beat with its schedule in Redis.
pub const CELERY_BEAT: &str =
    "celery==5.7.0 celery-redbeat==2.4.2 kombu==5.7.0 packaging==26.4 redis==8.2.1";

/// Packages with which Django and other applications use memcached.
pub const MEMCACHED_APPLICATIONS: &str = "django==5.2.20 pymemcache==4.0.0";

/// Packages for `moto_server`, which imitates S3. The extra `server` would add those for all other services of AWS,
/// which take minutes to install on a busy machine.
pub const MOTO: &str = "moto[s3]==5.2.7 flask==3.1.3 flask-cors==6.1.0";

/// Packages for DuckDB, and the client with which it reads S3 if it cannot download its extension `httpfs`.
/// `s3fs` does not accept `aiobotocore` 4.
pub const DUCKDB: &str = "duckdb==2.0.1 s3fs==2027.1.0 aiobotocore==3.12.0";

/// Arguments of pip. Python compiles the few modules that a test uses when it imports them.
const INSTALL: [&str; 4] = [
    "install",
    "--quiet",
    "--disable-pip-version-check",
    "--no-compile",
];

/// Returns the directory with the programs of a virtual environment that has this package; `python` is one
/// of them. The environment is created on first use and stays in [`crate::cache_dir`]. Returns `None` if
/// the package cannot be installed, for example without a network; the test is then skipped.
///
/// # Panics
/// The package cannot be installed, and the test must not be skipped; see [`skip::because`].
#[must_use]
pub fn programs(package: &str) -> Option<PathBuf> {
    needs::program("python3");
    match install(package) {
        Ok(programs) => Some(programs),
        Err(reason) => {
            println!("{reason}");
            skip::because(format!("pip could not install {package}"));
            None
        }
    }
}

/// Creates a virtual environment with a package, unless it exists. Returns its directory of programs.
/// Several packages for one environment are separated by spaces.
///
/// # Errors
/// Python or the index of packages is not available.
///
/// # Panics
/// The cache directory cannot be written.
pub fn install(package: &str) -> anyhow::Result<PathBuf> {
    let name = package.replace(|c: char| !c.is_ascii_alphanumeric(), "-");
    // To give each environment a `pip` of its own would take longer than to install most packages.
    let installer = once("pip", |environment| {
        checked(
            Command::new("python3")
                .args(["-m", "venv"])
                .arg(environment),
        )?;
        // The option `--python` needs version 22.3.
        let mut pip = Command::new(environment.join("bin/pip"));
        checked(pip.args(INSTALL).arg("pip>=22.3"))
    })?;

    let environment = once(&name, |environment| {
        let mut venv = Command::new("python3");
        checked(venv.args(["-m", "venv", "--without-pip"]).arg(environment))?;
        let mut pip = Command::new(installer.join("bin/pip"));
        pip.arg("--python").arg(environment);
        checked(pip.args(INSTALL).args(package.split(' ')))
    })?;
    Ok(environment.join("bin"))
}

/// Lets `create` make the environment of this name, unless that was done before. Returns its directory.
fn once(
    name: &str,
    create: impl FnOnce(&Path) -> anyhow::Result<Output>,
) -> anyhow::Result<PathBuf> {
    let root = crate::cache_dir().join("python");
    fs::create_dir_all(&root).with_context(|| format!("cannot create {}", root.display()))?;
    // Tests in other processes may need the same environment at this moment.
    let lock = File::create(root.join(format!("{name}.lock"))).unwrap();
    lock.lock().unwrap();

    let environment = root.join(name);
    let done = environment.join("done");
    // The link to Python is broken if that version was removed from the machine.
    if !done.exists() || !environment.join("bin/python").exists() {
        // Without a network, pip fails only after minutes. One test of a run waits for that.
        if let Some(run) = std::env::var_os("NEXTEST_RUN_ID") {
            let attempt = root.join(format!("{name}.attempt"));
            let has_failed = fs::read(&attempt).is_ok_and(|id| id == run.as_encoded_bytes());
            ensure!(
                !has_failed,
                "another test of this run could not install {name}"
            );
            fs::write(attempt, run.as_encoded_bytes())?;
        }
        // An interrupted run may have left an incomplete environment.
        let _ = fs::remove_dir_all(&environment);
        create(&environment)?;
        fs::write(&done, "").unwrap();
    }
    Ok(environment)
}

/// Runs a command and waits for its end.
///
/// # Errors
/// The command cannot be started or fails. The message has everything that it printed.
pub fn checked(command: &mut Command) -> anyhow::Result<Output> {
    let output = command
        .output()
        .map_err(|error| anyhow!("cannot start {command:?}: {error}"))?;
    if output.status.success() {
        return Ok(output);
    }
    let printed = [output.stdout, output.stderr].concat();
    let printed = String::from_utf8_lossy(&printed);
    Err(anyhow!("{command:?} failed: {printed}"))
}
