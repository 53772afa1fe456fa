//! Builds the images that stand for a reader's own, such as `my-app`, and for public ones that cannot be pulled.

use std::fs::{self, File};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::process::Command;

use anyhow::{Context, Error, Result};
use e2e::docker::{docker, has_image};
use e2e::root;
use testing::python::{checked, install};

use crate::images::{main_container, python_image};

/// The Python of the container may be older than that of this machine, and then needs the last two packages.
const DJANGO_PACKAGES: &str = "django==5.2.20 gunicorn==27.0.1 redis==8.2.1 python-memcached==1.62 statsd==4.0.1 \
     prometheus-client==0.27.0 async-timeout==5.0.1 typing-extensions==4.16.0";
const DJANGO_FILES: [&str; 3] = ["shop.py", "manage.py", "entrypoint.sh"];
const DJANGO: &str = r#"
COPY . /
ENV PYTHONPATH=/site-packages
RUN printf '#!/bin/sh\nexec python3 -m gunicorn "$@"\n' > /usr/bin/gunicorn && chmod +x /usr/bin/gunicorn /entrypoint.sh \
 && printf '#!/bin/sh\nexec sleep 1h\n' > /usr/sbin/cron && chmod +x /usr/sbin/cron \
 && python3 /shop.py check
ENTRYPOINT ["/entrypoint.sh"]
CMD ["gunicorn", "--bind", ":8000", "shop"]"#;
const SEARCH_SERVER: &str = r#"
RUN echo '{"hits":[{"score":5}]}' > /search.json
CMD ["python3", "-m", "http.server"]"#;

/// The names of images in the manual, each with the image that the tests use for it.
pub(super) fn images() -> Result<Vec<(&'static str, String)>> {
    // Tests are separate processes, and the first one builds for all.
    let lock = File::create(testing::cache_dir().join("placeholder-images.lock"))?;
    lock.lock()?;

    let python = python_image();
    let redis = main_container("REDIS_IMAGE", "redis:7.2");
    Ok(vec![
        ("my-app", build(&python, DJANGO)?),
        ("my-search-server", build(&python, SEARCH_SERVER)?),
        ("nginx:1.27", main_container("NGINX_IMAGE", "nginx:1.27")),
        ("redis:7.2", redis.clone()),
        ("debian:12-slim", redis.clone()),
        ("alpine:3.20", redis),
        ("my-commands", python.clone()),
        ("python:3.12-slim", python),
    ])
}

fn build(base: &str, instructions: &str) -> Result<String> {
    let application = root().join("tests/e2e/applications/django");
    let dockerfile = format!("FROM {base}\n{instructions}\n");
    let mut hasher = DefaultHasher::new();
    (&dockerfile, DJANGO_PACKAGES).hash(&mut hasher);
    for file in DJANGO_FILES {
        fs::read(application.join(file))?.hash(&mut hasher);
    }
    let name = format!("stand-in/manual:{:x}", hasher.finish());
    if has_image(&name) {
        return Ok(name);
    }

    let context = tempfile::tempdir()?;
    fs::write(context.path().join("Dockerfile"), dockerfile)?;
    if instructions == DJANGO {
        let programs = install(DJANGO_PACKAGES).map_err(Error::msg)?;
        let version = fs::read_dir(programs.join("../lib"))?
            .next()
            .context("the packages of Django")??;
        let mut copy = Command::new("cp");
        copy.arg("-r").arg(version.path().join("site-packages"));
        copy.args(DJANGO_FILES.map(|file| application.join(file)));
        checked(copy.arg(context.path())).map_err(Error::msg)?;
    }
    docker(&["build", "--tag", &name, &context.path().to_string_lossy()])?;
    Ok(name)
}
