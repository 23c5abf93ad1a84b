//! A pool of threads for work that blocks, such as reading a file.
//!
//! smol has such a pool, but its idle threads never end, and each wakes twice a second (`blocking` 1.7.0).

use std::sync::{Condvar, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use smol::{Executor, Task};

use crate::spawn_thread;

/// The most threads. Further work waits for one of them.
const THREADS_MAX: usize = 500;
/// How long a thread waits for work before it ends (chosen: longer than the period of most regular work).
const IDLE_MAX: Duration = Duration::from_secs(90);

static POOL: Pool = Pool::new(THREADS_MAX, IDLE_MAX);

/// Runs work that blocks on another thread. If the work panics, so does the task that awaits it.
pub fn unblock<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> Task<T> {
    POOL.run(work)
}

/// Like [`unblock`], for work whose result is not needed.
pub fn detach(work: impl FnOnce() + Send + 'static) {
    unblock(work).detach();
}

struct Pool {
    jobs: Executor<'static>,
    counts: Mutex<Counts>,
    has_job: Condvar,
    threads_max: usize,
    idle_max: Duration,
}

struct Counts {
    waiting_jobs: usize,
    threads: usize,
    busy_threads: usize,
}

impl Pool {
    const fn new(threads_max: usize, idle_max: Duration) -> Self {
        let counts = Mutex::new(Counts { waiting_jobs: 0, threads: 0, busy_threads: 0 });
        Self { jobs: Executor::new(), counts, has_job: Condvar::new(), threads_max, idle_max }
    }

    fn run<T: Send + 'static>(&'static self, work: impl FnOnce() -> T + Send + 'static) -> Task<T> {
        let task = self.jobs.spawn(async move { work() });

        let mut counts = self.counts();
        counts.waiting_jobs += 1;
        let needed = (counts.busy_threads + counts.waiting_jobs).min(self.threads_max);
        // If the system refuses a thread, the job waits for a busy one, or for the attempt of the next job.
        if counts.threads < needed && spawn_thread("blocking", || self.serve()).is_ok() {
            counts.threads += 1;
        }
        self.has_job.notify_one();
        task
    }

    fn serve(&self) {
        let mut counts = self.counts();
        loop {
            let waited = self.has_job.wait_timeout_while(counts, self.idle_max, |it| it.waiting_jobs == 0);
            counts = waited.unwrap_or_else(PoisonError::into_inner).0;
            if counts.waiting_jobs == 0 {
                counts.threads -= 1;
                return;
            }

            counts.waiting_jobs -= 1;
            counts.busy_threads += 1;
            drop(counts);
            self.jobs.try_tick();
            counts = self.counts();
            counts.busy_threads -= 1;
        }
    }

    fn counts(&self) -> MutexGuard<'_, Counts> {
        self.counts.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use std::panic::{AssertUnwindSafe, catch_unwind};
    use std::sync::{Arc, Barrier, mpsc};

    use super::*;

    #[test]
    fn jobs_run_side_by_side_and_their_threads_end_when_idle() {
        static POOL: Pool = Pool::new(8, Duration::from_millis(1));
        for _ in 0..3 {
            let all_run = Arc::new(Barrier::new(8));
            let start = |number| {
                let all_run = Arc::clone(&all_run);
                POOL.run(move || (number, all_run.wait()).0)
            };
            let tasks: Vec<_> = (0..8).map(start).collect();
            assert!(tasks.into_iter().map(smol::block_on).eq(0..8));

            while POOL.counts().threads > 0 {
                std::thread::yield_now();
            }
        }
    }

    #[test]
    fn further_jobs_wait_for_a_thread_which_outlives_a_panic_and_a_cancelled_job() {
        static POOL: Pool = Pool::new(1, IDLE_MAX);
        let (release, released) = mpsc::channel();
        let panicking = POOL.run(move || assert_eq!(released.recv(), Ok("no panic")));
        drop(POOL.run(|| ()));
        let last = POOL.run(|| 7);
        assert_eq!(POOL.counts().threads, 1);

        release.send("panic").unwrap();
        assert_eq!(smol::block_on(last), 7);
        assert!(catch_unwind(AssertUnwindSafe(|| smol::block_on(panicking))).is_err());
    }
}
