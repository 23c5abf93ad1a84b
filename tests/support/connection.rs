//! One socket to a broker, read and written in batches, with precise waits.

use std::io::{ErrorKind, Read as _, Write as _};
use std::net::{Ipv4Addr, TcpStream};
use std::os::fd::{AsFd, BorrowedFd};
use std::time::Duration;

use bytes::{Buf as _, BytesMut};
use rustix::event::{PollFd, PollFlags, Timespec};

use super::wire::{self, Received, Version};

/// Read from the socket in one call, in bytes.
const READ_BYTES: usize = 64 * 1024;

/// A connection to a local broker. The next [`pump`](Self::pump) writes the bytes in `out`.
pub struct Connection {
    pub version: Version,
    pub out: BytesMut,
    stream: TcpStream,
    incoming: BytesMut,
    chunk: Box<[u8]>,
}

#[derive(Debug)]
pub struct Gone;

impl Connection {
    /// Opens the socket; no packet is sent yet.
    pub fn open(port: u16, version: Version) -> Result<Self, Gone> {
        let stream = TcpStream::connect((Ipv4Addr::LOCALHOST, port)).map_err(|_| Gone)?;
        stream.set_nodelay(true).map_err(|_| Gone)?;
        stream.set_nonblocking(true).map_err(|_| Gone)?;
        Ok(Self {
            version,
            out: BytesMut::with_capacity(READ_BYTES),
            stream,
            incoming: BytesMut::with_capacity(2 * READ_BYTES),
            chunk: vec![0; READ_BYTES].into_boxed_slice(),
        })
    }

    /// Connects a session. Also returns Session Present and the broker's Receive Maximum.
    pub fn session(
        port: u16,
        version: Version,
        client_id: &str,
        clean: bool,
        receive_maximum: u16,
    ) -> Result<(Self, bool, u16), Gone> {
        let mut connection = Self::open(port, version)?;
        wire::connect(version, client_id, clean, receive_maximum, &mut connection.out);
        match connection.wait_packet()? {
            Received::Connected { session_present, receive_maximum } => {
                Ok((connection, session_present, receive_maximum))
            }
            other => panic!("the broker answered CONNECT with {other:?}"),
        }
    }

    /// Writes `out`, waits at most `wait` for something to come, and reads once.
    pub fn pump(&mut self, wait: Duration) -> Result<(), Gone> {
        self.write()?;
        let mut interest = PollFlags::IN;
        if !self.out.is_empty() {
            interest |= PollFlags::OUT;
        }
        let timeout = Timespec::try_from(wait).unwrap();
        let readiness = {
            let mut descriptors = [PollFd::from_borrowed_fd(self.stream.as_fd(), interest)];
            match rustix::event::poll(&mut descriptors, Some(&timeout)) {
                Ok(_) | Err(rustix::io::Errno::INTR) => descriptors[0].revents(),
                Err(error) => panic!("poll: {error}"),
            }
        };
        if readiness.contains(PollFlags::OUT) {
            self.write()?;
        }
        if readiness.intersects(PollFlags::IN | PollFlags::HUP | PollFlags::ERR) {
            self.read()?;
        }
        Ok(())
    }

    /// The port of the client's own end.
    pub fn port(&self) -> u16 {
        self.stream.local_addr().unwrap().port()
    }

    pub fn packet(&mut self) -> Option<Received> {
        wire::take(self.version, &mut self.incoming)
    }

    pub fn wait_packet(&mut self) -> Result<Received, Gone> {
        loop {
            if let Some(packet) = self.packet() {
                return Ok(packet);
            }
            self.pump(Duration::from_secs(1))?;
        }
    }

    /// Writes as much of `out` as the socket takes.
    pub fn write(&mut self) -> Result<(), Gone> {
        while !self.out.is_empty() {
            match self.stream.write(&self.out) {
                Ok(0) => return Err(Gone),
                Ok(written) => self.out.advance(written),
                Err(error) if error.kind() == ErrorKind::WouldBlock => return Ok(()),
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                Err(_) => return Err(Gone),
            }
        }
        Ok(())
    }

    fn read(&mut self) -> Result<(), Gone> {
        let read = self.read_once();
        // A broker with Nagle's algorithm (Mosquitto's default) waits for the TCP ACK, which the kernel
        // delays by 40 ms. Every read enables that delay again.
        let _ = rustix::net::sockopt::set_tcp_quickack(&self.stream, true);
        read
    }

    /// Reads what has arrived, without waiting.
    pub fn read_once(&mut self) -> Result<(), Gone> {
        match self.stream.read(&mut self.chunk) {
            Ok(0) => Err(Gone),
            Ok(count) => {
                self.incoming.extend_from_slice(&self.chunk[..count]);
                Ok(())
            }
            Err(error) if matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::Interrupted) => Ok(()),
            Err(_) => Err(Gone),
        }
    }
}

impl AsFd for Connection {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.stream.as_fd()
    }
}
