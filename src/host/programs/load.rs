//! Measures the share of a core that a process uses.
//!
//! Samples are taken only when the process answers or the status is requested, so an idle node does not wake
//! up for them.

use std::os::unix::net::UnixStream;
use std::time::{Duration, Instant};

use rustix::net::sockopt::socket_peercred;

#[derive(Default)]
pub(super) struct CpuLoad(Option<CpuSamples>);

/// Two samples of a process's CPU time. Under load, `earlier` is one to two times `SPAN_MIN` old.
struct CpuSamples {
    pid: i32,
    earlier: CpuSample,
    latest: CpuSample,
}

#[derive(Clone, Copy)]
struct CpuSample {
    at: Instant,
    cpu_ms: u64,
}

impl CpuLoad {
    /// Starts to measure the process that listens at the other end of `socket`. That may be a child of the
    /// started program, if the program is a script.
    pub(super) fn from_peer(socket: &UnixStream) -> Self {
        let samples = socket_peercred(socket).ok().and_then(|peer| {
            let pid = peer.pid.as_raw_pid();
            let first = CpuSample::read(pid, Instant::now())?;
            Some(CpuSamples { pid, earlier: first, latest: first })
        });
        Self(samples)
    }

    pub(super) fn sample(&mut self, now: Instant) {
        if let Some(samples) = &mut self.0
            && now >= samples.latest.at + PERIOD
        {
            samples.earlier = samples.latest;
            samples.latest =
                CpuSample::read(samples.pid, now).unwrap_or(CpuSample { at: now, ..samples.latest });
        }
    }

    pub(super) fn percent(&mut self, now: Instant) -> Option<u64> {
        self.sample(now);
        let CpuSamples { pid, earlier, latest } = self.0.as_ref()?;
        // After an idle period, the earlier sample would average the idle time into the current load.
        let since = if now >= latest.at + SPAN_MIN { latest } else { earlier };
        let span_ms = u64::try_from((now - since.at).max(SPAN_MIN).as_millis()).ok()?;
        Some(CpuSample::read(*pid, now)?.cpu_ms.saturating_sub(since.cpu_ms) * 100 / span_ms)
    }
}

impl CpuSample {
    fn read(pid: i32, at: Instant) -> Option<Self> {
        let cpu_ms = fogfun_process::usage::cpu_ms(pid.unsigned_abs())?;
        Some(Self { at, cpu_ms })
    }
}

const PERIOD: Duration = Duration::from_secs(3);
/// The shortest time over which the CPU load is averaged. The kernel counts CPU time too coarsely for a
/// shorter one.
const SPAN_MIN: Duration = Duration::from_secs(1);
