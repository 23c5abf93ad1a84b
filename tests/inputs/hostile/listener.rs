//! The target `mqtt_listener`: four clients say anything to a listener whose commits take no time.

use std::collections::BTreeMap;
use std::ops::ControlFlow;
use std::sync::Arc;

use bytes::Bytes;
use embassy_time::{Duration, Instant};
use fogfun::TypedValue;
use fogfun::connector::io::{ConnectionNumber, ConnectorIndex, ConnectorNotice, DriverMessage, SessionStart};
use fogfun::connector::{
    Connector, ConnectorConfig as _, ConnectorStart, DeadLetterReason, DecodedRecord, FunctionApi,
    GatewayApi, OfferOutcome, PeerApi, RecordExchangeApi, SharedSessionApi, StoredKeysApi, UndecodableReason,
    WorkerApi,
};
use fogfun::mqtt::listener::ListenerConfig;
use fogfun::mqtt::listener::io::{ClientRoute, ListenerInput, SocketCommand};
use fogfun::state::base::BaseError;
use fogfun::state::{epoch::Epoch, key::Key, value::Envelope};
use fogfun_core::admin::{AlarmKind, Counter};

/// The input has parts between `FE FF`. The first byte of each has the client in its two lowest bits, then a
/// bit to reconnect, a bit to restart the listener, and the seconds to wait. The client sends the rest.
pub fn run(data: &[u8]) {
    let mut worker = Worker::default();
    let mut now = Instant::from_secs(1);
    let mut listener = worker.start(now);
    let mut clients = [None; 4];
    let mut opened = 0;
    let mut rest = data;
    while !rest.is_empty() {
        let end = rest.windows(2).position(|pair| pair == b"\xfe\xff").unwrap_or(rest.len());
        let (&action, bytes) = rest[..end].split_first().unwrap_or((&0, &[]));
        rest = rest.get(end + 2..).unwrap_or_default();
        now += Duration::from_secs((action >> 4).into());
        if action & 8 != 0 {
            listener = worker.start(now);
            clients = [None; 4];
        }
        let client = &mut clients[usize::from(action & 3)];
        worker.inputs.extend(
            client.take_if(|_| action & 4 != 0).map(|connection| ListenerInput::Closed { connection }),
        );
        let connection = *client.get_or_insert_with(|| {
            opened += 1;
            let connection = ConnectionNumber(opened);
            let peer = ([10, 0, 0, 1], 1).into();
            worker.inputs.push(ListenerInput::Opened {
                connection,
                peer,
                reached: now,
                route: ClientRoute::Direct,
            });
            connection
        });
        worker.inputs.push(ListenerInput::Received { connection, bytes: Bytes::copy_from_slice(bytes) });
        worker.serve(now, &mut *listener);
    }
}

#[derive(Default)]
struct Worker {
    stored: BTreeMap<Vec<u8>, Vec<u8>>,
    inputs: Vec<ListenerInput>,
}

impl Worker {
    fn start(&mut self, now: Instant) -> Box<dyn Connector> {
        let stored = Vec::new();
        let start = SessionStart::Resume;
        let opening = ConnectorStart {
            stored,
            first_waiting: None,
            start,
            identity: 1,
            memory_bytes: 1 << 20,
            late: embassy_time::Duration::MIN,
            seed: 1,
            module: &Arc::default(),
        };
        let config =
            ListenerConfig { memory_bytes: 1 << 20, stored_bytes_max: 1 << 16, ..Default::default() };
        let mut listener = Arc::new(config).open(now, opening);
        self.serve(now, &mut *listener);
        listener
    }

    fn serve(&mut self, now: Instant, listener: &mut dyn Connector) {
        while !self.inputs.is_empty() {
            listener.handle_driver_message(&DriverMessage::new(std::mem::take(&mut self.inputs)), self);
            listener.flush(now, self);
        }
    }
}

impl WorkerApi for Worker {
    fn accept(&mut self, _: Result<DecodedRecord<'_>, UndecodableReason>, _: &dyn Fn() -> Envelope) {}

    fn offer(&mut self, _: DecodedRecord<'_>) -> OfferOutcome {
        OfferOutcome::Accepted
    }

    fn dead_letter(&mut self, _: Envelope, _: DeadLetterReason) {}

    fn event(&mut self, _: AlarmKind, _: &str) {}

    fn count(&mut self, _: Counter) {}

    fn send_after_commit(&mut self, _: DriverMessage) {}

    fn send_now(&mut self, message: DriverMessage) {
        for output in message.get::<Vec<SocketCommand>>().unwrap() {
            self.inputs.extend(match *output {
                SocketCommand::Admit { connection, .. } => {
                    Some(ListenerInput::Admitted { connection, is_login_right: true })
                }
                SocketCommand::Drain { connection } => Some(ListenerInput::Drained { connection }),
                _ => None,
            });
        }
    }

    fn peer(&mut self) -> &mut dyn PeerApi {
        unreachable!()
    }

    fn keys(&mut self) -> &mut dyn StoredKeysApi {
        self
    }

    fn functions(&mut self) -> &mut dyn FunctionApi {
        unreachable!()
    }

    fn posts(&mut self) -> &mut dyn RecordExchangeApi {
        self
    }

    fn gateway(&mut self) -> &mut dyn GatewayApi {
        unreachable!()
    }

    fn shared(&mut self) -> &mut dyn SharedSessionApi {
        unreachable!("it shares no session")
    }
}

impl StoredKeysApi for Worker {
    fn remember(&mut self, _: &Key<'_>, _: &[u8]) -> Vec<u8> {
        Vec::new()
    }

    fn recall(&self, _: &[u8], _: &[u8], _: usize) -> Vec<(Vec<u8>, Vec<u8>)> {
        Vec::new()
    }

    fn write(&mut self, key: Vec<u8>, value: Option<Vec<u8>>) {
        assert!(Key::decode(&key).is_some() && key.len() <= 511, "the base takes no key {key:?}");
        match value {
            Some(value) => self.stored.insert(key, value),
            None => self.stored.remove(&key),
        };
    }

    fn read(&self, key: &[u8]) -> Result<Option<Vec<u8>>, BaseError> {
        Ok(self.stored.get(key).cloned())
    }

    fn scan(
        &self,
        prefix: &[u8],
        after: &[u8],
        visit: &mut dyn FnMut(&[u8], &[u8]) -> ControlFlow<()>,
    ) -> Result<(), BaseError> {
        let all = self.stored.range(prefix.max(after).to_vec()..).filter(|(key, _)| after < &key[..]);
        let _ =
            all.take_while(|(key, _)| key.starts_with(prefix)).try_for_each(|(key, value)| visit(key, value));
        Ok(())
    }
}

impl RecordExchangeApi for Worker {
    fn post(&mut self, _: ConnectorIndex, _: TypedValue) {}

    fn notify(&mut self, _: ConnectorNotice) {}

    fn commit(&mut self) {}

    fn uncommitted(&self) -> Option<Epoch> {
        None
    }

    fn await_commit(&mut self) -> Option<Epoch> {
        None
    }

    fn is_intake_open(&self) -> bool {
        true
    }

    fn has_room(&self) -> bool {
        true
    }
}
