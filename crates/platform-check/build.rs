//! Says what a build needs, if its target is not Linux with glibc.

fn main() {
    println!("cargo::rerun-if-changed=build.rs");
    let target = std::env::var_os("TARGET").unwrap_or_default();
    let target = target.to_string_lossy();
    if !target.contains("-linux-gnu") {
        println!(
            "cargo::error=this build needs Linux with glibc, but the target is {target}. Build each image with \
             Docker instead (see docs/install.md), for example: docker build --build-arg PROFILE=quick \
             -f Dockerfile.metrics-adapter -t metrics-adapter:{} .",
            env!("CARGO_PKG_VERSION")
        );
    }
}
