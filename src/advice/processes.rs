//! Describes where a node's programs run, in the same words for `status`, `top` and the page.

use fogfun_core::admin::status::{HostStatus, ProgramStatus};
use fogfun_core::admin::wording;
use fogfun_core::admin::{ProgramState, ReplicaStatus};
use serde::Serialize;

/// A local process of a program, or a `fogfun replica` that runs the programs on another machine.
#[derive(Serialize, Debug, PartialEq, Eq)]
pub struct FunctionServer {
    pub name: String,
    /// Its current state, worded to follow its name, as in "uses 12 % of a core".
    pub state: String,
}

pub fn servers(node: &HostStatus) -> Vec<FunctionServer> {
    node.programs.iter().map(describe_process).chain(node.replicas.iter().map(describe_replica)).collect()
}

fn describe_process(process: &ProgramStatus) -> FunctionServer {
    let state = match (&process.state, process.cpu_percent) {
        (ProgramState::Serving, Some(percent)) => format!("uses {percent} % of a core"),
        (ProgramState::Serving, None) => "serves".to_owned(),
        (ProgramState::Starting, _) => "is starting".to_owned(),
        _ => "exited".to_owned(),
    };
    FunctionServer { name: process.program.clone(), state }
}

fn describe_replica(replica: &ReplicaStatus) -> FunctionServer {
    let state = match &replica.trouble {
        Some(trouble) => format!("is not used: {trouble}"),
        None => format!(
            "has had {}, with {} in progress",
            wording::count(replica.calls, "call"),
            replica.in_flight
        ),
    };
    FunctionServer { name: replica.url.clone(), state }
}

/// Sums the processes up in one line, if there are several.
pub fn summarise_processes(node: &HostStatus) -> Option<String> {
    let all = node.programs.len();
    let serving = node.programs.iter().filter(|process| process.state == ProgramState::Serving);
    let shares: Vec<String> =
        serving.map(|process| format!("{} %", process.cpu_percent.unwrap_or(0))).collect();
    match (all, shares.len()) {
        (0 | 1, _) => None,
        (_, 0) => Some(format!("none of {all} serves")),
        (_, serving) => Some(format!("{serving} of {all} serve, and use {} of a core", shares.join(", "))),
    }
}

/// Summarises in one line how many `fogfun replica` processes are serving, if the node uses any.
pub fn summarise_replicas(node: &HostStatus) -> Option<String> {
    let all = node.replicas.len();
    let serving = node.replicas.iter().filter(|replica| replica.trouble.is_none()).count();
    (all > 0).then(|| format!("{serving} of {all} serve"))
}
