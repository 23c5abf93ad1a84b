//! A background thread that finds damage in the LMDB base, also in key groups that no function reads.
//!
//! After a start or a failover, the thread checks all key groups in one pass, and sleeps for as long as each
//! check took. From then on it spreads the checks of all groups over a day, and reads the storage instead of
//! the page cache.

use std::collections::VecDeque;
use std::io;
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use fogfun_core::limits::KEY_GROUPS;
use fogfun_core::value::key_group::KeyGroup;
use fogfun_process::{AbortOnPanic, spawn_thread};

use super::pages::PageSource;
use super::{LmdbReader, SharedDatabase};

/// The handle of the background thread that checks the database for damage. Dropping it stops the thread.
#[derive(Debug)]
pub struct Scrubber {
    shared: Arc<SharedDatabase>,
    thread: Option<JoinHandle<()>>,
}

impl LmdbReader {
    /// Starts the background thread that checks the database for damage. From now on, any thread that finds
    /// damage calls `on_damage`.
    pub fn start_scrubber(&self, on_damage: impl Fn() + Send + Sync + 'static) -> io::Result<Scrubber> {
        let on_damage = self.shared.checks.on_damage.get_or_init(|| Box::new(on_damage));
        if !self.shared.checks.damage().is_empty() {
            on_damage();
        }
        let shared = Arc::clone(&self.shared);
        let thread = spawn_thread("audit", move || run(&shared))?;
        Ok(Scrubber { shared: Arc::clone(&self.shared), thread: Some(thread) })
    }

    /// Requests a new damage check of every key group: soon, and at the latest before the group's next read.
    /// A board calls this when it becomes the active one.
    pub fn distrust(&self) {
        self.shared.checks.distrust();
        self.shared.passes.push(());
    }

    /// Checks every key group for damage now, even one that was checked recently, and records what it finds.
    pub fn check_all(&self) {
        KeyGroup::all().for_each(|group| _ = self.shared.check(group, PageSource::Cache));
    }
}

impl Drop for Scrubber {
    fn drop(&mut self) {
        self.shared.passes.close();
        let _aborts_on_panic = self.thread.take().map(JoinHandle::join);
    }
}

fn run(shared: &SharedDatabase) {
    let _guard = AbortOnPanic;
    let mut urgent = KEY_GROUPS;
    let mut asked = VecDeque::new();
    let mut worked = Duration::ZERO;
    for group in std::iter::repeat_with(KeyGroup::all).flatten() {
        let begun = Instant::now();
        shared.check(group, if urgent > 0 { PageSource::Cache } else { PageSource::Storage });
        worked += begun.elapsed();
        urgent = urgent.saturating_sub(1);
        if urgent == 0 {
            let _recorded = shared.survey(usize::MAX);
        } else if worked < REST_MIN {
            continue;
        }
        let rest = if urgent == 0 { SCRUB_PERIOD / u32::from(KEY_GROUPS) } else { worked };
        worked = Duration::ZERO;
        shared.passes.take_waiting(&mut asked, Some(rest));
        if shared.passes.is_closed() {
            return;
        }
        if asked.drain(..).next().is_some() {
            urgent = KEY_GROUPS;
        }
    }
}

/// The background check reads the whole database from storage once in this time.
const SCRUB_PERIOD: Duration = Duration::from_secs(24 * 60 * 60);
/// The background check sleeps for as long as it has worked, but only once that adds up to this time. A
/// shorter sleep is not worth a wake-up.
const REST_MIN: Duration = Duration::from_millis(20);
