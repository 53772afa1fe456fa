//! The facts about a process that never change while it runs.

use std::net::SocketAddr;

use settings::Image;

/// The version of the management contract, shown in `/mgmt/v1/info`.
pub const API_VERSION: &str = "1.0";

/// The image that runs, and where its management interface listens.
#[derive(Clone, Copy, Debug)]
pub struct ProcessInfo {
    /// The constants of the image.
    pub image: Image,
    /// The Git commit that the binary was built from, or `unknown`.
    pub git: &'static str,
    /// The address of the probe listener.
    pub probe_addr: SocketAddr,
    /// The address of the admin listener.
    pub admin_addr: SocketAddr,
}
