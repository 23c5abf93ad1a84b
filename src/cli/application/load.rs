//! What the commands that load an application share: its module's text, its warnings and its addresses.

use std::net::{IpAddr, SocketAddr};
use std::path::Path;

use argh::FromArgs;
use fogfun_host::operator::PAGE_ADDRESS;
use fogfun_module::{Application, EmbeddedModuleYaml};

use crate::cli::arguments::{Command, CommandLine, Run};
use crate::cli::node::launch::LaunchSettings;
use crate::cli::{Failure, print_error};
use crate::loading::module_file::ModuleFile;
use crate::loading::review::Review;

pub(crate) fn print_warnings(application: &Application, review: &Review) {
    let of_sites = application.warning_of_unreached_sites(&review.topics);
    let further = of_sites.filter(|warning| !application.warnings.contains(warning));
    application.warnings.iter().chain(&further).for_each(|warning| print_error(&warning.to_string()));
}

/// Returns how the node on a data directory was started, if this process can see that.
pub(crate) fn run_of_node(data: &Path) -> Option<(LaunchSettings, Run)> {
    let launch = LaunchSettings::from_running_node(data)?;
    match CommandLine::from_args(&["fogfun"], &launch.arguments()).ok()?.command {
        Command::Run(run) => Some((launch, run)),
        _ => None,
    }
}

/// Returns the name and text of the module, with the ingresses and egresses of its Python application, which
/// it imports.
pub(crate) fn module_text(
    built_in: &EmbeddedModuleYaml,
    path: Option<&Path>,
) -> Result<(String, String), Failure> {
    let file = ModuleFile::read(built_in, path)?;
    Ok(file.with(&file.ask()?))
}

pub(crate) fn listen_address(text: &str) -> Result<SocketAddr, Failure> {
    address(text).ok_or_else(|| Failure::usage(format!("--listen {text}: expected PORT or ADDRESS:PORT")))
}

pub(crate) fn metrics_address(text: &str) -> Result<SocketAddr, Failure> {
    let wrong = || Failure::usage(format!("--metrics {text}: expected PORT or ADDRESS:PORT"));
    address(text).ok_or_else(wrong)
}

/// Parses `--page`. Returns `None` for `off`.
pub(crate) fn page_address(text: &str) -> Result<Option<SocketAddr>, Failure> {
    let wrong = || Failure::usage(format!("--page {text}: expected PORT, ADDRESS, ADDRESS:PORT or `off`"));
    let alone = || text.parse::<IpAddr>().ok().map(|address| SocketAddr::new(address, PAGE_ADDRESS.port()));
    match text {
        "off" => Ok(None),
        text => address(text).or_else(alone).map(Some).ok_or_else(wrong),
    }
}

/// Parses `ADDRESS:PORT`, or a port on the loopback interface.
fn address(text: &str) -> Option<SocketAddr> {
    let on_loopback = text.parse::<u16>().map(|port| SocketAddr::from(([127, 0, 0, 1], port)));
    on_loopback.ok().or_else(|| text.parse().ok())
}

/// Returns whether `place`, a host with an optional port, is on the loopback interface.
pub(crate) fn is_this_machine(place: &str) -> bool {
    let address = place.parse().or_else(|_| place.parse().map(|address: SocketAddr| address.ip()));
    let is_name = || place.split(':').next() == Some("localhost");
    address.map_or_else(|_| is_name(), |address: IpAddr| address.is_loopback())
}
