//! Starts the management interface and the program, in the order that the settings need.
//!
//! A program that runs is never terminated because of the interface. So everything that must fail the start, such as a
//! port that the user has named, is tried before the program.

use anyhow::Result;
use management::{Loaded, StartError};
use nix::errno::Errno;

use super::interface::Interface;
use super::prepare;
use super::relays::Relays;
use crate::config::{Args, Switch, combinations};
use crate::limits::{self, DESCRIPTORS_OF_START, Reserve};
use crate::supervisor::Supervisor;

/// Below this limit of processes, a program could use them all up before the interface has its threads.
const LOW_PROCESS_LIMIT: u64 = 1000;

/// Starts both. Returns `None` if the program runs without the interface, or cannot be started.
pub(super) fn interface_and_program(
    loaded: Loaded<Args>,
    supervisor: &mut Supervisor,
    relays: &Relays,
) -> Result<Option<Interface>> {
    let args = &loaded.args;
    if args.interface == Switch::Off {
        prepare::start(&loaded, supervisor, None, None)?;
        return Ok(None);
    }

    if !is_interface_first(&loaded) {
        supervisor.start();
        if supervisor.is_finished() {
            return Ok(None);
        }
        return Ok(Interface::start(&loaded, supervisor, relays)
            .map_err(report_missing_interface)
            .ok());
    }

    let reserved_for_program = Reserve::new(1, DESCRIPTORS_OF_START);
    let started = Interface::start(&loaded, supervisor, relays);
    drop(reserved_for_program);

    // Without the interface, the state would be neither restored nor saved. A sidecar would have nothing to do.
    let is_optional =
        !args.saves() && args.restore.is_none() && !supervisor.program().is_external();
    let interface = match started {
        Ok(interface) => Some(interface),
        Err(error) if is_optional && is_refused_by_kernel(&error) => {
            report_missing_interface(error);
            None
        }
        Err(error) => return Err(error.into()),
    };
    let state = interface.as_ref().and_then(Interface::state_of_child);
    let handle = interface.as_ref().map(Interface::handle).cloned();
    prepare::start(&loaded, supervisor, state, handle)?;
    Ok(interface)
}

/// Usually the program starts first, so that the interface does not delay it.
fn is_interface_first(loaded: &Loaded<Args>) -> bool {
    let Loaded { args, shared, .. } = loaded;
    let ports = [
        ("probe-addr", shared.probe_addr.port()),
        ("admin-addr", shared.admin_addr.port()),
    ];
    let has_named_port = ports
        .iter()
        .any(|(flag, port)| *port != 0 && combinations::is_set(loaded, flag));
    let has_hooks = args.saves() || args.restore.is_some() || args.drain.is_some();
    let is_sidecar = args.program.is_empty();

    has_named_port
        || shared.admin_socket.is_some()
        || has_hooks
        || is_sidecar
        || prepare::is_needed(loaded)
        || limits::processes_max() < LOW_PROCESS_LIMIT
}

/// Whether a thread or a descriptor was refused. Other errors come from settings that the user must correct.
fn is_refused_by_kernel(error: &StartError) -> bool {
    match error {
        StartError::Thread(_) => true,
        StartError::Bind { source, .. } => source
            .raw_os_error()
            .map(Errno::from_raw)
            .is_some_and(limits::is_reached),
        _ => false,
    }
}

fn report_missing_interface(error: StartError) {
    let error = anyhow::Error::from(error);
    crate::error(&format!(
        "the program runs without the management interface, so health checks fail: {error:#}"
    ));
}
