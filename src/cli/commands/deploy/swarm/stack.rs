//! Builds the stack of an application, as JSON, which Docker reads like YAML. It is pure.
//!
//! The settings are those of `cross/stack.yaml`, which gives their reasons, and a test compares the two. A
//! Swarm never changes a secret or a config, so each has a digest in its name. The module is in the image.

use std::sync::Arc;

use fogfun_document::error::{ErrorCollector, SourceFile};
use fogfun_document::yaml::{self, Yaml};
use serde_json::{Value, json};

use super::options::NodeOptions;
use crate::cli::commands::deploy::application::Application;
use crate::cli::commands::deploy::board::mounts::PAGE_USERS_TARGET;
use crate::cli::commands::deploy::settings::DeploySettings;

pub(crate) const IMAGE_OF_MOSQUITTO: &str = "eclipse-mosquitto:2.0.18";
pub(crate) const PORT_OF_MOSQUITTO: u16 = 1883;
/// Mosquitto's configuration files, each as its Docker config name, its path in the bundle, and its text.
///
/// Any change in these files, even in a comment, restarts the stack's Mosquitto at the next upgrade.
pub(crate) const MOSQUITTO_CONFIGS: [(&str, &str, &str); 3] = [
    ("mosquitto", "mosquitto/container.conf", include_str!("../../../../../cross/mosquitto/container.conf")),
    ("mosquitto-fogfun", "mosquitto/fogfun.conf", include_str!("../../../../../cross/mosquitto/fogfun.conf")),
    ("mosquitto-access", "mosquitto/access.conf", include_str!("../../../../../cross/mosquitto/access.conf")),
];
pub(crate) const ACCESS_FILE: &str = "mosquitto/access.acl";
/// The bundle's file with the secret that a node sends to `fogfun replica`.
pub(crate) const REPLICA_SECRET: &str = "replica-secret";
pub(crate) const REPLICA_SECRET_TARGET: &str = "/run/secrets/replica-secret";
const PAGE_PORT: u16 = 8094;
/// The directories that a container needs from its image, so no snapshot directory may be mounted over them.
/// The empty string stands for `/`.
const OF_IMAGE: [&str; 8] = ["", "/etc", "/opt", "/tmp", "/usr", "/usr/local", "/var", "/var/lib"];
/// `steps.sh` sets this variable to `pause` if the update must not be rolled back.
const ON_FAILURE: &str = "${FOGFUN_ON_FAILURE:-rollback}";

#[derive(Default)]
pub(crate) struct Stack {
    /// Each secret's file in the bundle, and its path in the node's container.
    pub(crate) secrets: Vec<(String, String)>,
    /// The digest of the node's settings and secrets.
    pub(crate) node: String,
    /// The digest of Mosquitto's settings and logins, if the stack has that broker.
    pub(crate) broker: Option<String>,
}

impl Stack {
    pub(crate) fn digest(&self) -> String {
        format!("{}{}", self.node, self.broker.as_deref().unwrap_or_default())
    }

    /// Returns the image's name. No registry can exist under `.invalid`, so the Swarm never pulls a
    /// stranger's image.
    pub(crate) fn image(&self, settings: &DeploySettings) -> String {
        format!("fogfun.invalid/{}:{}", settings.name, self.node)
    }

    pub(crate) fn broker_resource_name(&self, settings: &DeploySettings, what: &str) -> String {
        format!("{:.30}-{what}-{}", settings.name, self.broker.as_deref().unwrap_or_default())
    }

    pub(crate) fn whole(&self, settings: &DeploySettings, application: &Application) -> Value {
        let mut stack = self.with_broker_only(settings);
        stack["services"]["fogfun"] = self.node(settings, application);
        if application.has_replicas {
            stack["services"]["functions"] = self.replicas(settings);
        }
        stack["volumes"]["data"] = json!({});
        stack["secrets"]["cluster-key"] = json!({ "external": true });
        for (number, (file, _)) in self.secrets.iter().enumerate() {
            let name = format!("{:.30}-{number}-{}", settings.name, self.node);
            stack["secrets"][format!("file-{number}")] = json!({ "name": name, "file": file });
        }
        stack
    }

    /// Returns the part of the stack that starts before the nodes. Without Mosquitto, it has no service.
    pub(crate) fn with_broker_only(&self, settings: &DeploySettings) -> Value {
        let mut stack = json!({ "version": "3.8", "networks": { "inside": { "driver": "overlay" } } });
        if self.broker.is_none() {
            return stack;
        }
        stack["services"]["mosquitto"] = mosquitto();
        stack["volumes"]["broker"] = json!({});
        let logins = self.broker_resource_name(settings, "logins");
        stack["secrets"]["mosquitto-passwords"] = json!({ "external": true, "name": logins });
        for (key, file, _) in MOSQUITTO_CONFIGS.iter().chain(&[("mosquitto-acl", ACCESS_FILE, "")]) {
            stack["configs"][key] = json!({ "name": self.broker_resource_name(settings, key), "file": file });
        }
        stack
    }

    fn node(&self, settings: &DeploySettings, application: &Application) -> Value {
        let mut volumes = vec!["data:/var/lib/fogfun".to_owned()];
        // With `rslave`, a share that is mounted later appears in the running container.
        let directory = application.snapshots.as_deref().and_then(bound_directory);
        volumes.extend(directory.map(|directory| format!("{directory}:{directory}:rslave")));
        let mut secrets = vec![mount("cluster-key", None)];
        secrets.extend(self.mounts(|_| true));
        let mut service = json!({
            "image": self.image(settings),
            "command": self.command(settings, application),
            "hostname": "{{.Node.Hostname}}",
            "env_file": ["variables"],
            "networks": ["inside"],
            "secrets": secrets,
            "volumes": volumes,
            "read_only": true,
            "cap_drop": ["ALL"],
            "healthcheck": { "interval": "10s", "timeout": "10s", "retries": 5, "start_period": "60s" },
            "stop_grace_period": "100s",
            "logging": logging(),
            "deploy": on_each_board("5s"),
        });
        let boards = settings.boards.len().to_string();
        service["deploy"]["labels"] = json!({ "fogfun.stack": self.digest(), "fogfun.boards": boards });
        let ports = application.ports.iter().copied().chain(self.has_page().then_some(PAGE_PORT));
        service["ports"] = ports.map(published).collect();
        service
    }

    fn command(&self, settings: &DeploySettings, application: &Application) -> Vec<String> {
        let variable = |name| application.variables.get(name).map_or("auto", String::as_str);
        let boards = settings.boards.len().to_string();
        let mut options = vec![
            ["--data", "/var/lib/fogfun"],
            ["--board", variable("FOGFUN_BOARD")],
            ["--peers", "tasks.fogfun"],
            ["--boards", &boards],
            ["--cluster-key", "/run/secrets/cluster-key"],
        ];
        options.extend(application.snapshots.as_deref().map(|place| ["--snapshots", place]));
        if self.has_page() {
            options.push(["--page", "0.0.0.0"]);
        }
        if application.has_replicas {
            options.push(["--replicas", "http://tasks.functions:8000"]);
            options.push(["--replica-secret", REPLICA_SECRET_TARGET]);
        }
        let metrics_port = NodeOptions::from_variables(&application.variables).metrics_port;
        let metrics = metrics_port.map(|port| format!("0.0.0.0:{port}"));
        options.extend(metrics.as_deref().map(|address| ["--metrics", address]));
        options.push(["--compute", variable("FOGFUN_COMPUTE")]);
        ["run", "/etc/fogfun/module.yaml"]
            .iter()
            .chain(options.as_flattened())
            .map(|word| literal(word))
            .collect()
    }

    fn replicas(&self, settings: &DeploySettings) -> Value {
        let mut deploy = on_each_board("15s");
        deploy["update_config"]["monitor"] = json!("15s");
        json!({
            "image": self.image(settings),
            "command": ["replica", "/etc/fogfun/module.yaml", "--listen", "0.0.0.0:8000", "--secret", REPLICA_SECRET_TARGET],
            "hostname": "{{.Node.Hostname}}",
            "labels": { "fogfun.replica": "" },
            "env_file": ["variables"],
            "networks": ["inside"],
            // A replica gets all secrets except the live page's users, because the functions may read any.
            "secrets": self.mounts(|target| target != PAGE_USERS_TARGET),
            "volumes": [{ "type": "tmpfs", "target": "/tmp" }, { "type": "tmpfs", "target": "/var/lib/fogfun" }],
            "read_only": true,
            "cap_drop": ["ALL"],
            "healthcheck": { "disable": true },
            "logging": logging(),
            "deploy": deploy,
        })
    }

    fn has_page(&self) -> bool {
        self.secrets.iter().any(|(_, target)| target == PAGE_USERS_TARGET)
    }

    /// Returns the mounts of the secrets whose path in the container satisfies `is_needed`.
    fn mounts(&self, is_needed: fn(&str) -> bool) -> Vec<Value> {
        let needed = self.secrets.iter().enumerate().filter(|(_, (_, target))| is_needed(target));
        needed.map(|(number, (_, target))| mount(&format!("file-{number}"), Some(target))).collect()
    }
}

/// Returns the directory to mount into the containers for this snapshot location.
///
/// A Swarm does not start a container whose mounted directory is missing. So this returns the directory that
/// the user named, which exists even while its share is unmounted, and not the application's subdirectory.
pub(crate) fn bound_directory(place: &str) -> Option<&str> {
    if !place.starts_with('/') {
        return None;
    }
    let (parent, _) = place.rsplit_once('/')?;
    Some(if OF_IMAGE.contains(&parent) { place } else { parent })
}

fn mosquitto() -> Value {
    json!({
        "image": IMAGE_OF_MOSQUITTO,
        "command": ["mosquitto", "-c", "/mosquitto/config/mosquitto.conf"],
        "networks": ["inside"],
        "ports": [published(PORT_OF_MOSQUITTO)],
        "configs": [
            { "source": "mosquitto", "target": "/mosquitto/config/mosquitto.conf" },
            { "source": "mosquitto-fogfun", "target": "/mosquitto/config/conf.d/fogfun.conf" },
            { "source": "mosquitto-access", "target": "/mosquitto/config/conf.d/zz-access.conf" },
            { "source": "mosquitto-acl", "target": "/etc/mosquitto/access.acl" },
        ],
        "secrets": [{ "source": "mosquitto-passwords", "target": "/etc/mosquitto/passwords" }],
        "volumes": ["broker:/mosquitto/data"],
        "read_only": true,
        "stop_grace_period": "30s",
        "logging": logging(),
        "deploy": {
            "replicas": 1,
            "endpoint_mode": "dnsrr",
            "placement": { "constraints": ["node.labels.broker == true"] },
            "update_config": { "order": "stop-first" },
            "restart_policy": { "condition": "any", "delay": "2s" },
            "resources": { "limits": { "memory": "256M", "cpus": "1.0" } },
        },
    })
}

/// Returns the `deploy` section of a service that runs once on every board. The Swarm updates one board at a
/// time, and waits for `delay` between them.
fn on_each_board(delay: &str) -> Value {
    json!({
        "mode": "global",
        "endpoint_mode": "dnsrr",
        "update_config": { "order": "stop-first", "parallelism": 1, "delay": delay, "failure_action": ON_FAILURE },
        "rollback_config": { "order": "stop-first", "parallelism": 1 },
        "restart_policy": { "condition": "any", "delay": "2s" },
        "resources": { "limits": { "memory": "256M" } },
    })
}

fn logging() -> Value {
    json!({ "driver": "json-file", "options": { "max-size": "1m", "max-file": "3" } })
}

fn published(port: u16) -> Value {
    json!({ "target": port, "published": port, "protocol": "tcp", "mode": "host" })
}

/// Only the node's user can read the secret. Without a `target`, it lies in `/run/secrets`.
fn mount(source: &str, target: Option<&str>) -> Value {
    let mut mount = json!({ "source": source, "uid": "10001", "gid": "10001", "mode": 0o400 });
    if let Some(target) = target {
        mount["target"] = json!(literal(target));
    }
    mount
}

/// Escapes `$`, which Docker would read as a variable.
fn literal(text: &str) -> String {
    text.replace('$', "$$")
}

/// Reads a stack in JSON or YAML.
pub(crate) fn read(text: &str) -> Option<Yaml> {
    yaml::read(text, None, &mut ErrorCollector::new(Arc::new(SourceFile::new("stack.yaml", text)))).pop()
}

/// Returns the ports that the module needs, from the stack of an earlier `deploy`.
pub(crate) fn ports_in(text: &str) -> Vec<u16> {
    let stack = read(text);
    let Some(node) = stack.as_ref().and_then(|stack| stack.find("services")?.find("fogfun")) else {
        return Vec::new();
    };
    let has_page = node.items_of("command").iter().any(|word| word.text() == Some("--page"));
    let ports = node.items_of("ports").iter().filter_map(|port| port.find("published")?.text()?.parse().ok());
    ports.filter(|port| !has_page || *port != PAGE_PORT).collect()
}
