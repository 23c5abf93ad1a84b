//! Carries out the requests of the state machine that keeps retained values and entities up to date.
//!
//! [`fogfun_objects::refresh`] makes all decisions. This task reads the declarations and the broker's
//! retained values for it, and passes its admin requests to the workers.

use std::cell::RefCell;
use std::path::PathBuf;
use std::rc::Rc;
use std::sync::Arc;
use std::time::{Duration, Instant};

use fogfun_core::admin::AdminAnswer;
use fogfun_module::{Application, DeclaredSettings};
use fogfun_mqtt::codec::{Connect, Filter, Packet, RetainHandling};
use fogfun_mqtt::config::{Qos, SessionConfig};
use fogfun_objects::refresh::{
    FieldRefresh, RefreshInput, RefreshIoRequest, RefreshIoResponse, RefreshOutput, RetainedValues,
};
use fogfun_process::clock::ClockAnchor;
use fogfun_process::inbox::Inbox;
use smol::channel::{Receiver, Sender};
use smol::{LocalExecutor, Task};

use crate::connections::mqtt_client::{BrokerDialer, ClientError, REFUSED};
use crate::connections::timeout::{between, timeout};
use crate::event::ShellEvent;
use crate::operator::{admin, declarations};

/// The handle of the task that drives a [`FieldRefresh`]. Dropping it stops the task.
pub(super) struct FieldRefreshTask {
    machine: Rc<RefCell<FieldRefresh>>,
    clock: ClockAnchor,
    wake: Sender<()>,
    _task: Task<()>,
}

struct FieldRefreshDriver {
    machine: Rc<RefCell<FieldRefresh>>,
    clock: ClockAnchor,
    woken: Receiver<()>,
    application: Arc<Application>,
    inbox: Arc<Inbox<ShellEvent>>,
    data: PathBuf,
}

impl FieldRefreshTask {
    pub(super) fn start(
        application: &Arc<Application>,
        executor: &LocalExecutor<'static>,
        inbox: &Arc<Inbox<ShellEvent>>,
        data: PathBuf,
    ) -> Option<Self> {
        let clock = ClockAnchor::start(embassy_time::Instant::MIN);
        let machine = Rc::new(RefCell::new(FieldRefresh::new(clock.now(), application)?));
        let (wake, woken) = smol::channel::bounded(1);
        let driver = FieldRefreshDriver {
            machine: Rc::clone(&machine),
            clock,
            woken,
            application: Arc::clone(application),
            inbox: Arc::clone(inbox),
            data,
        };
        Some(Self { machine, clock, wake, _task: executor.spawn(driver.run()) })
    }

    pub(super) fn handle_input(&self, input: RefreshInput) {
        self.machine.borrow_mut().handle_input(self.clock.now(), input);
        let _is_woken_already = self.wake.try_send(());
    }
}

impl FieldRefreshDriver {
    async fn run(self) {
        loop {
            let now = self.clock.now();
            let output = self.machine.borrow_mut().poll_output(now);
            let due = self.machine.borrow().poll_timeout();
            match (output, due) {
                (Some(RefreshOutput::Request(request)), _) => {
                    let response = self.respond(request).await;
                    self.machine
                        .borrow_mut()
                        .handle_input(self.clock.now(), RefreshInput::Response(response));
                }
                (Some(RefreshOutput::Warning(text)), _) => log::warn!("{text}"),
                (None, Some(due)) => _ = timeout(between(now, due), self.woken.recv()).await,
                (None, None) => _ = self.woken.recv().await,
            }
        }
    }

    async fn respond(&self, request: RefreshIoRequest) -> RefreshIoResponse {
        match request {
            RefreshIoRequest::Declarations => {
                RefreshIoResponse::Declarations(declarations::read_aside(self.data.clone()).await.objects)
            }
            RefreshIoRequest::Retained(egress, filters) => {
                match read_retained(&self.application.at_brokers[egress.0], filters).await {
                    Ok(values) => RefreshIoResponse::Retained(values),
                    Err(error) => RefreshIoResponse::Failed(error.to_string()),
                }
            }
            RefreshIoRequest::Admin(request) => match admin::request(&self.inbox, *request).await {
                Some(AdminAnswer::Reply(reply)) => RefreshIoResponse::Admin(reply),
                Some(AdminAnswer::Status(status)) => RefreshIoResponse::Status(status),
                _ => RefreshIoResponse::Failed("the node is not committing changes".to_owned()),
            },
        }
    }
}

/// Reads the broker's retained values on a separate connection. MQTT does not signal the last retained value,
/// so this stops when the broker has confirmed the subscription, and then sent none for a moment.
async fn read_retained(
    session: &DeclaredSettings<SessionConfig>,
    filters: Vec<String>,
) -> Result<RetainedValues, ClientError> {
    let client_id = format!("{}-read", session.client_id_of(fastrand::u64(..)));
    let (mut client, _) =
        BrokerDialer::new(session).connect(Connect::from_session(session, client_id).clean()).await?;
    let filter = |filter| Filter { filter, qos: Qos::AtMostOnce, retain_handling: RetainHandling::Always };
    client.send(&[Packet::Subscribe { id: 1, filters: filters.into_iter().map(filter).collect() }]).await?;

    let mut retained = RetainedValues::default();
    let mut heard_at = Instant::now();
    let mut is_subscribed = false;
    while !retained.is_full() {
        let silence_max = if is_subscribed { QUIET } else { SUBSCRIBE_TIMEOUT };
        match client.receive_until(heard_at + silence_max).await? {
            Some(Packet::Publish(publish)) => {
                if publish.retain {
                    heard_at = Instant::now();
                }
                retained.insert(&publish.topic, &publish.payload);
            }
            Some(Packet::SubAck { reasons, .. }) => {
                if let Some(reason) = reasons.iter().find(|reason| **reason >= REFUSED) {
                    return Err(ClientError::Reason(*reason));
                }
                is_subscribed = true;
                heard_at = Instant::now();
            }
            Some(_) => {}
            None if is_subscribed => break,
            None => return Err(ClientError::Silent),
        }
    }

    client.disconnect().await;
    Ok(retained)
}

const QUIET: Duration = Duration::from_secs(1);
/// How long a broker may take to answer the subscription (chosen: a busy one searches all retained topics).
const SUBSCRIBE_TIMEOUT: Duration = Duration::from_secs(30);

#[cfg(test)]
mod tests {
    use fogfun_mqtt::config::Protocol;
    use smol::future::zip;

    use super::*;
    use crate::connections::mqtt_client::tests::{ACCEPTED, MockBroker, run};

    #[test]
    fn silence_before_the_suback_does_not_end_the_read() {
        let mock = MockBroker::new(Protocol::V5);
        let module = mock.module(&["home"]);
        let broker = async {
            let (mut peer, _) = mock.answer(ACCEPTED).await;
            assert!(matches!(peer.receive().await, Some(Packet::Subscribe { .. })));
            assert_eq!(timeout(2 * QUIET, peer.receive()).await, None, "the client must stay connected");

            peer.send(&Packet::SubAck { id: 1, reasons: vec![0] }).await;
            assert_eq!(peer.receive().await, Some(Packet::Disconnect { reason: 0 }));
        };

        let ((), retained) =
            run(zip(broker, read_retained(&module.at_brokers[0], vec!["water/#".to_owned()])));
        assert!(retained.is_ok());
    }
}
