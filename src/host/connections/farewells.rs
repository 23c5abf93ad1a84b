//! Ends the broker sessions that module.yaml no longer names. Each name gets a task with one socket, driven
//! by a [state machine](crate::mqtt::farewell).

use std::cell::RefCell;
use std::collections::{BTreeMap, VecDeque};
use std::future::pending;
use std::io;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use smol::{LocalExecutor, Task, Timer};

use super::network::open;
use super::stream::Stream;
use crate::admin::status::FormerSessionStatus;
use crate::host::event::Event;
use crate::host::process::clock::Clock;
use crate::host::process::inbox::Inbox;
use crate::mqtt::farewell::{Farewell, FarewellInput, FarewellOutput, Former, Outcome};
use crate::worker::io::{Leaving, WorkerIndex};

/// The read buffer size. The only expected packet is CONNACK.
const READ_BYTES: usize = 1024;

#[derive(Default)]
pub(in crate::host) struct Farewells {
    /// Why the last attempt failed, by name and broker.
    failing: Rc<RefCell<BTreeMap<(String, String), String>>>,
    /// Owned here so that the tasks end with the node. In a cluster the executor outlives the node.
    tasks: Vec<Task<()>>,
}

impl Farewells {
    /// Ends the sessions in `leaving` one by one, then posts [`Event::Left`].
    pub(in crate::host) fn begin(
        &mut self,
        worker: WorkerIndex,
        leaving: Box<Leaving>,
        clock: &Arc<Clock>,
        executor: &Rc<LocalExecutor<'static>>,
        inbox: &Arc<Inbox<Event>>,
    ) {
        let (failing, clock, inbox) = (Rc::clone(&self.failing), Arc::clone(clock), Arc::clone(inbox));
        let task = async move {
            for former in leaving.formers.get::<Vec<Former>>().into_iter().flatten() {
                let key = (former.name.clone(), former.broker.place());
                let tell = |text: String| drop(failing.borrow_mut().insert(key.clone(), text));
                let outcome = end(former, &clock, tell).await;
                failing.borrow_mut().remove(&key);
                let (name, broker) = (&former.name, former.broker.place());
                match outcome {
                    Outcome::Ended => log::info!(
                        "module.yaml no longer names `{name}` at {broker}: its MQTT session there is \
                         ended, and any queued records are discarded"
                    ),
                    Outcome::InUse => {
                        log::info!("keeping the MQTT session of `{name}` at {broker}: it is still in use")
                    }
                    Outcome::GivenUp => {
                        let text = format!(
                            "{broker} still has the MQTT session of `{name}`, which module.yaml no longer names; the next start of the node tries again to end it"
                        );
                        inbox.push(Event::Happened { kind: "session-not-ended", text });
                        return;
                    }
                }
            }
            inbox.push(Event::Left { worker, leaving });
        };
        self.tasks.push(executor.spawn(task));
    }

    /// Lists the sessions that could not be ended yet.
    pub(in crate::host) fn status(&self) -> Vec<FormerSessionStatus> {
        let failing = self.failing.borrow();
        let entry = |((name, broker), error): (&(String, String), &String)| FormerSessionStatus {
            name: name.clone(),
            broker: broker.clone(),
            last_error: error.clone(),
        };
        failing.iter().map(entry).collect()
    }
}

async fn end(former: &Former, clock: &Clock, tell: impl Fn(String)) -> Outcome {
    let mut farewell = Farewell::new(former.clone(), clock.now());
    let mut stream: Option<Stream> = None;
    loop {
        while let Some(output) = farewell.poll_output() {
            let heard = match output {
                FarewellOutput::Connect => match open(&former.broker).await {
                    Ok(opened) => {
                        stream = Some(opened);
                        Ok(FarewellInput::Connected)
                    }
                    Err(error) => Err(error),
                },
                FarewellOutput::Transmit(bytes) => match &stream {
                    Some(stream) => match stream.write_all(&mut VecDeque::from([bytes])).await {
                        Ok(()) => continue,
                        Err(error) => Err(error),
                    },
                    None => continue,
                },
                FarewellOutput::Close => {
                    if let Some(stream) = stream.take() {
                        stream.finish();
                    }
                    continue;
                }
                FarewellOutput::Failed { text } => {
                    tell(text);
                    continue;
                }
                FarewellOutput::Over(outcome) => return outcome,
            };
            farewell.handle_input(clock.now(), heard.unwrap_or_else(disconnected));
        }
        let due = farewell
            .poll_timeout()
            .map(|due| Duration::from_micros(due.as_micros().saturating_sub(clock.now().as_micros())));
        let timer = async {
            match due {
                Some(due) => drop(Timer::after(due).await),
                None => pending().await,
            }
            None
        };
        let read = async {
            match &stream {
                Some(stream) => Some(read(stream).await),
                None => pending().await,
            }
        };
        match smol::future::or(timer, read).await {
            None => farewell.handle_timeout(clock.now()),
            Some(heard) => {
                if heard.is_err() {
                    stream = None;
                }
                farewell.handle_input(clock.now(), heard.unwrap_or_else(disconnected));
            }
        }
    }
}

async fn read(stream: &Stream) -> io::Result<FarewellInput> {
    let mut buffer = [0; READ_BYTES];
    match stream.read(&mut buffer).await? {
        0 => Err(io::Error::new(io::ErrorKind::UnexpectedEof, "closed by the broker")),
        count => Ok(FarewellInput::Received(Bytes::copy_from_slice(buffer.get(..count).unwrap_or_default()))),
    }
}

fn disconnected(error: io::Error) -> FarewellInput {
    FarewellInput::Disconnected { cause: error.to_string() }
}
