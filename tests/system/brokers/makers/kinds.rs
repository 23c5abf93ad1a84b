//! The brokers: where each comes from, how it starts, and what it promises.

use std::path::{Path, PathBuf};
use std::process::Command;

use rustix::process::Signal;

use super::process::Begin;
use crate::support::environment::tool;
use crate::support::fetched::{kept, ran};
use crate::support::mosquitto::free_port;
use crate::support::program;
use crate::support::wire::{Qos, Version};

pub struct Kind {
    pub name: &'static str,
    pub protocol: Version,
    /// The highest QoS that the broker supports.
    pub qos: Qos,
    /// Each delivery guarantee, with the signals to the broker under which it holds.
    pub promises: &'static [(Promise, Ends)],
    /// Installs the broker. Returns its version and how to start it.
    pub install: fn() -> Result<(String, Begin), String>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Promise {
    ExactlyOnce,
    AtLeastOnce,
}

/// The signals that end the broker, used in turn.
pub type Ends = &'static [Signal];

const RUNS_ON: Ends = &[];
const STOPPED: Ends = &[Signal::TERM];
const KILLED_OR_STOPPED: Ends = &[Signal::KILL, Signal::TERM];

/// Debian 12 has 2.0.11.
pub const MOSQUITTO_DEBIAN: Kind = Kind {
    name: "Mosquitto",
    protocol: Version::Mqtt5,
    qos: Qos::ExactlyOnce,
    promises: &[(Promise::ExactlyOnce, STOPPED)],
    install: || mosquitto(program("mosquitto").ok_or("mosquitto is not installed")?),
};

pub const MOSQUITTO_NEWEST: Kind = Kind {
    install: || {
        let directory = kept("mosquitto-2.0.20");
        let broker = directory.join("sbin/mosquitto");
        if !broker.is_file() {
            let micromamba = program("micromamba").ok_or("micromamba is not installed")?;
            let create = ["create", "--yes", "--quiet", "--channel", "conda-forge", "mosquitto=2.0.20"];
            ran(tool(micromamba).args(create).arg("--prefix").arg(&directory))?;
        }
        mosquitto(broker)
    },
    ..MOSQUITTO_DEBIAN
};

fn mosquitto(program: PathBuf) -> Result<(String, Begin), String> {
    let help = Command::new(&program).arg("-h").output().map_err(|error| error.to_string())?;
    let help = String::from_utf8_lossy(&help.stdout).into_owned();
    let version = help.lines().next().and_then(|line| line.split_whitespace().last()).unwrap_or_default();
    let begin = move |directory: &Path, port: u16| {
        let text = format!(
            "listener {port} 127.0.0.1\nallow_anonymous true\nuser root\npersistence true\n\
             persistence_location {}/\nmax_inflight_messages 1000\nmax_queued_messages 100000\n\
             set_tcp_nodelay true\n",
            directory.display()
        );
        let path = write(directory, "mosquitto.conf", &text);
        let mut command = Command::new(&program);
        command.arg("-c").arg(path);
        command
    };
    Ok((version.to_owned(), Box::new(begin)))
}

pub const HIVEMQ: Kind = Kind {
    name: "HiveMQ Community Edition",
    protocol: Version::Mqtt5,
    qos: Qos::ExactlyOnce,
    promises: &[(Promise::ExactlyOnce, RUNS_ON), (Promise::AtLeastOnce, KILLED_OR_STOPPED)],
    install: || {
        let java = from_maven(&["com.hivemq:hivemq-community-edition-embedded:2025.5"], "HiveMq")?;
        let begin = move |directory: &Path, port: u16| {
            let text = format!(
                "<hivemq><listeners><tcp-listener><port>{port}</port><bind-address>127.0.0.1</bind-address>\
                 </tcp-listener></listeners>\
                 <mqtt><queued-messages><max-queue-size>100000</max-queue-size></queued-messages></mqtt>\
                 <anonymous-usage-statistics><enabled>false</enabled></anonymous-usage-statistics></hivemq>"
            );
            write(directory, "config.xml", &text);
            let mut command = java.command();
            command.arg("HiveMq").arg(directory);
            command
        };
        Ok(("2025.5".to_owned(), Box::new(begin)))
    },
};

/// ActiveMQ supports QoS 2, but never reports that it has kept a session.
pub const ACTIVEMQ: Kind = Kind {
    name: "ActiveMQ Classic",
    protocol: Version::Mqtt311,
    qos: Qos::AtLeastOnce,
    promises: &[(Promise::AtLeastOnce, KILLED_OR_STOPPED)],
    install: || {
        let artifacts =
            ["org.apache.activemq:activemq-mqtt:6.2.8", "org.apache.activemq:activemq-kahadb-store:6.2.8"];
        let java = from_maven(&artifacts, "ActiveMq")?;
        let begin = move |directory: &Path, port: u16| {
            let mut command = java.command();
            command.arg("ActiveMq").arg(directory).arg(port.to_string());
            command
        };
        Ok(("6.2.8".to_owned(), Box::new(begin)))
    },
};

/// Debian 12 has 3.10.8: MQTT 3.1.1, and no QoS 2.
pub const RABBITMQ: Kind = Kind {
    name: "RabbitMQ",
    protocol: Version::Mqtt311,
    qos: Qos::AtLeastOnce,
    promises: &[(Promise::AtLeastOnce, KILLED_OR_STOPPED)],
    install: || {
        let servers = std::fs::read_dir("/usr/lib/rabbitmq/lib").into_iter().flatten().flatten();
        let server = servers.map(|entry| entry.path()).next().ok_or("rabbitmq-server is not installed")?;
        let version = server.to_str().and_then(|path| path.rsplit('-').next()).unwrap_or_default().to_owned();
        let begin = move |directory: &Path, port: u16| {
            let text = format!(
                "listeners.tcp = none\nmqtt.listeners.tcp.1 = 127.0.0.1:{port}\nmqtt.prefetch = 1000\n\
                 mqtt.subscription_ttl = 3600000\n"
            );
            write(directory, "rabbitmq.conf", &text);
            write(directory, "enabled_plugins", "[rabbitmq_mqtt].");
            // Each start uses new ports, because the old name server may still be running.
            let names = free_port();
            let links = free_port();
            // Erlang's name server would run forever. This one ends with the broker, which replaces the
            // shell.
            let script = "setpriv --pdeathsig KILL epmd & until epmd -names; do sleep 0.1; done; exec \"$0\"";
            let mut command = Command::new("sh");
            command
                .args(["-c", script])
                .arg(server.join("sbin/rabbitmq-server"))
                .env("HOME", directory)
                .env("ERL_EPMD_ADDRESS", "127.0.0.1")
                .env("ERL_EPMD_PORT", names.to_string())
                .env("RUNNING_UNDER_SYSTEMD", "1")
                .env("RABBITMQ_NODENAME", format!("broker{port}@localhost"))
                .env("RABBITMQ_DIST_PORT", links.to_string())
                .env("RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS", "-kernel inet_dist_use_interface {127,0,0,1}")
                .env("RABBITMQ_CONFIG_FILE", directory.join("rabbitmq"))
                .env("RABBITMQ_ENABLED_PLUGINS_FILE", directory.join("enabled_plugins"))
                .env("RABBITMQ_MNESIA_BASE", directory.join("data"))
                .env("RABBITMQ_LOG_BASE", directory.join("log"));
            command
        };
        Ok((version, Box::new(begin)))
    },
};

/// A JVM with a broker's class path.
struct Java {
    class_path: String,
}

impl Java {
    fn command(&self) -> Command {
        let mut command = Command::new("java");
        // The JVM starts faster with less optimisation.
        command.args(["-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-cp", &self.class_path]);
        command
    }
}

/// Fetches artifacts (`group:name:version`) with their dependencies, and compiles
/// `tests/system/brokers/makers/<main>.java`.
fn from_maven(artifacts: &[&str], main: &str) -> Result<Java, String> {
    let directory = kept(&artifacts[0].replace(':', "-"));
    let jars = directory.join("jars");
    let whole = directory.join("whole");
    if !whole.is_file() {
        let maven = program("mvn").ok_or("maven is not installed")?;
        std::fs::create_dir_all(&directory).map_err(|error| error.to_string())?;
        let dependency = |artifact: &&str| {
            let parts: Vec<&str> = artifact.split(':').collect();
            let names = ["groupId", "artifactId", "version"].into_iter().zip(parts);
            let elements: String = names.map(|(name, text)| format!("<{name}>{text}</{name}>")).collect();
            format!("<dependency>{elements}</dependency>")
        };
        let dependencies: String = artifacts.iter().map(dependency).collect();
        let pom = format!(
            "<project><modelVersion>4.0.0</modelVersion><groupId>fogfun</groupId><artifactId>broker</artifactId>\
             <version>1</version><dependencies>{dependencies}</dependencies></project>"
        );
        let pom = write(&directory, "pom.xml", &pom);
        let copy = "org.apache.maven.plugins:maven-dependency-plugin:3.6.1:copy-dependencies";
        ran(tool(maven)
            .args(["--batch-mode", "--quiet", "--file"])
            .arg(pom)
            .arg(copy)
            .arg(format!("-DoutputDirectory={}", jars.display())))?;
        write(&directory, "whole", "");
    }
    let class_path = format!("{}:{}/*", directory.display(), jars.display());
    let source =
        Path::new(env!("CARGO_MANIFEST_DIR")).join(format!("tests/system/brokers/makers/{main}.java"));
    let compiler = program("javac").ok_or("a Java compiler is not installed")?;
    ran(tool(compiler).args(["-cp", &class_path, "-d"]).arg(&directory).arg(source))?;
    Ok(Java { class_path })
}

fn write(directory: &Path, name: &str, text: &str) -> PathBuf {
    let path = directory.join(name);
    std::fs::write(&path, text).unwrap();
    path
}
