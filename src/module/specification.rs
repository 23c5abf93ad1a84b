//! Parses a `module.yaml`: passes each document to the reader of its kind, then checks across documents.
//!
//! Parsing is pure. The caller supplies one function for the environment, and another through which
//! [`Specification::with_files`] reads files.

use std::cell::RefCell;
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use fogfun_core::limits::PUBLISH_RESERVE_BYTES;
use fogfun_core::remote::config::ServedTypes;
use fogfun_core::value::credentials::Secret;
use fogfun_mqtt::client::metrics::status_topic;
use fogfun_mqtt::config::{BrokerConfig, EgressConfig, PatternLevel, Role};

use super::board::BoardProfile;
use super::error::{ErrorCollector, LoadErrors, PLAYGROUND_ADDRESS_VARIABLE, SourceFile, Span};
use super::fields::{self, MappingReader};
use super::kinds::{
    KINDS, Specification, TIME_KIND, TimeSettings, kind_names, merge_wiring, read_zone_file, share_broker,
    twice,
};
use super::protocols::PROTOCOLS;
use super::settings::{FileUse, ReferencedFile};
use super::yaml::{self, Value, Yaml};
use super::{endpoint, plug_in, suggest, translate};

/// How long a call may wait at a breakpoint. Chosen: longer than debugging one call takes.
const BREAKPOINT_TIME_MAX: Duration = Duration::from_secs(3600);

impl Specification {
    /// Reads a `module.yaml`. Paths in it are relative to the directory of `file_name`.
    pub fn parse(
        file_name: &str,
        text: &str,
        environment: &dyn Fn(&str) -> Option<String>,
    ) -> Result<Self, LoadErrors> {
        let source = Arc::new(SourceFile::new(file_name, text));
        let mut errors = ErrorCollector::new(Arc::clone(&source));
        errors.time_zone = environment("TZ");
        errors.playground_address = environment(PLAYGROUND_ADDRESS_VARIABLE).filter(|text| !text.is_empty());
        let time = TimeSettings::from_system(errors.time_zone.as_deref());
        let mut module = Self { source, time, ..Self::default() };

        let variables = RefCell::new(Vec::new());
        let noted = |name: &str| {
            let value = environment(name)?;
            variables.borrow_mut().push(value.clone());
            Some(value)
        };
        let mut documents = yaml::read(text, Some(&noted), &mut errors);
        errors.variables = variables.into_inner();

        merge_wiring(text, &mut documents, &mut errors);
        share_broker(&mut documents, &mut errors);
        if documents.is_empty() {
            let help = "for example a document of kind `fogfun.mqtt.v1/ingress`".to_owned();
            errors.add_if_first(Span::NOWHERE, "the file is empty", help);
        }

        if let [only] = documents.as_slice()
            && translate::is_old_form(only)
        {
            documents = translate::modern(only, &mut errors);
        }
        for protocol in PROTOCOLS {
            protocol.adjust(&mut documents, &mut errors);
        }

        // Schedules need the module's time zone, wherever its document is in the file.
        let is_of_time = |document: &&Yaml| document.find("kind").and_then(Yaml::text) == Some(TIME_KIND);
        let (of_time, others): (Vec<_>, Vec<_>) = documents.iter().partition(is_of_time);
        for document in of_time.into_iter().chain(others) {
            module.read(document, &mut errors);
        }

        module.share_sessions(&documents, &mut errors);
        module.share_outboxes(&documents);

        module.check_ids(&mut errors);
        module.check_entities(&mut errors);
        module.check_echoes(&mut errors);
        module.gather_at_listener(&mut errors);
        module.warn_of_assumed_window(&mut errors);
        module.warn_of_unused_expiry(&mut errors);
        module.check_results_for_sites(&[], &mut errors);
        module.choose_reporters(&documents, &mut errors);
        module.check_client_ids(&mut errors);
        module.check_ports(&mut errors);
        module.check_endpoints(&mut errors);
        module.check_processes(&mut errors);

        let declared = module.declared();
        for protocol in PROTOCOLS {
            protocol.check(&declared, &mut errors);
        }

        module.warnings = errors.take_warnings();
        // Use the default board until `with_board`. Its warnings are discarded, since it may not apply.
        let unheard = &mut ErrorCollector::new(Arc::clone(&module.source));
        module.fit_endpoints(&BoardProfile::default(), unheard);
        errors.finish(module)
    }

    /// Makes the Home Assistant entities at the metrics broker use the status topic of `node` as their
    /// availability topic.
    #[must_use]
    pub fn with_node_name(mut self, node: &str) -> Self {
        let Some(metrics) = &self.metrics else { return self };
        for session in self.at_brokers.iter_mut().chain(&mut self.at_listener) {
            if session.broker.place() != metrics.broker.place() {
                continue;
            }
            let Role::Egress(egress) = &mut Arc::make_mut(&mut session.config).role else { continue };
            for entity in &mut egress.home_assistant {
                entity.availability_topic = Some(status_topic(metrics.config.root, node));
            }
        }
        self
    }

    /// Lets a call of a program wait at a breakpoint, unless the endpoint has its own timeouts.
    pub fn allow_breakpoints(&mut self) {
        for endpoint in &mut self.endpoints {
            let has_timeouts = ["transport", "timeouts"].iter().any(|key| endpoint.explicit(key).is_some());
            if endpoint.is_program() && !has_timeouts {
                Arc::make_mut(&mut endpoint.config).transport.call = BREAKPOINT_TIME_MAX;
            }
        }
    }

    /// Fills in the board's defaults, and checks the settings against the board's limits.
    pub fn with_board(mut self, board: &BoardProfile) -> Result<Self, LoadErrors> {
        let mut errors = ErrorCollector::new(Arc::clone(&self.source));
        for session in &mut self.at_brokers {
            if session.explicit("receiveMaximum").is_none() {
                Arc::make_mut(&mut session.config).receive_maximum = board.session_receive_maximum();
            }
            if session.explicit("packetBytesMax").is_none() {
                Arc::make_mut(&mut session.config).packet_bytes_max = board.packet_bytes_max;
            }

            // A shared outbox has the keep-alive of its egresses, which report it.
            if !session.is_shared_outbox() {
                check_keep_alive(session.keep_alive, session.place(&["keepAlive", "id"]), board, &mut errors);
            }

            if matches!(session.role, Role::Egress(_)) {
                continue;
            }
            let reserve = u64::from(session.packet_bytes_max.min(PUBLISH_RESERVE_BYTES));
            let share = board.worker_account_bytes() / 2;
            if share < u64::from(session.receive_maximum) * reserve {
                let message = format!(
                    "`receiveMaximum` {} × {reserve} bytes exceeds half of a worker's memory ({share} bytes); \
                     lower it to {}",
                    session.receive_maximum,
                    share / reserve
                );
                errors.add(session.place(&["id"]), message, None);
            }
        }

        if let Some(metrics) = &self.metrics {
            check_keep_alive(metrics.keep_alive, metrics.place(&["keepAlive"]), board, &mut errors);
        }
        self.fit_listener(board, &mut errors);
        self.fit_endpoints(board, &mut errors);
        self.warnings.extend(errors.take_warnings());
        errors.finish(self)
    }

    /// Reads the passwords and time zones, and checks that the TLS files are readable.
    pub fn with_files(mut self, read: &dyn Fn(&Path) -> io::Result<Vec<u8>>) -> Result<Self, LoadErrors> {
        let mut errors = ErrorCollector::new(Arc::clone(&self.source));
        for session in &mut self.at_brokers {
            if let Some(password) = read_password(&session.files, read, &mut errors) {
                Arc::make_mut(&mut session.config).password = Some(password);
            }
        }
        if let Some(metrics) = &mut self.metrics
            && let Some(password) = read_password(&metrics.files, read, &mut errors)
        {
            Arc::make_mut(&mut metrics.config).password = Some(password);
        }
        self.check_files_of_listener(read, &mut errors);
        for endpoint in &mut self.endpoints {
            endpoint::read_files(endpoint, read, &mut errors);
        }
        self.others.iter().chain(&self.gateway).for_each(|other| other.check_files(read, &mut errors));
        self.others.iter_mut().for_each(|other| read_zone_file(other, read, &mut errors));
        self.warnings.extend(errors.take_warnings());
        errors.finish(self)
    }

    /// Reads only the files that calls to remote functions need.
    pub fn with_files_of_endpoints(
        mut self,
        read: &dyn Fn(&Path) -> io::Result<Vec<u8>>,
    ) -> Result<Self, LoadErrors> {
        let mut errors = ErrorCollector::new(Arc::clone(&self.source));
        self.endpoints.iter_mut().for_each(|endpoint| endpoint::read_files(endpoint, read, &mut errors));
        errors.finish(self)
    }

    fn read(&mut self, document: &Yaml, errors: &mut ErrorCollector) {
        let Some(mut fields) = MappingReader::new(document, "a document", errors) else {
            return;
        };
        if let Some(place) = fields.key_place("version")
            && fields.key_place("kind").is_none()
        {
            let help = "one document with `version`, or documents with `kind` and `spec`".to_owned();
            errors.add(place, "a legacy module must be the only document in its file", help);
            return;
        }

        let kind = fields.required("kind", "fogfun.mqtt.v1/ingress");
        let spec = fields.required("spec", "{…}");
        if kind.and_then(Yaml::text).is_some_and(plug_in::is_fogfuns) {
            fields.finish(errors);
        } else {
            fields.finish_leniently(document_hint, errors);
        }

        let Some(kind_node) = kind else { return };
        let Some(kind) = fields::type_name(kind_node, errors) else {
            return;
        };
        if let Some((message, help)) = translate::refusal(kind.as_str(), spec) {
            errors.add(kind_node.place, message, help);
            return;
        }
        let kind = kind.as_str();
        let names = kind_names();
        if plug_in::defines(kind, &names) {
            plug_in::report_kind(kind, kind_node.place, errors);
            return;
        }
        if !names.contains(&kind) {
            errors.add(kind_node.place, format!("unknown kind `{kind}`"), suggest::help(kind, names));
            return;
        }

        let Some(spec) = spec.filter(|spec| spec.value != Value::Broken) else { return };
        if let Some(known) = KINDS.iter().find(|known| known.name == kind) {
            (known.read)(spec, self, errors);
        } else if let Some(protocol) = PROTOCOLS.iter().find(|protocol| protocol.kinds().contains(&kind))
            && let Some(read) = protocol.read(kind, spec, errors)
        {
            self.add(kind, read, errors);
        }
    }

    fn check_ids(&self, errors: &mut ErrorCollector) {
        let ids = self.ids();
        for (index, (id, place)) in ids.iter().enumerate() {
            for (_, first) in ids.iter().take(index).filter(|(earlier, _)| earlier == id) {
                twice(*place, "the id", id.as_str(), *first, errors);
            }
        }
    }

    /// Rejects duplicate client ids: a broker disconnects a client when another connects with its id.
    fn check_client_ids(&self, errors: &mut ErrorCollector) {
        let address = |broker: &BrokerConfig| (broker.host.clone(), broker.port);
        let mut add_error = |place, who: String, client_id: &str| {
            let message = format!("{who} have the same client id `{client_id}` at the same broker");
            let help = "each would keep disconnecting the other at the broker";
            errors.add(place, message, help.to_owned());
        };
        for (index, session) in self.sessions().enumerate() {
            for earlier in self.sessions().take(index) {
                if earlier.name != session.name
                    && earlier.client_id == session.client_id
                    && address(&earlier.broker) == address(&session.broker)
                {
                    let who = format!("`{}` and `{}`", earlier.name, session.name);
                    add_error(session.place(&["clientId", "id"]), who, &session.client_id);
                }
            }
            if let Some(metrics) = &self.metrics
                && metrics.client_id.as_ref() == Some(&session.client_id)
                && address(&metrics.broker) == address(&session.broker)
            {
                let who = format!("the metrics and `{}`", session.name);
                add_error(metrics.place(&["clientId"]), who, &session.client_id);
            }
        }
    }

    /// Warns if `{name...}` matches the module's own results: the id `a/set` would publish to `a/set/set`.
    fn check_echoes(&self, errors: &mut ErrorCollector) {
        for ingress in &self.at_brokers {
            let Role::Ingress { subscriptions } = &ingress.role else { continue };
            for (subscription, node) in subscriptions.iter().zip(ingress.spec.items_of("topics")) {
                let pattern = &subscription.pattern;
                for egress in &self.at_brokers {
                    if let Role::Egress(EgressConfig { topic: Some(topic), .. }) = &egress.role
                        && matches!(pattern.levels.last(), Some(PatternLevel::Rest(Some(_))))
                        && egress.broker.place() == ingress.broker.place()
                        && pattern.captures(&topic.text).is_some()
                    {
                        let message = format!(
                            "this also receives what `{}` publishes to `{}`, which may loop",
                            egress.name, topic.text
                        );
                        let help = "capture a fixed number of levels, as in `…/{room}/{name}` with `id: '{room}/{name}'`";
                        errors.warn(node.find("topic").unwrap_or(node).place, message, help.to_owned());
                    }
                }
            }
        }
    }

    fn check_ports(&self, errors: &mut ErrorCollector) {
        for (index, (http, ours)) in self.declared_ports().enumerate() {
            for (earlier, theirs) in self.declared_ports().take(index) {
                let same_address =
                    ours.ip() == theirs.ip() || ours.ip().is_unspecified() || theirs.ip().is_unspecified();
                if same_address && ours.port() == theirs.port() {
                    let first = earlier.name();
                    let second = http.name();
                    let port = ours.port();
                    let message = format!("`{first}` and `{second}` listen on the same port {port}");
                    let help = format!("the first is in {}", errors.line(earlier.place(&["port"])));
                    errors.add(http.place(&["port"]), message, help);
                }
            }
        }
    }

    /// Checks that no function or namespace has two endpoints.
    fn check_endpoints(&self, errors: &mut ErrorCollector) {
        for (index, endpoint) in self.endpoints.iter().enumerate() {
            let mut earlier = self.endpoints.iter().take(index);
            let Some(earlier) = earlier.find(|earlier| earlier.functions == endpoint.functions) else {
                continue;
            };
            let (what, name) = match &endpoint.functions {
                ServedTypes::Function(function_type) => ("the function", function_type.as_str()),
                ServedTypes::Namespace(namespace) => ("the namespace", namespace.as_str()),
            };
            let help = format!("the first is in {}", errors.line(earlier.place(&["functions"])));
            let message = format!("{what} `{name}` has a second endpoint");
            errors.add(endpoint.place(&["functions"]), message, help);
        }
    }

    fn fit_endpoints(&mut self, board: &BoardProfile, errors: &mut ErrorCollector) {
        for endpoint in &mut self.endpoints {
            endpoint::fit(endpoint, board, errors);
        }
    }
}

/// Returns a hint for an optional StateFun key that belongs under `spec`, but was not indented.
fn document_hint(key: &str) -> Option<&'static str> {
    let keys_of_spec = [
        "maxNumBatchRequests",
        "transport",
        "timeouts",
        "topics",
        "consumerGroupId",
        "startupPosition",
        "autoOffsetResetPosition",
        "deliverySemantic",
        "properties",
    ];
    keys_of_spec.contains(&key).then_some("it belongs under `spec`, so indent it")
}

/// Reads the files of a broker connection. Checks that TLS files are PEM, and returns the password, if any.
fn read_password(
    files: &[ReferencedFile],
    read: &dyn Fn(&Path) -> io::Result<Vec<u8>>,
    errors: &mut ErrorCollector,
) -> Option<Secret> {
    let mut secret = None;
    for file in files {
        let Some(bytes) = file.read(read, errors) else { continue };
        if file.used_as != FileUse::Password {
            file.check_pem(&bytes, errors);
        } else if let Some(password) = file.secret(bytes, errors) {
            if password.len() > usize::from(u16::MAX) {
                let what = "is too long for a password: MQTT allows 65,535 bytes";
                errors.add(file.place, format!("`{}` {what}", file.path.display()), None);
            }
            secret = Some(Secret(password));
        }
    }
    secret
}

/// Checks that the keep-alive outlasts an invocation, which blocks the thread that sends PINGREQ.
fn check_keep_alive(keep_alive: Duration, place: Span, board: &BoardProfile, errors: &mut ErrorCollector) {
    let least = board.invocation_max() * 2;
    if keep_alive < least {
        let message = format!(
            "a keep-alive of {keep_alive:?} is less than twice the longest invocation ({:?})",
            board.invocation_max()
        );
        let help = format!("use at least {least:?}, or lower `invocation_max_ms` in the board profile");
        errors.add(place, message, help);
    }
}
