//! A node with a class of meters, its broker, and the shell of its [`FieldRefresh`].

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use fogfun_core::admin::objects::{
    Class, Declarations, ExpectedValue, ObjectAnswer, ObjectAsk, ObjectRequest,
};
use fogfun_core::admin::{AdminReply, AdminRequest};
use fogfun_core::value::key_group::Placement;
use fogfun_module::{Application, Module, REVIEW_MARK};
use fogfun_mqtt::fake_broker::BrokerSettings;
use fogfun_objects::refresh::{
    FieldRefresh, RefreshInput, RefreshIoRequest, RefreshIoResponse, RefreshOutput, RetainedValues,
};
use fogfun_objects::{App, State, function};

use crate::io::ConnectorIndex;
use crate::tests::bench::{Bench, limits};
use crate::tests::linked::{Linked, application, status};

pub(super) struct Home {
    pub(super) linked: Linked,
    pub(super) refresh: FieldRefresh,
    pub(super) classes: BTreeMap<String, Class>,
    /// The payload of each topic that the broker retains.
    pub(super) retained: BTreeMap<String, String>,
    pub(super) refuses_reads: bool,
    /// Whether the objects answer each request with an error.
    pub(super) objects_fail: bool,
    /// How often the node has tried to read the retained values since its start.
    pub(super) reads: usize,
    pub(super) warnings: usize,
    heard: Records,
    broker_keys: &'static str,
}

/// Topics and payloads, in the order of their arrival.
pub(super) type Records = Vec<(String, String)>;

/// The versions of the class. In the first, `total` is not an entity, and `added` does not exist.
#[derive(Clone, Copy, PartialEq, Debug)]
pub(super) enum Version {
    First,
    Sensors,
    UpTo25,
    UpTo30,
}

macro_rules! meter {
    ([$($assigned:ident),*] $($fields:tt)*) => {{
        #[derive(Default, State)]
        struct Meter {
            #[publish("m/last")]
            #[home_assistant(name = "last")]
            last: i64,
            $($fields)*
        }
        #[function("test/meter")]
        impl Meter {
            #[on("in/{id}")]
            fn reading(&mut self, value: i64) {
                self.last = value;
                $(self.$assigned = value;)*
            }
        }
        App::new("test").with::<Meter>()
    }};
}

macro_rules! with_controls {
    ($max:tt) => {
        meter! { [total, added]
            #[publish("m/{id}/total", settable)] #[home_assistant(discovery(max = $max))] total: i64,
            #[publish("m/{id}/limit", settable)] #[home_assistant(discovery(max = $max))] limit: Option<i64>,
            #[publish("m/{id}/added")] #[home_assistant(unit = "L")] added: i64,
        }
    };
}

impl Version {
    pub(super) fn app(self) -> App {
        match self {
            Self::First => meter! { [total]
                #[publish("m/{id}/total")] total: i64,
                #[publish("m/{id}/limit")] #[home_assistant(unit = "L")] limit: Option<i64>,
            },
            Self::Sensors => meter! { [total, added]
                #[publish("m/{id}/total")] #[home_assistant(unit = "L")] total: i64,
                #[publish("m/{id}/limit")] #[home_assistant(unit = "L")] limit: Option<i64>,
                #[publish("m/{id}/added")] #[home_assistant(unit = "L")] added: i64,
            },
            Self::UpTo25 => with_controls!(25),
            Self::UpTo30 => with_controls!(30),
        }
    }
}

impl Home {
    /// Starts a node, and lets it come to rest.
    pub(super) fn new(app: App, broker_keys: &'static str) -> Self {
        let (application, classes) = link(app, broker_keys);
        let bench = Bench::with_application(1, limits(), application);
        let mut home = Self {
            refresh: FieldRefresh::new(bench.now, &bench.application).unwrap(),
            linked: Linked::at(BrokerSettings::default(), bench),
            classes,
            retained: BTreeMap::new(),
            refuses_reads: false,
            objects_fail: false,
            reads: 0,
            warnings: 0,
            heard: Vec::new(),
            broker_keys,
        };
        home.on_connected();
        home.rest();
        home
    }

    /// Crashes the node, and starts it with this code.
    pub(super) fn restart(&mut self, app: App, workers: usize) {
        (self.linked.bench.application, self.classes) = link(app, self.broker_keys);
        self.linked.restart(workers);
        self.refresh = FieldRefresh::new(self.linked.bench.now, &self.linked.bench.application).unwrap();
        self.reads = 0;
        self.on_connected();
        while self.step() {}
    }

    /// Has the broker lose its sessions and its retained values.
    pub(super) fn forget(&mut self) {
        self.linked.cut();
        for client_id in &self.linked.client_ids {
            self.linked.broker.lose_session(self.linked.bench.now, client_id);
        }
        self.retained.clear();
        self.linked.reconnect();
        self.on_connected();
    }

    /// Breaks the node's connections, and lets it return to its sessions.
    pub(super) fn reconnect(&mut self) {
        self.linked.cut();
        self.linked.reconnect();
        self.on_connected();
    }

    /// Lets the stored announcements expire. The node must restart afterwards.
    pub(super) fn pass_40_days(&mut self) {
        self.linked.cut();
        self.linked.bench.pass_time(Duration::from_hours(24 * 40));
        for _ in 0..20 {
            self.linked.bench.commit();
            self.linked.bench.fold();
        }
        self.linked.uncut();
    }

    pub(super) fn publish(&mut self, topic: &str, payload: &str) -> Records {
        self.linked.publish(topic, payload.to_owned());
        self.rest()
    }

    pub(super) fn correct(&mut self, id: &str, state: &str, text: &str) {
        let request = ObjectRequest::Correct {
            state: state.to_owned(),
            text: Some(text.to_owned()),
            expected: ExpectedValue::Any,
        };
        self.ask_object(id, request);
    }

    pub(super) fn ask_object(&mut self, id: &str, request: ObjectRequest) {
        let asks = vec![ObjectAsk { id: id.to_owned(), request }];
        self.ask(&AdminRequest::Objects { function_type: "test/meter".to_owned(), asks });
    }

    /// Lets the node come to rest. Returns what it has published since it was last at rest.
    pub(super) fn rest(&mut self) -> Records {
        self.wait(4);
        std::mem::take(&mut self.heard)
    }

    pub(super) fn wait(&mut self, seconds: u64) {
        for _ in 0..seconds {
            self.linked.wait(Duration::from_secs(1));
            while self.step() {}
        }
        self.listen();
    }

    /// Carries out one output of the refresh. Returns whether there was one.
    pub(super) fn step(&mut self) -> bool {
        match self.refresh.poll_output(self.linked.bench.now) {
            Some(RefreshOutput::Request(request)) => self.respond(request),
            Some(RefreshOutput::Warning(_)) => self.warnings += 1,
            None => return false,
        }
        true
    }

    pub(super) fn respond(&mut self, request: RefreshIoRequest) {
        let response = match request {
            RefreshIoRequest::Declarations => RefreshIoResponse::Declarations(self.classes.clone()),
            RefreshIoRequest::Retained(_, filters) => self.read_retained(&filters),
            RefreshIoRequest::Admin(request) if *request == AdminRequest::Status => {
                RefreshIoResponse::Status(Box::new(status(&mut self.linked)))
            }
            RefreshIoRequest::Admin(request) => RefreshIoResponse::Admin(self.ask(&request)),
        };
        self.refresh.handle_input(self.linked.bench.now, RefreshInput::Response(response));
    }

    fn read_retained(&mut self, filters: &[String]) -> RefreshIoResponse {
        self.reads += 1;
        if self.refuses_reads {
            return RefreshIoResponse::Failed("not authorised".to_owned());
        }
        self.listen();
        let mut values = RetainedValues::default();
        for (topic, payload) in &self.retained {
            let matches = |filter: &String| {
                filter
                    .split('/')
                    .zip(topic.split('/'))
                    .all(|(wanted, level)| wanted == "+" || wanted == level)
            };
            if filters.iter().any(matches) {
                values.insert(topic.as_bytes(), payload.as_bytes());
            }
        }
        RefreshIoResponse::Retained(values)
    }

    pub(super) fn ask(&mut self, request: &AdminRequest) -> AdminReply {
        if self.objects_fail
            && let AdminRequest::Objects { asks, .. } = request
        {
            let refusal = |_| ObjectAnswer { error: Some("it failed".to_owned()), ..ObjectAnswer::default() };
            return AdminReply::Objects { answers: asks.iter().map(refusal).collect() };
        }

        let bench = &mut self.linked.bench;
        let mut replies = Vec::new();
        for worker in request.workers(Placement::new(bench.workers.len())) {
            let at_once = bench.ask_worker(worker.0, request.clone());
            bench.live();
            replies.push(at_once.or_else(|| bench.answer()).unwrap());
        }
        request.merge(replies)
    }

    fn on_connected(&mut self) {
        for index in 0..self.linked.bench.application.at_brokers.len() {
            self.refresh.handle_input(self.linked.bench.now, RefreshInput::Connected(ConnectorIndex(index)));
        }
    }

    fn listen(&mut self) {
        for publish in self.linked.heard.drain(..) {
            let [topic, payload] =
                [publish.topic, publish.payload].map(|it| String::from_utf8(it.into()).unwrap());
            if topic.starts_with("m/") || topic.ends_with("/config") {
                self.retained.insert(topic.clone(), payload.clone());
                self.heard.push((topic, payload));
            }
        }
        self.retained.retain(|_, payload| !payload.is_empty());
    }
}

/// Leaves out the announcements.
pub(super) fn values(records: impl IntoIterator<Item = (String, String)>) -> Records {
    records.into_iter().filter(|(topic, _)| topic.starts_with("m/")).collect()
}

fn link(app: App, broker_keys: &str) -> (Arc<Application>, BTreeMap<String, Class>) {
    let module = Module::from(app);
    let printed = module.built_in().objects.unwrap();
    let review: serde_json::Value =
        serde_json::from_str(printed.rsplit_once(REVIEW_MARK).unwrap().1).unwrap();
    let declarations: Declarations = serde_json::from_str(review["declarations"].as_str().unwrap()).unwrap();
    let broker = format!("kind: fogfun.mqtt.v1/broker\nspec: {{address: 'mqtt://broker'{broker_keys}}}\n");
    (application(&module.with_wiring(&broker), module), declarations.objects)
}
