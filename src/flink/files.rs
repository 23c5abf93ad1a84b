//! The files with which Flink StateFun 3.3 runs an application: its module, its settings, a script that
//! starts it, a Compose file, and a script that creates the topics.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::path::Path;

use fogfun_core::admin::wording::shell_quoted;
use fogfun_core::remote::url::{ServerAddress, Url, UrlError};
use fogfun_core::state::epoch::utc;
use fogfun_kafka::config::{
    ClusterConfig, EARLIEST, IngressConfig, KafkaConfig, LATEST, Role, SaslMechanism, StartPosition,
};

use super::parcel::Parcel;
use super::topics::{WANTED, own_cluster};
use super::{DOOR, FlinkApplication, IngressEgressMode, RECORD_OF};

/// The file name of the module for Flink. `fogfun flink files` overwrites this file at each run, while the
/// user may edit the others.
pub const MODULE: &str = "flink-module.yaml";
/// The prefix of the URL path segment that lists the [tags](tag_of) of all namespaces for which Flink has an
/// endpoint.
pub const NAMESPACES: &str = "namespaces";
/// The prefix of the URL path segment with the job's name. `fogfun serve` reads the name from there, so its
/// own module.yaml may name the job differently.
pub(super) const JOB: &str = "fogfun-job.";
/// The largest reply that Flink accepts.
pub const PAYLOAD_BYTES_MAX: usize = 128 * 1024 * 1024;

/// How Flink reaches `fogfun serve`, and how the start script runs it.
pub struct ServeSettings<'a> {
    pub url: &'a str,
    pub program: &'a Path,
    /// The path of module.yaml; `None` if the module is built into the program.
    pub module: Option<&'a Path>,
}

/// Generates the files with which Flink runs the application, and returns each one's name and text.
/// `offset_ms` is Unix time minus runtime time.
pub fn files(
    deployment: &FlinkApplication,
    serving: &ServeSettings<'_>,
    offset_ms: i64,
    read: &dyn Fn(&Path) -> io::Result<String>,
) -> Result<Vec<(&'static str, String)>, FilesError> {
    let ServerAddress::Tcp { host, port } = Url::parse(serving.url)?.server else {
        return Err(FilesError::NotTcp);
    };
    let tags: String = deployment.outline.namespaces.iter().map(|namespace| tag_of(namespace)).collect();
    let base = serving.url.trim_end_matches('/');
    let url = format!("{base}/{JOB}{}/{NAMESPACES}{tags}/{offset_ms}", deployment.name);
    let start = start_script(serving, &host, port);
    // An IP address cannot be the name of a Compose service.
    let host = if host.parse::<IpAddr>().is_ok() { "functions" } else { &*host };
    let settings = include_str!("files/flink-conf.yaml").replace("{name}", &deployment.name);
    let compose = include_str!("files/compose.yaml").replace("{name}", &deployment.name);
    let compose = compose.replace("{host}", host).replace("{port}", &port.to_string());
    let topics = include_str!("files/create-topics.sh").replace("{topics}", &topics(deployment).join(" "));
    let topics = topics.replace("{partitions}", &WANTED.partitions.to_string());
    let topics = topics.replace("{retention}", &WANTED.retention_ms.to_string());
    Ok(vec![
        (MODULE, module(deployment, &url, read)?),
        ("flink-conf.yaml", settings),
        ("compose.yaml", compose),
        ("create-topics.sh", topics.replace("{address}", &own_cluster(deployment).place())),
        ("start.sh", start),
    ])
}

/// Generates start.sh. `fogfun serve` has no authentication, so the script makes it listen on all interfaces
/// only if its URL is not a loopback address.
fn start_script(serving: &ServeSettings<'_>, host: &str, port: u16) -> String {
    let listen = match host.parse::<IpAddr>() {
        Ok(address) if address.is_loopback() => SocketAddr::new(address, port).to_string(),
        _ if host == "localhost" => port.to_string(),
        _ => format!("0.0.0.0:{port}"),
    };
    let quoted = |path: &Path| shell_quoted(&path.to_string_lossy());
    include_str!("files/start.sh")
        .replace("{listen}", &listen)
        .replace("'{module}'", &quoted(serving.module.unwrap_or(Path::new(""))))
        .replace("'{program}'", &quoted(serving.program))
}

/// A short hash of a namespace, for the URL at which Flink calls `serve`. From these hashes, `serve` knows to
/// which namespaces Flink can deliver.
pub fn tag_of(namespace: &str) -> String {
    format!("-{:08x}", xxhash_rust::xxh3::xxh3_64(namespace.as_bytes()) >> 32)
}

/// The topics that must exist before the job starts.
pub fn topics(deployment: &FlinkApplication) -> Vec<String> {
    let mut topics = match &deployment.edge {
        IngressEgressMode::Node(config) => vec![config.topic_in()],
        IngressEgressMode::Kafka(all) => {
            all.iter().flat_map(|config| config.topics()).map(str::to_owned).collect()
        }
    };
    topics.push(deployment.own_topic());
    topics
}

fn module(
    deployment: &FlinkApplication,
    url: &str,
    read: &dyn Fn(&Path) -> io::Result<String>,
) -> io::Result<String> {
    let call = deployment.call_seconds();
    let url = json_string(url);
    let mut documents = Vec::new();
    for namespace in deployment.outline.namespaces.iter().map(String::as_str).chain([DOOR.namespace()]) {
        documents.push(format!(
            "kind: io.statefun.endpoints.v2/http\nspec:\n  functions: {}\n  urlPathTemplate: {url}\n  \
             maxNumBatchRequests: 100\n  transport:\n    type: io.statefun.transports.v1/async\n    \
             call: {call}s\n    pool_size: 16\n    payload_max_bytes: {PAYLOAD_BYTES_MAX}\n",
            json_string(&format!("{namespace}/*"))
        ));
    }

    let head = |direction: &str, id: &str, cluster: &ClusterConfig, first: &str| {
        let id = json_string(id);
        let address = json_string(&cluster.place());
        let properties = properties(cluster, read)?;
        io::Result::Ok(format!(
            "kind: io.statefun.kafka.v1/{direction}\nspec:\n  id: {id}\n  address: {address}\n  \
             properties:\n    - {first}\n{properties}"
        ))
    };
    let egress = |id: &str, cluster: &ClusterConfig| {
        let semantic = "  deliverySemantic: {type: exactly-once, transactionTimeout: 15min}\n";
        head("egress", id, cluster, "acks: all").map(|head| head + semantic)
    };

    match &deployment.edge {
        IngressEgressMode::Node(config) => {
            let topic = config.topic_in();
            documents.push(format!(
                "{}  consumerGroupId: \"{topic}\"\n  startupPosition: {{type: earliest}}\n  \
                 autoOffsetResetPosition: earliest\n  topics:\n    \
                 - {{topic: \"{topic}\", valueType: {}, targets: [{DOOR}]}}\n",
                head(
                    "ingress",
                    &format!("fogfun/{topic}"),
                    &config.cluster,
                    "isolation.level: read_committed"
                )?,
                Parcel::TYPENAME
            ));
        }
        IngressEgressMode::Kafka(all) => {
            for KafkaConfig { name, cluster, role } in all.iter().map(|config| &**config) {
                documents.push(match role {
                    Role::Egress(_) => egress(name.as_str(), cluster)?,
                    Role::Ingress(ingress) => {
                        let level =
                            if ingress.is_read_committed { "read_committed" } else { "read_uncommitted" };
                        let head =
                            head("ingress", name.as_str(), cluster, &format!("isolation.level: {level}"))?;
                        head + &reading(ingress, &deployment.name)
                    }
                });
            }
        }
    }
    documents.push(egress(&format!("fogfun/{}", deployment.own_topic()), own_cluster(deployment))?);

    Ok(format!(
        "# Written by `fogfun flink files`, which replaces it at each run.\n{}",
        documents.join("---\n")
    ))
}

/// Generates the YAML keys of Flink's ingress that say what it reads. The value type contains the topic's
/// name, so that `serve` can find the topic's `format`.
fn reading(ingress: &IngressConfig, job: &str) -> String {
    let end = |time: i64| if time == EARLIEST { "earliest" } else { "latest" };
    let start = match &ingress.start {
        StartPosition::Time(time @ (EARLIEST | LATEST)) => end(*time).to_owned(),
        StartPosition::Time(time) => {
            let date = utc(time.cast_unsigned()).replace(" UTC", "");
            format!("date, date: \"{date}.{:03} +0000\"", time % 1000)
        }
        StartPosition::Offsets(all) if all.is_empty() => "group-offsets".to_owned(),
        StartPosition::Offsets(all) => {
            let all: Vec<_> = all.iter().map(|it| format!("{{\"{}/{}\": {}}}", it.0, it.1, it.2)).collect();
            format!("specific-offsets, offsets: [{}]", all.join(", "))
        }
    };
    let mut text = format!(
        "  consumerGroupId: {}\n  autoOffsetResetPosition: {}\n  startupPosition: {{type: {start}}}\n  topics:\n",
        json_string(ingress.group.as_deref().unwrap_or(job)),
        end(ingress.reset)
    );
    for topic in &ingress.topics {
        let name = &topic.name;
        let targets = topic.targets.iter().map(|target| json_string(target.as_str()));
        let targets = targets.collect::<Vec<_>>().join(", ");
        text += &format!("    - {{topic: \"{name}\", valueType: {RECORD_OF}{name}, targets: [{targets}]}}\n");
    }
    text
}

/// Generates the TLS and login properties for Flink's Kafka client. Passwords and certificates are inlined,
/// so Flink needs no files.
fn properties(cluster: &ClusterConfig, read: &dyn Fn(&Path) -> io::Result<String>) -> io::Result<String> {
    let mut text = String::new();
    let mut set = |name: &str, value: &str| text += &format!("    - {name}: {}\n", json_string(value));

    let protocols = [["PLAINTEXT", "SSL"], ["SASL_PLAINTEXT", "SASL_SSL"]];
    set(
        "security.protocol",
        protocols[usize::from(cluster.login.is_some())][usize::from(cluster.tls.is_some())],
    );

    if let Some(login) = &cluster.login {
        let in_file = login.password_file.as_deref().map(read).transpose()?;
        let password = in_file.as_deref().map(|text| text.trim_end_matches(['\r', '\n']));
        let password =
            password.or(login.password.as_ref().map(|secret| secret.0.as_str())).unwrap_or_default();
        let module = if login.mechanism == SaslMechanism::Plain { "plain.Plain" } else { "scram.Scram" };
        let user = json_string(&login.user);
        let password = json_string(password);
        set("sasl.mechanism", login.mechanism.name());
        set(
            "sasl.jaas.config",
            &format!(
                "org.apache.kafka.common.security.{module}LoginModule required username={user} password={password};"
            ),
        );
    }

    let Some(tls) = &cluster.tls else { return Ok(text) };
    if let Some(authorities) = &tls.ca {
        set("ssl.truststore.type", "PEM");
        set("ssl.truststore.certificates", &read(authorities)?);
    }
    if let Some((certificate, key)) = &tls.client {
        set("ssl.keystore.type", "PEM");
        set("ssl.keystore.certificate.chain", &read(certificate)?);
        set("ssl.keystore.key", &read(key)?);
    }
    if let Some(password) = &tls.key_password {
        set("ssl.key.password", &password.0);
    }
    Ok(text)
}

/// Quotes text as a JSON string, which is also a valid YAML string.
fn json_string(text: &str) -> String {
    serde_json::Value::from(text).to_string()
}

/// Extracts `offset_ms` (Unix time minus runtime time) from the endpoint's URL in a module that [`files`] has
/// generated.
pub fn offset_in(module: &str) -> Option<i64> {
    let url = module.lines().find(|line| line.contains("urlPathTemplate"))?;
    url.rsplit('/').next()?.trim_end_matches(['"', ' ']).parse().ok()
}

/// Why the files for Flink cannot be made.
#[derive(Debug, thiserror::Error)]
pub enum FilesError {
    #[error(transparent)]
    Url(#[from] UrlError),
    #[error("Flink reaches `serve` over TCP: write a URL such as `http://functions:8000`")]
    NotTcp,
    #[error(transparent)]
    Read(#[from] io::Error),
}
