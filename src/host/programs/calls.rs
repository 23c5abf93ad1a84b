//! Carries a call to a program across its starts and replacements, and replaces a program that hangs.
//!
//! A suspect is likely to end the program again, and each call that it breaks would become a suspect and wait
//! behind the others. So the calls that have waited for a start go before it, and a call that breaks beside
//! it is repeated once.

use std::rc::Rc;
use std::time::{Duration, Instant};

use fogfun_core::backoff::ticks;
use fogfun_core::remote::call::{Call, CallFailure, CallOutcome, Trial};
use fogfun_core::remote::config::Transport;
use fogfun_core::remote::hangs::Finding;
use fogfun_core::remote::program::Process;
use fogfun_http::client::Failure;
use fogfun_process::clock;
use smol::Timer;

use super::{POLL_INTERVAL, Programs, Running, State};

/// How long after a start a suspect lets other calls go first, unless a quarter of its timeout is shorter.
/// Chosen: the time for which a batch is sized.
const HEAD_START_MAX: Duration = Duration::from_secs(5);

impl Programs {
    /// Makes the call, in a frame or else `over_http`, once the program serves: a slow start is not a hang.
    /// Repeats it if the node replaces or reloads the program meanwhile, so that no message is blamed.
    pub async fn call(
        &self,
        process: &Process,
        call: &Call,
        transport: &Transport,
        over_http: impl AsyncFn() -> Result<CallOutcome, Failure>,
    ) -> Result<CallOutcome, Failure> {
        let running = self.find(process);
        let _counted = Rc::clone(&running.calls);
        let trial = call.trial;
        let mut is_suspect = matches!(trial, Trial::Suspect | Trial::Suspects);
        let mut turn = None;
        let mut waiter = None;
        let mut was_repeated = false;
        let timeout = ticks(transport.work_time_max());
        loop {
            if is_suspect && turn.is_none() {
                drop(waiter.take());
                turn = Some(running.suspects_turn.lock().await);
            }
            if !running.is_serving() || running.broken_start.get() == Some(running.starts.get()) {
                waiter = (!is_suspect).then(|| Rc::clone(&running.waiters));
                let connected = self.connect(process, transport.connect.min(transport.call)).await;
                connected.map_err(|error| Failure::new(CallFailure::Unreachable, error.to_string()))?;
            }
            if is_suspect && running.lets_waiters_go_first(transport) {
                Timer::after(POLL_INTERVAL).await;
                continue;
            }
            let start = running.starts.get();
            if is_suspect {
                running.suspected_start.set(Some(start));
            }
            let replaced = running.replaced.borrow().1.clone();
            let was_broken = running.broken_start.get() == Some(start);
            let sent = running.hangs.borrow().send(trial, timeout);
            if trial != Trial::Probe {
                running.restarts.borrow_mut().on_messages();
            }
            let interrupted = async {
                let _closed = replaced.recv().await;
                None
            };
            let attempt = async {
                // A request without messages may ask for a declaration, which frames do not carry.
                Some(if trial != Trial::Probe && running.link.is_open() {
                    running.link.call(call, transport).await
                } else {
                    // Boxed, so that a call in a frame does not carry this future too.
                    smol::future::or(Box::pin(over_http()), running.break_at_end()).await
                })
            };
            let Some(mut result) = smol::future::or(interrupted, attempt).await else {
                is_suspect |= trial != Trial::Probe && running.hangs.borrow().suspects_all();
                continue;
            };
            let is_broken = matches!(result, Err(Failure { kind: CallFailure::Broken, .. }));
            if is_broken {
                running.broken_start.set(Some(start));
            } else if is_suspect {
                running.suspected_start.set(None);
            }
            if is_broken && !is_suspect && !was_repeated && running.suspected_start.get() == Some(start) {
                was_repeated = true;
                waiter = Some(Rc::clone(&running.waiters));
                running.explain().await;
                continue;
            }
            // A suspect keeps its turn meanwhile: the next one could still connect to the dying process.
            if let Err(Failure { kind: CallFailure::Broken, text }) = &mut result
                && let Some(why) = running.explain().await
            {
                *text = format!("the program ended: {why}");
            }
            if result.is_ok() && was_broken {
                running.broken_start.set(None);
            }
            if result.is_ok() && trial != Trial::Probe {
                running.restarts.borrow_mut().on_answer();
            }
            if start != running.starts.get() || !running.is_serving() {
                return result;
            }
            let failure = result.as_ref().err().map(|failure| failure.kind);
            let finding = running.hangs.borrow_mut().judge(clock::now(), sent, failure);
            let Err(failure) = result else {
                let now = Instant::now();
                running.output.borrow_mut().on_answer(now);
                running.load.borrow_mut().sample(now);
                return result;
            };
            if finding != Finding::Nothing {
                running.replace_hung(&failure.text);
            }
            return match finding {
                Finding::Nothing | Finding::ProgramHangs => Err(failure),
                Finding::MessageHangs => Err(Failure { kind: CallFailure::Hung, ..failure }),
            };
        }
    }
}

impl Running {
    /// Keeps an attempt to one process. The HTTP client would resend it to the next one, out of turn.
    async fn break_at_end(&self) -> Result<CallOutcome, Failure> {
        let alive = self.alive.borrow().1.clone();
        let _closed = alive.recv().await;
        Err(Failure::new(CallFailure::Broken, "the program ended"))
    }

    fn lets_waiters_go_first(&self, transport: &Transport) -> bool {
        let State::Serving { since } = *self.state.borrow() else { return false };
        Rc::strong_count(&self.waiters) > 1
            && since.elapsed() < HEAD_START_MAX.min(transport.work_time_max() / 4)
    }
}
