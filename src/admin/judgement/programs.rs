//! Problems of the programs that the node starts to serve functions.

use super::{GRACE_MS, Need, because};
use crate::admin::status::{HostStatus, ProgramStatus};

/// Adds the programs' needs, which replace those of the endpoints that are down because of them.
pub(super) fn with_programs(node: &HostStatus, mut endpoints: Vec<Need>) -> Vec<Need> {
    let programs = of_programs(node);
    if programs.iter().any(|need| need.kind != KEEPS_ENDING) {
        endpoints.retain(|need| need.kind != "endpoint-down" || !need.text.contains('`'));
    }
    endpoints.extend(programs);
    endpoints
}

/// Returns one need per program that keeps exiting or hanging, or that runs without serving.
fn of_programs(node: &HostStatus) -> Vec<Need> {
    let need = |program: &ProgramStatus| {
        let name = &program.program;
        let is_serving = program.state == "serving";
        let ends_again = ENDS_AGAIN_PAUSE_MS <= program.pause_ms.unwrap_or(0);
        let need = match &program.ended {
            Some(why) if ends_again && !is_serving => {
                let text = because(format!("The functions in `{name}` do not run"), why);
                let advice = "Fix the program. The node restarts it, its messages wait, and nothing is lost.";
                Need::new("program-ended", text, advice)
            }
            _ if program.keeps_hanging() => {
                let text = format!("`{name}` answers no call, although the node has restarted it");
                let advice = "Fix the program, or raise `call` in module.yaml. Its messages wait, and nothing is lost.";
                Need::new("program-hung", text, advice)
            }
            _ if !is_serving && Some(GRACE_MS) < program.for_ms => {
                let text = format!("`{name}` runs, but serves no functions");
                let advice = "It must listen on the socket whose path is in the variable FOGFUN_SOCKET, as `fogfun.serve` does in Python.";
                Need::new("program-silent", text, advice)
            }
            _ => {
                let text = because(format!("`{name}` keeps ending"), program.keeps_ending.as_ref()?);
                let advice = "Fix the program: a message that ends it at every attempt is given up. This goes away once it has served for 30 s.";
                Need::new(KEEPS_ENDING, text, advice)
            }
        };
        Some(need)
    };
    node.programs.iter().filter_map(need).collect()
}

/// The need of a program that serves between its ends. It explains no endpoint that is down.
const KEEPS_ENDING: &str = "program-keeps-ending";
/// A restart delay this long means that the program has exited several times in a row.
const ENDS_AGAIN_PAUSE_MS: u64 = 1_000;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_program_that_keeps_ending_is_told_once_and_one_that_comes_back_is_not() {
        let node = |state: &str, pause_ms: u64| {
            serde_json::json!({ "programs": [
                { "program": "python3 functions.py", "state": state, "ended": "SyntaxError", "pause_ms": pause_ms },
            ]})
        };
        let down = Need {
            kind: "endpoint-down",
            text: "Functions do not answer (at `python3 functions.py`)".to_owned(),
            ..Need::default()
        };
        let kinds = |node: &serde_json::Value| -> Vec<&str> {
            let status = crate::admin::Status::from(serde_json::json!({ "node": node }));
            with_programs(&status.node, vec![down.clone()]).iter().map(|need| need.kind).collect()
        };
        assert_eq!(kinds(&node("away", 1_600)), ["program-ended"]);
        assert_eq!(kinds(&node("away", 100)), ["endpoint-down"]);
        assert_eq!(kinds(&node("serving", 1_600)), ["endpoint-down"]);
        let keeps_ending =
            serde_json::json!({ "programs": [{ "state": "away", "keeps_ending": "signal: 11" }] });
        assert_eq!(kinds(&keeps_ending), ["endpoint-down", KEEPS_ENDING]);
        let silent = serde_json::json!({ "programs": [{ "state": "starting", "for_ms": 6_000 }] });
        assert_eq!(kinds(&silent), ["program-silent"]);
        let hung =
            |count: u32| serde_json::json!({ "programs": [{ "state": "serving", "hangs_in_a_row": count }] });
        assert_eq!([kinds(&hung(2)), kinds(&hung(3))], [["endpoint-down"], ["program-hung"]]);
    }
}
