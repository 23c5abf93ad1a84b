//! Promise: whatever storage does to one file, each answer of a single board is right or withheld, and after
//! the repair each id is right or listed. On three boards it costs nothing.
//!
//! Each case damages one file of a real node under traffic ([`harm`]). `FOGFUN_DAMAGE_CASES` sets the number
//! of cases of the largest campaign, and `SEED` the first case's seed. A seed repeats the choices of a case,
//! but not its timing.
//!
//! A single board has three exceptions, which docs/reference/faults.md states. Each is an [`Outcome`] of its
//! own, and is allowed only with the damage that can cause it.

use std::collections::BTreeMap;
use std::os::unix::net::UnixStream;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread::JoinHandle;
use std::time::Duration;

use fastrand::Rng;

use crate::support::effort::quick_or_thorough;
use crate::support::node::{Node, WAIT_MAX};
use crate::support::{nightly, say, scratch, wait_until};

mod books;
mod harm;
mod one_board_http;
mod one_board_mqtt;
mod three_boards;

/// What the node does when its file is damaged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Moment {
    Stopped,
    /// The node has been killed under traffic.
    Killed,
    Running,
}

/// How a case on a single board has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Outcome {
    Harmless,
    RepairedWithoutLoss,
    IdsListed,
    /// The node has continued from the last good epoch, and was degraded from its start on.
    EpochsListed,
    /// After a kill, a loss at the end of the log looks like an unfinished write.
    EndOfLogUnnoticed,
    /// A function has read a wrong state between two checks of its key group, and the next check finds it.
    InWindow,
}

impl Outcome {
    /// The outcome that the output of `doctor --accept` stands for.
    fn from_repair(said: &str) -> Self {
        match said.contains("key group") && !said.contains("has every entry") {
            _ if said.contains("lost epochs") => Self::EpochsListed,
            true => Self::IdsListed,
            false if said.starts_with("accepted") => Self::RepairedWithoutLoss,
            false => Self::Harmless,
        }
    }
}

/// Runs `short` cases, and prints the counts of their outcomes. A quick run takes a third of them, and a long
/// run one in `divisor` of its own number.
fn campaign<T: Ord + std::fmt::Debug>(
    name: &str,
    (short, divisor): (u64, u64),
    mut case: impl FnMut(&mut Rng) -> Option<T>,
) {
    let number = |name| std::env::var(name).ok().map(|text| text.parse::<u64>().unwrap());
    let long = number("FOGFUN_DAMAGE_CASES").or(nightly().then_some(5_000));
    let first = number("SEED").unwrap_or(0);
    let cases = long.map_or(quick_or_thorough(short.div_ceil(3), short), |long| long.div_ceil(divisor));
    let mut outcomes = BTreeMap::<T, u64>::new();
    for seed in first..first + cases {
        eprint!("SEED={seed}: ");
        // A case that lacks a broker has reported a skip.
        let Some(outcome) = case(&mut Rng::with_seed(seed)) else { return };
        eprintln!("{outcome:?}");
        *outcomes.entry(outcome).or_default() += 1;
    }
    say(&format!("damage campaign, {name}, {cases} cases: {outcomes:?}"));
}

/// Clients that go on whatever the node does, and keep a record `T`.
struct Traffic<T> {
    rounds: Arc<AtomicU64>,
    is_over: Arc<AtomicBool>,
    thread: Option<JoinHandle<T>>,
}

impl<T: Send + 'static> Traffic<T> {
    /// Repeats `round` on a thread of its own. A round counts if it returns true.
    fn begin(mut record: T, mut round: impl FnMut(&mut T) -> bool + Send + 'static) -> Self {
        let rounds = Arc::<AtomicU64>::default();
        let is_over = Arc::<AtomicBool>::default();
        let counted = Arc::clone(&rounds);
        let ends = Arc::clone(&is_over);
        let thread = std::thread::spawn(move || {
            while !ends.load(Ordering::SeqCst) {
                counted.fetch_add(round(&mut record).into(), Ordering::SeqCst);
            }
            record
        });
        Self { rounds, is_over, thread: Some(thread) }
    }

    /// Waits for further rounds, or until `node` ends.
    fn go_on(&self, rounds: u64, node: &mut Node) {
        let last = self.rounds.load(Ordering::SeqCst) + rounds;
        wait_until("the traffic goes on", WAIT_MAX, || {
            last <= self.rounds.load(Ordering::SeqCst) || has_ended(node)
        });
    }

    fn end(mut self) -> T {
        self.is_over.store(true, Ordering::SeqCst);
        self.thread.take().unwrap().join().unwrap()
    }
}

impl<T> Drop for Traffic<T> {
    fn drop(&mut self) {
        self.is_over.store(true, Ordering::SeqCst);
    }
}

/// Starts the node, and waits until it answers or has refused the start.
fn try_to_start(node: &mut Node) {
    node.start_with(&[]);
    let socket = node.data().join("admin.sock");
    wait_until("the node starts or ends", WAIT_MAX, || {
        has_ended(node) || UnixStream::connect(&socket).is_ok()
    });
}

/// Whether the process has ended. Damage may end it only with an error message and exit code 1.
fn has_ended(node: &mut Node) -> bool {
    let ended = node.pid().and_then(|_| node.wait_end(Duration::ZERO));
    assert!(ended.is_none_or(|status| status.code() == Some(1)), "{ended:?}\n{}", node.log_tail());
    node.pid().is_none()
}

/// Stops the node, unless damage ends it.
fn stop(node: &mut Node) {
    if !has_ended(node) {
        node.ask_to_stop();
        let code = node.wait_end(WAIT_MAX).and_then(|status| status.code());
        assert!(matches!(code, Some(0 | 1)), "{code:?}\n{}", node.log_tail());
    }
}

/// Has a running node fold its log, and returns whether it could.
fn fold(node: &Node) -> bool {
    node.command(&["snapshot", "create", scratch("snapshots").path().to_str().unwrap()]).status.success()
}
