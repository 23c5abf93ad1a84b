//! Finds, probes and calls the [replicas](fogfun_http::replicas) of a module's programs.
//!
//! One task for each URL looks its host up, and one for each replica probes it. They end with the client.
//! The [`Roster`] makes all decisions.
//!
//! The replica applies the endpoint's timeouts. So the node gives a call up only when the replica stops
//! answering probes, or when something between them has swallowed the call.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::rc::{Rc, Weak};
use std::sync::Arc;
use std::time::{Duration, Instant};

use fogfun_core::admin::{AlarmKind, EventText, ReplicaStatus};
use fogfun_core::remote::call::{Call, CallFailure, CallOutcome, EndpointIndex};
use fogfun_core::remote::config::{EndpointConfig, Transport};
use fogfun_core::remote::program::ProcessIndex;
use fogfun_core::remote::url::{Server, Url};
use fogfun_engine::Delivery;
use fogfun_http::client::Failure;
use fogfun_http::replicas::roster::{Dispatch, ReplicaNumber, Roster};
use fogfun_http::replicas::{ReplicaSettings, wire};
use fogfun_module::Specification;
use fogfun_process::clock;
use fogfun_worker::io::Broadcast;
use smol::Timer;
use smol::channel::{Receiver, Sender};

use super::{Route, Shared, exchange};
use crate::connections::dial;
use crate::connections::timeout::timeout;
use crate::event::Event;

pub(super) struct Replicas {
    shared: Rc<Shared>,
    settings: Arc<ReplicaSettings>,
    endpoints: Vec<Arc<EndpointConfig>>,
    route: Route,
    roster: RefCell<Roster>,
    peers: RefCell<BTreeMap<ReplicaNumber, Rc<Peer>>>,
    /// Whether a call has failed in a way after which the workers wait to hear that the program serves.
    owes_notice: Cell<bool>,
}

/// The way to one replica.
struct Peer {
    number: ReplicaNumber,
    /// The URL as the user has named it, which a proxy may need to know.
    named: Url,
    /// That URL with one address of its host.
    url: Url,
    answered: Cell<Option<Instant>>,
    /// Closes when the replica has left a probe unanswered, which moves its calls.
    silence: RefCell<(Sender<()>, Receiver<()>)>,
}

/// Counts an attempt as in flight, until it ends or is dropped.
struct InFlight<'a> {
    roster: &'a RefCell<Roster>,
    number: ReplicaNumber,
}

impl Replicas {
    /// Returns `None` unless the module's programs run as replicas.
    pub(super) fn start(shared: &Rc<Shared>, module: &Specification) -> Option<Rc<Self>> {
        let settings = module.replicas.clone()?;
        let first = module.endpoints.iter().position(|endpoint| endpoint.is_program())?;
        // The workers bound the calls, and each endpoint has its own timeouts.
        let transport = Transport {
            read: None,
            write: None,
            pool_size: u16::MAX,
            pool_ttl: IDLE_TIME_MAX,
            ..module.endpoints[first].transport.clone()
        };
        let replicas = Rc::new(Self {
            shared: Rc::clone(shared),
            settings,
            endpoints: module.endpoints.iter().map(|endpoint| Arc::clone(&endpoint.config)).collect(),
            route: Route::new(EndpointIndex(first), transport),
            roster: RefCell::default(),
            peers: RefCell::default(),
            owes_notice: Cell::new(false),
        });
        for url in &replicas.settings.urls {
            shared.spawn(follow_name(Rc::downgrade(&replicas), url.clone()));
        }
        Some(replicas)
    }

    pub(super) async fn call(&self, call: &Call) -> CallOutcome {
        let config = &self.endpoints[call.endpoint.0];
        let since = Instant::now();
        while self.roster.borrow().is_searching(clock::now()) && since.elapsed() < config.transport.connect {
            Timer::after(POLL_INTERVAL).await;
        }
        let mut dispatch = Dispatch::new(call.trial);
        let outcome = loop {
            let chosen = self.roster.borrow_mut().begin(clock::now(), &mut dispatch);
            let Some(number) = chosen else { break self.roster.borrow().give_up(clock::now(), dispatch) };
            let _in_flight = InFlight { roster: &self.roster, number };
            let peer = Rc::clone(&self.peers.borrow()[&number]);
            let Some(outcome) = self.attempt(&peer, call, &config.transport).await else { continue };
            let ended = self.roster.borrow_mut().end(clock::now(), &mut dispatch, outcome, &config.retry);
            if let Some(outcome) = ended {
                break outcome;
            }
        };
        if matches!(outcome, CallOutcome::Failed { .. }) {
            self.owes_notice.set(true);
        }
        outcome
    }

    pub(super) fn status(&self) -> Vec<ReplicaStatus> {
        self.roster.borrow().status(clock::now())
    }

    /// Returns `None` if the replica is down.
    async fn attempt(&self, peer: &Peer, call: &Call, transport: &Transport) -> Option<CallOutcome> {
        let bytes_max = call.reply_bytes_max.unwrap_or(transport.payload_bytes_max).max(TEXT_BYTES_MAX);
        let time_max = transport.connect + transport.call.saturating_mul(TIMEOUTS_MAX);
        let late = || Failure::new(CallFailure::TimedOut, format!("no answer within {time_max:?}"));
        let silence = peer.silence.borrow().1.clone();
        let silent = async {
            let _closed = silence.recv().await;
            None
        };
        let asked = async { Some(timeout(time_max, self.ask(peer, Some(call), bytes_max)).await) };
        match smol::future::or(asked, silent).await?.unwrap_or_else(|| Err(late())) {
            Ok(outcome) => Some(outcome),
            Err(Failure { kind: CallFailure::Unreachable, text }) => {
                self.on_down(peer, &text);
                None
            }
            Err(Failure { kind, text }) => Some(CallOutcome::Failed { failure: kind, text }),
        }
    }

    /// Sends a call, or without one a probe. A refusal counts as `Unreachable`.
    async fn ask(&self, peer: &Peer, call: Option<&Call>, bytes_max: usize) -> Result<CallOutcome, Failure> {
        let request = || wire::request(&self.settings.credentials, &peer.named, call);
        let response = exchange::fetch(&self.shared, &self.route, &peer.url, &request, bytes_max).await?;
        peer.answered.set(Some(Instant::now()));
        wire::read_response(&response).map_err(|why| Failure::new(CallFailure::Unreachable, why))
    }

    async fn probe(&self, peer: &Peer) {
        let began = Instant::now();
        match timeout(PROBE_TIME_MAX, self.ask(peer, None, TEXT_BYTES_MAX)).await {
            Some(Ok(_)) => self.on_up(peer),
            Some(Err(failure)) => {
                self.on_down(peer, &failure.text);
                // A machine without power can also show as an error, while its calls still wait.
                peer.move_calls_unless_answered(began);
            }
            None => {
                if peer.move_calls_unless_answered(began) {
                    self.on_down(peer, &format!("no answer within {PROBE_TIME_MAX:?}"));
                }
            }
        }
    }

    fn on_up(&self, peer: &Peer) {
        if self.roster.borrow_mut().on_up(peer.number) {
            log::info!("the replica {} serves", peer.url);
        }
        if self.roster.borrow().has_usable(clock::now()) && self.owes_notice.take() {
            for (index, _) in self.endpoints.iter().enumerate().filter(|(_, config)| config.is_program()) {
                let endpoint = EndpointIndex(index);
                for news in
                    [Broadcast::ReplicaAnswers(endpoint), Broadcast::Serving(endpoint, ProcessIndex(0))]
                {
                    self.shared.inbox.push(Event::Deliver(Delivery::EveryWorker(news)));
                }
            }
        }
    }

    fn on_down(&self, peer: &Peer, why: &str) {
        if self.roster.borrow_mut().on_down(clock::now(), peer.number, why) {
            let text = EventText::about(format_args!("{}", peer.url), why);
            self.shared.inbox.push(Event::Alarm { kind: AlarmKind::ReplicaDown, text });
        }
    }

    fn add(self: &Rc<Self>, named: &Url, url: Url) -> ReplicaNumber {
        let number = self.roster.borrow_mut().add(url.to_string());
        let silence = RefCell::new(smol::channel::bounded(1));
        let peer = Rc::new(Peer { number, named: named.clone(), url, answered: Cell::default(), silence });
        self.peers.borrow_mut().insert(number, Rc::clone(&peer));
        self.shared.spawn(keep_probing(Rc::downgrade(self), peer));
        number
    }
}

impl Peer {
    /// Returns whether the replica has been silent `since`. A probe may only have waited behind large calls.
    fn move_calls_unless_answered(&self, since: Instant) -> bool {
        let is_silent = self.answered.get().is_none_or(|answered| answered < since);
        if is_silent {
            self.silence.replace(smol::channel::bounded(1));
        }
        is_silent
    }
}

impl Drop for InFlight<'_> {
    fn drop(&mut self) {
        self.roster.borrow_mut().leave(self.number);
    }
}

/// Keeps one replica in the roster for each address of a URL's host.
async fn follow_name(replicas: Weak<Replicas>, named: Url) {
    let mut known = BTreeMap::<Url, ReplicaNumber>::new();
    loop {
        let urls = by_address(&named).await;
        let Some(replicas) = replicas.upgrade() else { return };
        for (_, number) in known.extract_if(.., |url, _| !urls.contains(url)) {
            replicas.roster.borrow_mut().retire(number);
        }
        for url in urls {
            known.entry(url.clone()).or_insert_with(|| replicas.add(&named, url));
        }
        drop(replicas);
        Timer::after(LOOKUP_INTERVAL).await;
    }
}

/// Returns a URL for each address of the host. The URL stays as it is if a certificate must name the host, or
/// if the host is unknown, which its probe then reports.
async fn by_address(named: &Url) -> Vec<Url> {
    let (Server::Tcp { host, port }, false) = (&named.server, named.tls) else { return vec![named.clone()] };
    let mut addresses: Vec<IpAddr> =
        dial::resolve(host, *port).await.unwrap_or_default().iter().map(|address| address.ip()).collect();
    // A machine with both kinds of address is one replica.
    if addresses.iter().any(IpAddr::is_ipv4) {
        addresses.retain(IpAddr::is_ipv4);
    }
    if addresses.is_empty() {
        return vec![named.clone()];
    }
    addresses.sort_unstable();
    let with =
        |ip: &IpAddr| Url { server: Server::Tcp { host: ip.to_string(), port: *port }, ..named.clone() };
    addresses.iter().take(ADDRESSES_MAX).map(with).collect()
}

async fn keep_probing(replicas: Weak<Replicas>, peer: Rc<Peer>) {
    while let Some(replicas) = replicas.upgrade() {
        if replicas.roster.borrow_mut().remove_if_done(peer.number) {
            replicas.peers.borrow_mut().remove(&peer.number);
            return;
        }
        replicas.probe(&peer).await;
        drop(replicas);
        Timer::after(PROBE_INTERVAL).await;
    }
}

/// Together, these two bound how long the calls of a machine without power wait.
const PROBE_INTERVAL: Duration = Duration::from_millis(500);
const PROBE_TIME_MAX: Duration = Duration::from_secs(1);
/// Chosen: shorter than the start of a replica on a small board.
const LOOKUP_INTERVAL: Duration = Duration::from_secs(2);
const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// Shorter than a replica keeps an idle connection.
const IDLE_TIME_MAX: Duration = Duration::from_secs(7);
/// How many timeouts a call may take at a replica: it waits for a suspect, is interrupted, and is repeated.
const TIMEOUTS_MAX: u32 = 3;
/// The longest refusal or error, including a proxy's page.
const TEXT_BYTES_MAX: usize = 16 * 1024;
/// The replicas behind one name. Chosen: more than a node has calls in flight on a small board.
const ADDRESSES_MAX: usize = 64;
