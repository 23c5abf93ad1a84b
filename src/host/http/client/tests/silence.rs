//! Tests a server whose machine falls silent, and one that is only busy.

use std::net::{TcpListener, TcpStream};
use std::os::fd::AsRawFd;
use std::sync::mpsc;

use super::server::{Peer, Stream};
use super::*;

/// With this `connect`, the client ends a connection after 5 s of silence.
const CONNECT: Duration = Duration::from_secs(2);

fn client() -> Client {
    Client::new(TransportSettings { connect: CONNECT, call: 4 * LONG, ..transport() })
}

/// Makes the kernel discard all packets for this socket, as if its machine had lost its power.
#[expect(unsafe_code, reason = "rustix has no SO_ATTACH_FILTER")]
fn silence(socket: &TcpStream) {
    let code = u16::try_from(libc::BPF_RET | libc::BPF_K).unwrap();
    let mut accept_no_bytes = libc::sock_filter { code, jt: 0, jf: 0, k: 0 };
    let program = libc::sock_fprog { len: 1, filter: &raw mut accept_no_bytes };
    let length = libc::socklen_t::try_from(size_of_val(&program)).unwrap();
    let program = (&raw const program).cast();
    // SAFETY: the kernel reads `length` bytes of `program`, and the one instruction to which it points.
    let result = unsafe {
        libc::setsockopt(socket.as_raw_fd(), libc::SOL_SOCKET, libc::SO_ATTACH_FILTER, program, length)
    };
    assert_eq!(result, 0);
}

#[test]
fn a_call_that_a_machine_never_acknowledges_is_repeated_on_a_new_connection() {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let base = format!("http://{}", listener.local_addr().unwrap());
    let (report, accepted) = mpsc::channel();
    let accept = move || {
        let (stream, _) = listener.accept().ok()?;
        report.send(stream.try_clone().ok()?).ok()?;
        Some(Box::new(stream) as Box<dyn Stream>)
    };
    let server = Server::serve(base, accept, Peer::pongs);
    let mut client = client();
    assert_eq!(client.ask(&server.url("/")), pong());

    silence(&accepted.recv().unwrap());
    assert_eq!(client.ask(&server.url("/")), pong());
    assert_eq!(client.count("connections_opened"), 2);
}

#[test]
fn a_busy_server_may_leave_a_large_request_unread_for_longer() {
    let server = Server::start(|peer| {
        std::thread::sleep(5 * CONNECT);
        peer.pongs();
    });
    let large = Bytes::from(vec![0; 8 << 20]);
    assert_eq!(client().ask_all(&server.url("/"), &[large]), [pong()]);
}
