//! The helper process: this program, started by its node to invoke embedded functions.
//!
//! A function that aborts, hangs or exhausts the memory brings down only its helper process. Standard input
//! is a socket to the node, which carries frames: a length of four bytes, little-endian, and that many bytes.
//!
//! ```text
//! once:      node ── module.yaml ──▶ helper ── an empty frame ──▶ node
//! each call: node ──── request ────▶ helper ───── response ─────▶ node
//! ```

use std::io::{self, BufReader, ErrorKind, Read, Write as _};
use std::os::fd::AsFd as _;
use std::os::unix::net::UnixStream;

use fogfun_core::compute::helper::HelperFunctions;
use fogfun_core::limits::EFFECTS_BYTES_DEFAULT;
use fogfun_disk::files::read_small;
use fogfun_module::{Application, Module, Specification};
use fogfun_process::clock::monotonic_micros;
use rustix::process::{Signal, set_parent_process_death_signal};

/// The hidden command that runs this program as a helper.
pub const HELPER_COMMAND: &str = "compute-helper";
/// The largest frame between the node and a helper process. A call carries at most [`EFFECTS_BYTES_DEFAULT`],
/// and a response may add the text of an error.
pub(super) const FRAME_BYTES_MAX: usize = 2 * EFFECTS_BYTES_DEFAULT;
/// The helper process's `oom_score_adj`, which makes the OOM killer kill it before the node.
const OOM_SCORE: &str = "500";

/// The main loop of a helper process: invokes functions for the node until the node exits.
pub fn serve(module: Module) -> io::Result<()> {
    // Have the kernel kill this helper process when the node exits, because a function that hangs would never
    // see the socket close.
    set_parent_process_death_signal(Some(Signal::KILL))?;
    // Otherwise `top` shows `exe`, after /proc/self/exe.
    rustix::thread::set_name(c"fogfun-helper")?;
    let _not_permitted = std::fs::write("/proc/self/oom_score_adj", OOM_SCORE);
    let socket = UnixStream::from(io::stdin().as_fd().try_clone_to_owned()?);
    // Functions, and the programs that they start, must not read or hold the socket.
    rustix::stdio::dup2_stdin(std::fs::File::open("/dev/null")?)?;
    let mut reader = BufReader::new(&socket);
    let Some(text) = read_frame(&mut reader)? else { return Ok(()) };
    let environment = |name: &str| std::env::var(name).ok();
    let application = Specification::parse("module.yaml", &String::from_utf8_lossy(&text), &environment)
        .map(|specification| specification.with_zone_file(&read_small))
        .and_then(|specification| Application::link(module, specification))
        .map_err(|errors| io::Error::other(errors.to_string()))?;
    let mut helper = HelperFunctions::default();
    let mut response = Vec::new();
    loop {
        let mut frame = Vec::new();
        put_frame(&response, &mut frame);
        // The write or the read fails only if the node has exited, so this helper process exits too.
        let Ok(Some(request)) = (&socket).write_all(&frame).and_then(|()| read_frame(&mut reader)) else {
            return Ok(());
        };
        response = helper.respond(&application, &request, &monotonic_micros);
    }
}

pub(super) fn put_frame(bytes: &[u8], out: &mut Vec<u8>) {
    out.extend_from_slice(&u32::try_from(bytes.len()).unwrap_or(u32::MAX).to_le_bytes());
    out.extend_from_slice(bytes);
}

/// Returns `None` if the node has closed the socket.
fn read_frame(reader: &mut impl Read) -> io::Result<Option<Vec<u8>>> {
    let mut length = [0; 4];
    match reader.read_exact(&mut length) {
        Err(error) if error.kind() == ErrorKind::UnexpectedEof => return Ok(None),
        read => read?,
    }
    let length = usize::try_from(u32::from_le_bytes(length)).ok().filter(|length| *length <= FRAME_BYTES_MAX);
    let mut frame = vec![0; length.ok_or(ErrorKind::InvalidData)?];
    reader.read_exact(&mut frame)?;
    Ok(Some(frame))
}
