//! The demo: simulated fridges, and a node that is killed repeatedly. It needs nothing installed.
//!
//! ```text
//!  this process: fridges ──┐          ┌──► subscriber ── books ── table
//!                          ▼          │    persistent sessions over loopback, QoS 2
//!  its child:    node with the listener and the functions of examples/fridge: killed and restarted
//! ```
//! The functions publish their running counts. The [`books`](self) compare them with what was sent, without
//! deduplication.
//!
//! - The exit code reports whether the counts match. In a terminal and without `--seconds`, the node then
//!   keeps running until Ctrl-C.
//! - With `--benchmark` the node is not killed, and the exit code also reports whether it has kept up.
//! - The node and its data are removed when the demo ends, also after Ctrl-C.

use std::path::PathBuf;
use std::time::Duration;

use argh::FromArgs as _;
use fogfun_module::Module;
use fogfun_mqtt::config::Qos;

use super::run;
use crate::cli::arguments::{Demo, Run};
use crate::cli::{Exit, Failure, print_error};

mod benchmark;
mod books;
mod client;
#[path = "../../../../examples/fridge/fridge.rs"]
mod fridge;
mod fridges;
mod node;
mod screen;
mod stage;
mod table;

/// The hidden command that starts the demo's node: `run` with the functions of the demo.
pub(crate) const NODE_COMMAND: &str = "demo-node";

/// How long a fridge may be warm before an alarm. Short, so that even a short demo shows alarms.
const ALARM_DELAY: Duration = Duration::from_secs(1);

const SECONDS: u64 = 20;
const FRIDGES: usize = 8;
const BENCHMARK_SECONDS: u64 = 60;
/// The number of fridges in the benchmark. Together they publish 800 events a second, which is the load of
/// FogGuru's experiment on Raspberry Pis.
const BENCHMARK_FRIDGES: usize = 40;
const SECONDS_MIN: u64 = 3;
/// The maximum number of fridges. Each publishes twenty events per second.
const FRIDGES_MAX: usize = 200;
/// The maximum kill rate, which leaves the node time to do some work between kills.
const KILLS_PER_SECOND_MAX: u64 = 2;
const DEBUG_BUILD: &str = "warning: this is a debug build, which is much slower than an installed FogFun. \
                           For realistic figures, run `cargo run --release -- demo --benchmark`.";

/// Returns [`Exit::Done`] if every event was counted exactly once and in order, and the node stopped cleanly.
pub(crate) fn demo(options: &Demo) -> Result<Exit, Failure> {
    let plan = DemoPlan::new(options).map_err(|error| Failure::usage(format!("fogfun demo: {error}")))?;
    if plan.is_benchmark && cfg!(debug_assertions) {
        print_error(DEBUG_BUILD);
    }
    Ok(stage::play(&plan).map_err(|error| format!("fogfun demo: {error}"))?)
}

/// Runs the node in the demo's child process.
pub(crate) fn node(arguments: &[&str]) -> Result<Exit, Failure> {
    let run = Run::from_args(&[NODE_COMMAND], arguments).map_err(|early| Failure::usage(early.output))?;
    run::run(Module::new().bind(fridge::FRIDGE, fridge::fridge(ALARM_DELAY)), &run)
}

#[derive(Debug, Clone)]
struct DemoPlan {
    time: Duration,
    fridges: usize,
    kills: u64,
    /// The size of the cluster, or 1.
    boards: usize,
    qos: Qos,
    style: screen::OutputStyle,
    /// Whether the node keeps running after the demo has printed its verdict, so that the user can explore
    /// the live page.
    stays: bool,
    is_benchmark: bool,
}

impl DemoPlan {
    fn new(options: &Demo) -> Result<Self, String> {
        if options.benchmark && (options.kills.is_some() || options.boards != 1) {
            return Err(
                "--benchmark measures one node that keeps running: leave out --kills and --boards".into()
            );
        }

        let seconds = options.seconds.unwrap_or(if options.benchmark { BENCHMARK_SECONDS } else { SECONDS });
        let fridges = options.fridges.unwrap_or(if options.benchmark { BENCHMARK_FRIDGES } else { FRIDGES });
        if seconds < SECONDS_MIN {
            return Err(format!("--seconds {seconds}: must be at least {SECONDS_MIN}"));
        }
        if fridges == 0 || fridges > FRIDGES_MAX {
            return Err(format!("--fridges {fridges}: must be 1 to {FRIDGES_MAX}"));
        }

        let kills_max = seconds.saturating_mul(KILLS_PER_SECOND_MAX);
        let kills = options.kills.unwrap_or(if options.benchmark { 0 } else { seconds.div_ceil(4) });
        if kills > kills_max {
            return Err(format!("--kills {kills}: must be at most {kills_max} in {seconds} seconds"));
        }

        if ![1, 3, 5].contains(&options.boards) {
            return Err(format!("--boards {}: must be 1, 3 or 5", options.boards));
        }
        let qos = Qos::from_number(options.qos).filter(|qos| *qos != Qos::AtMostOnce);
        let qos = qos.ok_or_else(|| format!("--qos {}: must be 1 or 2", options.qos))?;

        let style = screen::OutputStyle::choose(options);
        Ok(Self {
            time: Duration::from_secs(seconds),
            fridges,
            kills,
            boards: options.boards,
            qos,
            style,
            stays: !options.benchmark
                && options.seconds.is_none()
                && matches!(style, screen::OutputStyle::Table(_)),
            is_benchmark: options.benchmark,
        })
    }

    /// The directory for the node's data. A benchmark needs a disk, and many systems keep `/tmp` in RAM.
    fn parent_directory(&self) -> PathBuf {
        if self.is_benchmark && std::env::var_os("TMPDIR").is_none() {
            "/var/tmp".into()
        } else {
            std::env::temp_dir()
        }
    }

    fn module_yaml(&self) -> String {
        let qos = self.qos as u8;
        let in_flight = client::WINDOW.div_ceil(self.fridges);
        // With QoS 1 a fridge may send an event twice. The message id identifies the duplicate.
        let message_id = match self.qos {
            Qos::ExactlyOnce => String::new(),
            _ => format!("\n      messageId: {{property: message-id, remembered: {in_flight}}}"),
        };
        let port = node::PORT_VARIABLE;

        format!(
            "kind: fogfun.mqtt.v1/listener
spec:
  address: 127.0.0.1
  port: ${{{port}}}
---
kind: fogfun.mqtt.v1/ingress
spec:
  id: example/fridges
  address: listener
  topics:
    - topic: fridge/{{id}}/temperature
      qos: {qos}
      format: number
      targets: [example/fridge]{message_id}
---
kind: fogfun.mqtt.v1/egress
spec:
  id: example/statistics
  address: listener
  topic: fridge/{{caller.id}}/statistics
  qos: {qos}
  format: json
---
kind: fogfun.mqtt.v1/egress
spec:
  id: example/alarms
  address: listener
  topic: fridge/{{caller.id}}/alarm
  qos: {qos}
  format: text
"
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn options_that_make_no_sense_are_refused() {
        let refused = |change: fn(&mut Demo)| {
            let mut options = Demo::from_args(&["demo"], &[]).unwrap();
            change(&mut options);
            DemoPlan::new(&options).is_err()
        };
        assert!(!refused(|_| {}));
        assert!(refused(|options| options.seconds = Some(2)));
        assert!(refused(|options| options.fridges = Some(0)));
        assert!(refused(|options| options.fridges = Some(FRIDGES_MAX + 1)));
        assert!(refused(|options| options.kills = Some(41)));
        assert!(refused(|options| options.qos = 0));
        assert!(refused(|options| options.boards = 2));
        assert!(refused(|options| {
            options.benchmark = true;
            options.kills = Some(1);
        }));
    }
}
