//! Binds the sockets of the management interface.

use std::io::ErrorKind;
use std::net::{SocketAddr, TcpListener};
use std::os::unix::fs::PermissionsExt;
use std::os::unix::net::UnixListener;
use std::path::{Path, PathBuf};

use super::StartError;
use http_server::listener::{bind_address, ensure_path_is_free};

/// Binds `addr`. If its port is in use and `any_port` is set, binds a free port of the same IP address instead.
pub(super) fn tcp(
    flag: &'static str,
    addr: SocketAddr,
    any_port: bool,
) -> Result<TcpListener, StartError> {
    let socket = match bind_address(addr) {
        Err(error) if any_port && error.kind() == ErrorKind::AddrInUse => {
            tracing::warn!(
                target: "management",
                flag,
                %addr,
                "the port is in use by another process; listening on a free one instead"
            );
            bind_address(SocketAddr::new(addr.ip(), 0))
        }
        Err(error) if error.kind() == ErrorKind::AddrInUse => {
            let message = format!("{error}; give each process its own port with --{flag}");
            Err(std::io::Error::new(error.kind(), message))
        }
        result => result,
    };
    socket.map_err(|source| StartError::Bind {
        flag,
        at: addr.to_string(),
        source,
    })
}

/// Binds a Unix socket at a temporary path and then renames it, so that `path` never has another mode than 0600.
pub(super) fn unix(path: &Path) -> Result<UnixListener, StartError> {
    let failed = |source| StartError::Bind {
        flag: "admin-socket",
        at: path.display().to_string(),
        source,
    };
    ensure_path_is_free(path).map_err(failed)?;
    let mut temporary = path.as_os_str().to_owned();
    temporary.push(format!(".{}", std::process::id()));
    let temporary = PathBuf::from(temporary);
    let bind = || {
        // A container has the same process id after a crash, which may have left a socket with this name.
        ensure_path_is_free(&temporary)?;
        let _ = std::fs::remove_file(&temporary);

        let listener = UnixListener::bind(&temporary)?;
        std::fs::set_permissions(&temporary, std::fs::Permissions::from_mode(0o600))?;
        std::fs::rename(&temporary, path)?;
        listener.set_nonblocking(true)?;
        Ok(listener)
    };
    bind().map_err(failed)
}
