//! `fogfun.mqtt.v1/listener`: the node's own MQTT server, and the ingresses and egresses at it.

use std::collections::BTreeSet;
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use fogfun_core::limits::BASE_SHARE_DIVISOR;
use fogfun_mqtt::config::Role;
use fogfun_mqtt::listener::{
    AccessList, ListenerConfig, PACKET_BYTES_DEFAULT, SiteUsersDeclaration, TlsConfig,
};

use super::{Specification, mqtt, mqtt_sessions, mqtt_sites, mqtt_web_socket};
use crate::board::BoardProfile;
use crate::error::ErrorCollector;
use crate::fields::{self, MappingReader};
use crate::keys;
use crate::settings::{DeclaredSettings, FileUse, ReferencedFile};
use crate::users::PasswordFile;
use crate::yaml::{Value, Yaml};

pub(super) fn read(spec: &Yaml, module: &mut Specification, errors: &mut ErrorCollector) {
    let Some(mut fields) = MappingReader::new(spec, "`spec` of `fogfun.mqtt.v1/listener`", errors) else {
        return;
    };
    let default = ListenerConfig::default();
    let mut files = Vec::new();
    let address_node = fields.optional("address");
    let is_anonymous = fields.optional("anonymous").and_then(|node| fields::boolean(node, errors));
    let port_node = fields.optional("port");
    let tls_node = fields.optional("tls");
    let web_socket_node = fields.optional("webSocket");
    let sessions_node = fields.optional("sessions");
    let sites_node = fields.optional("sites");

    let mut config = ListenerConfig {
        address: address_node.and_then(|node| keys::ip_address(node, errors)),
        users_file: keys::file(fields.optional("usersFile"), FileUse::Users, &mut files, errors),
        access_file: keys::file(fields.optional("accessFile"), FileUse::Access, &mut files, errors),
        tls: tls_node.and_then(|node| read_tls(node, &mut files, errors)),
        packet_bytes_max: fields
            .number("packetBytesMax", 1_024, PACKET_BYTES_MAX, errors)
            .unwrap_or(default.packet_bytes_max),
        is_login_optional: is_anonymous == Some(true),
        session_expiry: fields
            .duration("sessionExpiry", Duration::from_secs(1), mqtt::SESSION_EXPIRY_MAX, errors)
            .unwrap_or(default.session_expiry),
        connections_max: fields
            .number("connectionsMax", 1, 100_000, errors)
            .unwrap_or(default.connections_max),
        queue_bytes_max: mqtt_sessions::queue_bytes_max(&mut fields, errors)
            .unwrap_or(default.queue_bytes_max),
        in_flight_max: fields
            .number("inFlightMax", 1, ListenerConfig::WINDOW_MAX, errors)
            .unwrap_or(default.in_flight_max),
        ..default
    };
    fields.finish(errors);

    let is_open = config.users_file.is_none() && !config.is_login_optional;
    if let Some(node) = address_node
        && is_open
        && !config.is_loopback()
    {
        let help =
            "add `usersFile: users`, which `fogfun passwd --file users NAME` writes, or `anonymous: true`";
        errors.add(
            node.place,
            "every device in the network could publish and subscribe without a \
            login",
            help.to_owned(),
        );
    } else if let Some(node) = spec.find("anonymous")
        && is_open
        && is_anonymous == Some(false)
    {
        errors.add(node.place, "a login requires `usersFile`", "add `usersFile: users`".to_owned());
    }

    read_port(port_node, tls_node, &mut config, errors);
    config.web_socket = web_socket_node.and_then(|node| mqtt_web_socket::read(node, &config, errors));
    config.sites = sites_node.and_then(|node| mqtt_sites::read(node, &config, errors));
    config.sessions =
        sessions_node.map(|node| mqtt_sessions::read(node, &config, errors)).unwrap_or_default();

    if let Some(first) = &module.listener {
        let help = format!("the first is in line {}", first.place(&[]).line);
        errors.add(spec.begin(), "a module may have only one listener", help);
    } else {
        module.listener = Some(DeclaredSettings::new(config, spec, files));
    }
}

/// Reads the plain port, which is a number or `off`.
fn read_port(
    node: Option<&Yaml>,
    tls_node: Option<&Yaml>,
    config: &mut ListenerConfig,
    errors: &mut ErrorCollector,
) {
    if let Some(node) = node.filter(|node| node.text() == Some("off")) {
        if let Some(tls) = &config.tls {
            config.port = tls.port;
        } else if tls_node.is_none() {
            let help = "add `tls: {certificateFile: server.pem, keyFile: server.key}`".to_owned();
            errors.add(node.place, "with `port: off` and without `tls`, the listener has no port", help);
        }
        return;
    }
    if let Some(port) = node.and_then(|node| fields::number(node, 1, u16::MAX, errors)) {
        config.port = port;
    }
    if let Some(tls_node) = tls_node
        && !config.has_plain_port()
    {
        let message = format!("the listener uses port {} both with and without TLS", config.port);
        let help = "give one of them another `port`, or write `port: off` to have only TLS".to_owned();
        errors.add(tls_node.begin(), message, help);
    }
}

fn read_tls(node: &Yaml, files: &mut Vec<ReferencedFile>, errors: &mut ErrorCollector) -> Option<TlsConfig> {
    let mut fields = MappingReader::new(node, "`tls`", errors)?;
    let port = fields.number("port", 1, u16::MAX, errors).unwrap_or(TLS_PORT);
    let certificate = fields.required("certificateFile", "server.pem");
    let certificate_file = keys::file(certificate, FileUse::ServerCertificate, files, errors);
    let key_file = keys::file(fields.required("keyFile", "server.key"), FileUse::ServerKey, files, errors);
    fields.finish(errors);
    Some(TlsConfig { port, certificate_file: certificate_file?, key_file: key_file? })
}

fn check_users(file: &ReferencedFile, bytes: &[u8], config: &ListenerConfig, errors: &mut ErrorCollector) {
    let path = file.path.display();
    match PasswordFile::read(bytes) {
        Err(error) => errors.add(file.place, format!("`{path}`: {error}"), None),
        Ok(users) if users.is_empty() => {
            let help = format!("`fogfun passwd --file {path} NAME` adds one");
            errors.warn(file.place, format!("`{path}` has no user"), help);
        }
        Ok(users) => {
            if let Some(sites) = &config.sites {
                let names = users.names();
                if !names.iter().any(|user| sites.includes(user)) {
                    let help = "check `users` and `except` under `sites`".to_owned();
                    errors.warn(file.place, format!("no user of `{path}` is a site"), help);
                }
                for name in &sites.except {
                    if !names.iter().any(|user| SiteUsersDeclaration::fits(name, user)) {
                        let message = format!(
                            "`{path}` has no user `{name}`, which is listed under \
                            `except`"
                        );
                        let help = "correct the name, because every user that is not listed there is a \
                            site"
                            .to_owned();
                        errors.warn(file.place, message, help);
                    }
                }
            }

            let declared = config.sessions.iter().filter_map(|session| session.user.as_deref());
            for user in declared.filter(|user| !users.contains(user)).collect::<BTreeSet<_>>() {
                let message = format!("`{path}` does not contain the user `{user}` of a declared session");
                let help = format!(
                    "correct the name, because a session loses its queue when its user changes; or else \
                     `fogfun passwd --file {path} {user}` adds it"
                );
                errors.warn(file.place, message, help);
            }
        }
    }
}

fn check_access_list(
    file: &ReferencedFile,
    bytes: &[u8],
    config: &ListenerConfig,
    errors: &mut ErrorCollector,
) {
    let path = file.path.display();
    match AccessList::read(bytes) {
        Err(error) => errors.add(file.place, format!("`{path}`: {error}"), None),
        Ok(list) if list.lacks_users_file(config) => {
            let message = format!("`{path}` has rules for users, but the listener does not check logins");
            errors.add(file.place, message, "add `usersFile: users`".to_owned());
        }
        Ok(list) if list == AccessList::default() => {
            let help = "add rules such as `user lamp` and `topic readwrite lamp/#`".to_owned();
            errors.warn(file.place, format!("`{path}` has no rule, so it forbids every topic"), help);
        }
        Ok(_) => {}
    }
}

impl Specification {
    /// Validates the listener's users, access list and TLS files. Their content is not kept, because the node
    /// reads them again when they change.
    pub(crate) fn check_files_of_listener(
        &self,
        read: &dyn Fn(&Path) -> io::Result<Vec<u8>>,
        errors: &mut ErrorCollector,
    ) {
        let Some(listener) = &self.listener else { return };
        for file in &listener.files {
            let Some(bytes) = file.read(read, errors) else { continue };
            match file.used_as {
                FileUse::Users => check_users(file, &bytes, listener, errors),
                FileUse::Access => check_access_list(file, &bytes, listener, errors),
                _ => file.check_pem(&bytes, errors),
            }
        }
    }

    /// Moves the ingresses and egresses with `address: listener` from `at_brokers` to `at_listener`. Adds a
    /// default listener if one is needed and the module declares none.
    pub(crate) fn gather_at_listener(&mut self, errors: &mut ErrorCollector) {
        self.at_listener = self.at_brokers.extract_if(.., |session| session.broker.is_listener()).collect();
        for session in &self.at_listener {
            let Role::Ingress { subscriptions } = &session.role else { continue };
            for (subscription, node) in subscriptions.iter().zip(session.spec.items_of("topics")) {
                if subscription.pattern.is_shared() {
                    let help = "leave `$share/group/` out: one node serves each ingress".to_owned();
                    errors.add(
                        node.find("topic").unwrap_or(node).place,
                        "the listener does not support shared subscriptions",
                        help,
                    );
                }
            }
        }

        let metrics = self.metrics.as_ref().filter(|metrics| metrics.broker.is_listener());
        let first = self.at_listener.first().map(|first| first.place(&["address"]));
        if let Some(place) = first.or(metrics.map(|metrics| metrics.place(&["address"])))
            && self.listener.is_none()
        {
            let spec = Yaml { value: Value::Null, place };
            self.listener = Some(DeclaredSettings::new(ListenerConfig::default(), &spec, Vec::new()));
        }

        let Some(listener) = &self.listener else { return };
        let ports = listener.ports();
        if let Some((http, address)) = self.declared_ports().find(|(_, at)| ports.contains(&at.port())) {
            let message = format!("`{}` and the listener have the same port {}", http.name(), address.port());
            errors.add(http.place(&["port"]), message, None);
        }
    }

    /// Gives the listener a quarter of the workers' memory, and half of the database's space for queues and
    /// retained values.
    pub(crate) fn fit_listener(&mut self, board: &BoardProfile, errors: &mut ErrorCollector) {
        let Some(listener) = &mut self.listener else { return };
        let place = listener.place(&["packetBytesMax"]);
        let has_own_limit = listener.explicit("connectionsMax").is_some();
        let has_queue_limit = listener.explicit("queueBytesMax").is_some();
        let config = Arc::make_mut(&mut listener.config);
        let accounts = board.worker_account_bytes() * u64::from(board.workers);
        config.memory_bytes = usize::try_from(accounts / 4).unwrap_or(usize::MAX);
        if config.sites.is_some() && !has_own_limit {
            config.connections_max = config.connections_of_hub();
        }
        config.stored_bytes_max = board.mapped_base_bytes() / 4;
        if !has_queue_limit {
            config.queue_bytes_max =
                config.queue_bytes_max.max(board.mapped_base_bytes() / BASE_SHARE_DIVISOR);
        }
        config.receive_maximum = board.receive_maximum;
        // Memory must fit four packets: one in the read buffer, one in its record, and two in a queue.
        let bytes_max = PACKET_BYTES_DEFAULT.max(config.memory_bytes / 4);
        if bytes_max < config.packet_bytes_max {
            let message = format!("the listener's memory has room for packets of at most {bytes_max} bytes");
            let help = "lower `packetBytesMax`, or raise `memory_bytes` in the board profile".to_owned();
            errors.add(place, message, help);
        }
        for session in
            self.at_listener.iter_mut().filter(|session| session.explicit("packetBytesMax").is_none())
        {
            Arc::make_mut(&mut session.config).packet_bytes_max = board.packet_bytes_max;
        }
    }
}

const TLS_PORT: u16 = 8883;
/// The highest `packetBytesMax`. A stored copy of such a packet must fit into the log of a small board.
const PACKET_BYTES_MAX: usize = 8 * 1024 * 1024;
