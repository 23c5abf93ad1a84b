//! Records in the data directory that a broker accepts metrics only under `fogfun/…`.
//!
//! Home Assistant, the will and the published values must use the same topics. So the node reads the file
//! `metrics-moved` at its start, before it sets any topic, and the publisher retains nothing under `fogfun/…`
//! until the file is durable. Only the operator removes the file.

use std::fs;
use std::io::{self};
use std::path::Path;

use fogfun_disk::files::{replace_file, sync_directory};
use fogfun_mqtt::config::{BrokerConfig, MetricsRoot};

/// The file's name. The file contains the `host:port` of the broker that refused `$fogfun/…`, so that a
/// different broker is tried with those topics again.
const FILE: &str = "metrics-moved";

pub fn root(data: &Path, broker: &BrokerConfig) -> MetricsRoot {
    match fs::read_to_string(data.join(FILE)) {
        Ok(place) if place == broker.place() => MetricsRoot::Plain,
        _ => MetricsRoot::Dollar,
    }
}

pub(super) fn remember_plain(data: &Path, broker: &BrokerConfig) -> io::Result<()> {
    replace_file(&data.join(FILE), &broker.place())?;
    sync_directory(data)
}
