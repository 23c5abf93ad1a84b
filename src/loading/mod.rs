//! Loads the module and the board, for the command line and for [`Node`](crate::Node). An error is a text
//! for the user.

pub(crate) mod board;
pub(crate) mod module_file;
pub(crate) mod review;

use std::io::ErrorKind;
use std::path::Path;
use std::sync::Arc;

use fogfun_disk::files::read_small;
use fogfun_module::{Application, BoardProfile, Module, Specification};
use fogfun_mqtt::config::{IDENTITY, SessionSharingMode};
use fogfun_process::cores;

pub(crate) fn link(
    module: Module,
    name: &str,
    text: &str,
    board: &BoardProfile,
    data: Option<&Path>,
) -> Result<Application, String> {
    let mut specification = specification(name, text, board)?;
    if let Err(errors) = specification.check_access_of_sites(&read_small) {
        if !data.is_some_and(is_of_node) {
            return Err(errors.to_string());
        }
        let consequence = "The hub serves its other clients, but refuses the sites until then.";
        errors.to_string().lines().chain([consequence]).for_each(|line| log::warn!("{line}"));
    }

    if let Some(metrics) = &mut specification.metrics {
        let config = Arc::make_mut(&mut metrics.config);
        if let Some(data) = data {
            config.root = fogfun_host::operator::metrics::root(data, &config.broker);
        }
        let node = fogfun_host::operator::metrics::node_name(config).map_err(|error| error.to_string())?;
        specification = specification.with_node_name(&node);
    }
    Application::link(module, specification).map_err(|errors| errors.to_string())
}

/// Returns whether a node has run in `directory`. A directory that cannot be examined counts as a node's.
pub(crate) fn is_of_node(directory: &Path) -> bool {
    let is_absent = |kind| matches!(kind, ErrorKind::NotFound | ErrorKind::NotADirectory);
    let has = |name: &&str| !directory.join(name).metadata().is_err_and(|error| is_absent(error.kind()));
    ["log", "base"].iter().any(has)
}

/// Loads a module only to call its functions. It skips the brokers' password files, which may not be on this
/// machine.
pub(crate) fn link_functions(
    module: Module,
    name: &str,
    text: &str,
    variable: &dyn Fn(&str) -> Option<String>,
) -> Result<Application, String> {
    let application = Specification::parse(name, text, variable)
        .map(|specification| specification.with_cores(cores::processes()).with_zone_file(&read_small))
        .and_then(|specification| specification.with_files_of_endpoints(&read_small))
        .and_then(|specification| Application::link(module, specification));
    application.map_err(|errors| errors.to_string())
}

pub(crate) fn specification(name: &str, text: &str, board: &BoardProfile) -> Result<Specification, String> {
    specification_in(&|name| std::env::var(name).ok(), name, text, board)
}

pub(crate) fn specification_in(
    environment: &dyn Fn(&str) -> Option<String>,
    name: &str,
    text: &str,
    board: &BoardProfile,
) -> Result<Specification, String> {
    let specification = Specification::parse(name, text, environment)
        .and_then(|specification| specification.with_board(board))
        .map(|specification| specification.with_cores(cores::processes()).with_zone_file(&read_small))
        .and_then(|specification| specification.with_files(&read_small));
    specification.map_err(|errors| errors.to_string())
}

/// Removes the node's identity from the default MQTT client ids. FogFun's first release did not include it,
/// so this lets a data directory from that release keep its sessions at the broker. An access list may name
/// those ids, so the egresses of objects keep them too, instead of using a shared outbox.
pub(crate) fn keep_first_client_ids(application: &mut Application) {
    for session in &mut application.specification.at_brokers {
        let config = Arc::make_mut(&mut session.config);
        let first = format!("fogfun-{}-{}", config.name.namespace(), config.name.name());
        if config.client_id == format!("{first}-{IDENTITY}") {
            config.client_id = first;
            config.shared.take_if(|shared| shared.sharing == SessionSharingMode::Outbox);
        }
    }
}
