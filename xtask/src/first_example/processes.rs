//! Runs the first example as two processes on loopback.

use std::net::{SocketAddr, UdpSocket};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use e2e::wait;
use testing::{Child, child, free_address, http};

use super::{IMAGE, show_orders};
use crate::dist;
use crate::process::all_images;

const STARTS_WITHIN: Duration = Duration::from_secs(60);
const ORDER_INTERVAL: Duration = Duration::from_secs(1);

pub(super) fn run() -> Result<()> {
    let binary = dist::binaries(&[IMAGE.to_owned()], dist::DEV)?.join(IMAGE);
    let binary = binary.to_string_lossy();

    println!("[2/2] Starting {IMAGE} and the application as processes");
    run_until_counted(&binary)?;

    println!(
        "Both processes have stopped. To run the sidecar for your own application, with /metrics on port 9102:\n"
    );
    println!("    {binary} --statsd-listen 127.0.0.1:8125\n");
    println!(
        "To try the other images without containers, build them. Each binary takes the arguments of its image:\n"
    );
    println!("    cargo xtask dist --profile dev && export PATH=\"$PWD/dist:$PATH\"\n");
    for image in all_images()?.iter().filter(|image| *image != IMAGE) {
        println!("    images/{image}/README.md");
    }
    Ok(())
}

/// Runs the sidecar and the application, until the sidecar has counted an order.
fn run_until_counted(binary: &str) -> Result<()> {
    let statsd = free_address().to_string();
    let page = SocketAddr::from(([127, 0, 0, 1], testing::free_port()));
    let flags = ["--statsd-listen", &statsd, "--listen", &page.to_string()];
    let sidecar = Child::start(child::image(binary, &flags));
    wait::until("the sidecar to listen", STARTS_WITHIN, || {
        ensure!(!sidecar.log_ended(), "the process has exited");
        Ok(http::get(page, "/metrics").ok())
    })
    .with_context(|| {
        format!(
            "{IMAGE} did not start; its log:\n{}",
            sidecar.log().join("\n")
        )
    })?;

    // Cargo may have replaced the file of this binary since its start.
    let _application = Child::start(child::command("/proc/self/exe", &["send-orders", &statsd]));
    show_orders(page)
}

/// Does what the example's application does in its container, without needing bash.
pub(crate) fn send_orders(statsd: SocketAddr) -> Result<()> {
    let socket = UdpSocket::bind("127.0.0.1:0")?;
    // Sending on a connected socket fails when the sidecar is gone.
    socket.connect(statsd)?;
    loop {
        socket.send(b"orders:1|c\n")?;
        #[expect(clippy::disallowed_methods, reason = "sets the rate of orders")]
        std::thread::sleep(ORDER_INTERVAL);
    }
}
