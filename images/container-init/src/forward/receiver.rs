//! Receives datagrams on localhost, and learns how many the kernel has dropped before them.

use std::cell::Cell;
use std::io::{self, ErrorKind, IoSliceMut};
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::os::fd::AsRawFd;

use nix::sys::socket::{ControlMessageOwned, MsgFlags, recvmsg, setsockopt, sockopt};
use tokio::io::Interest;
use tokio::net::UdpSocket;

/// The receive buffer holds a burst. The kernel limits it to `net.core.rmem_max`.
const BUFFER_BYTES: usize = 2 * 1024 * 1024;

pub(super) struct Receiver {
    socket: UdpSocket,
    /// The kernel's count of dropped datagrams, as of the last one that arrived.
    overflows: Cell<u32>,
}

pub(super) struct Arrival {
    pub(super) length: usize,
    /// How many datagrams have found the receive buffer full since the previous arrival.
    pub(super) overflows: u64,
}

impl Receiver {
    /// Binds 127.0.0.1, and also ::1 if the container has that address. Needs a tokio runtime.
    pub(super) fn bind_localhost(port: u16) -> io::Result<Vec<Self>> {
        let mut receivers = vec![Self::bind((Ipv4Addr::LOCALHOST, port).into())?];
        match Self::bind((Ipv6Addr::LOCALHOST, port).into()) {
            Ok(receiver) => receivers.push(receiver),
            Err(error) if error.kind() == ErrorKind::AddrInUse => return Err(error),
            Err(_) => {}
        }
        Ok(receivers)
    }

    fn bind(address: SocketAddr) -> io::Result<Self> {
        let socket = std::net::UdpSocket::bind(address)?;
        socket.set_nonblocking(true)?;
        // A sandbox such as gVisor may lack these options.
        let _ = setsockopt(&socket, sockopt::RcvBuf, &BUFFER_BYTES);
        let _ = setsockopt(&socket, sockopt::RxqOvfl, &1);
        Ok(Self {
            socket: UdpSocket::from_std(socket)?,
            overflows: Cell::new(0),
        })
    }

    pub(super) async fn receive(&self, buffer: &mut [u8]) -> io::Result<Arrival> {
        let receive = || self.try_receive(buffer);
        self.socket.async_io(Interest::READABLE, receive).await
    }

    pub(super) fn try_receive(&self, buffer: &mut [u8]) -> io::Result<Arrival> {
        let mut slices = [IoSliceMut::new(buffer)];
        let mut control = nix::cmsg_space!(u32);
        let socket = self.socket.as_raw_fd();
        let message = recvmsg::<()>(socket, &mut slices, Some(&mut control), MsgFlags::empty())?;

        let mut overflows = 0;
        for control_message in message.cmsgs()? {
            if let ControlMessageOwned::RxqOvfl(total) = control_message {
                overflows = total.wrapping_sub(self.overflows.replace(total));
            }
        }
        Ok(Arrival {
            length: message.bytes,
            overflows: overflows.into(),
        })
    }
}
