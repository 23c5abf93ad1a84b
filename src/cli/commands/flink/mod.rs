//! The commands `flink files` and `flink move`.
//!
//! The node carries a move out by itself. `flink move` only orders it, and then shows the status.

use std::path::Path;
use std::time::{Duration, Instant};

use fogfun_advice::health::judge;
use fogfun_advice::referral;
use fogfun_core::admin::AlarmKind;
use fogfun_core::admin::objects::Declarations;
use fogfun_core::admin::{AdminRequest, FlinkStatus, FlinkStep, Status};
use fogfun_core::connector::flink_move::GATEWAY;
use fogfun_flink::order;
use fogfun_process::clock::wall_ms;

use super::status::ask_running_node;
use crate::Module;
use crate::cli::arguments::{FlinkCommand, FlinkMove};
use crate::cli::display::words::count;
use crate::cli::node::ask;
use crate::cli::node::data::with_data;
use crate::cli::{Exit, Failure, print, print_error};
use crate::loading::review::kept_declarations;

mod files;

pub(crate) fn flink(module: Module, command: &FlinkCommand) -> Result<Exit, Failure> {
    match command {
        FlinkCommand::Files(arguments) => files::write(module, arguments),
        FlinkCommand::Move(arguments) if arguments.discard => discard(arguments),
        FlinkCommand::Move(arguments) if arguments.cancel => cancel(&arguments.data),
        FlinkCommand::Move(arguments) => begin(arguments),
    }
}

fn begin(FlinkMove { yes, data, .. }: &FlinkMove) -> Result<Exit, Failure> {
    let status = active(data)?;
    let flink = gateway(&status)?;
    if flink.has_restarted || flink.is_outdated {
        if !*yes && flink.is_outdated {
            let what = "This node's data was rolled back to an earlier state";
            return Err(format!("{what}. With `--yes` the node delivers results that may repeat.").into());
        } else if !*yes {
            let (what, advice) = flink.restart_words();
            return Err(format!("{what}. {advice}").into());
        }
        give(data, order::MOVE_ANYWAY)?;
        print("The node delivers the held results now.");
        if flink.has_moved() {
            return Ok(Exit::Done);
        }
    } else if flink.is_here() {
        refuse_lists(data)?;
        print_differences();
        let cancel = with_data("fogfun flink move --cancel", data);
        print(&format!(
            "From step 2 on, the node does not accept messages. Until step 3 is done, you can cancel with \
             `{cancel}`."
        ));
        give(data, if *yes { order::MOVE_ANYWAY } else { order::MOVE })?;
    }
    let flink = watch(data)?;
    if flink.is_here() {
        return Err(format!("The application stays on the node:\n- {}", flink.findings.join("\n- ")).into());
    }
    flink.findings.iter().for_each(|finding| print(&format!("left behind: {finding}")));
    let states = count(flink.states, "state");
    let timers = count(flink.timers, "timer");
    print(&format!("The application runs on Flink, with {states} and {timers} from this node."));
    Ok(Exit::Done)
}

/// Fails if the code that runs on `data` asks for a list of objects.
fn refuse_lists(data: &Path) -> Result<(), Failure> {
    let declarations = Declarations::parse(&kept_declarations(data).unwrap_or_default());
    let mut findings = String::new();
    for (function_type, class) in &declarations.objects {
        for method in &class.list_continuations {
            findings += &format!(
                "\n- `{method}` of {function_type} takes a list of objects, but Flink cannot list them: let \
                 one object collect what it needs from messages"
            );
        }
    }
    if findings.is_empty() {
        Ok(())
    } else {
        Err(format!("The application stays on the node:{findings}").into())
    }
}

/// Prints the guide's list to stderr, because scripts read the other output.
fn print_differences() {
    print_error(
        "note: an application behaves differently on Flink (docs/guide/flink.md#limits):\n\
         - Overdue timers fire before queued records, so an outage of the node can raise false silence \
         alarms.\n\
         - Waiting records run before a closed window, so its method can see newer fields.\n\
         - Windows do not wait through an outage of a broker.\n\
         - Outputs of different objects have no order.\n\
         - `give_up_after` counts from a result's arrival at the node, and the machines' clocks must agree.\n\
         - Fields are not restored when the broker loses them, so their topics stay empty until they change.\n\
         - `status` does not report skipped records, such as those without a JSON key, or unreadable answers.\n\
         - The commands `state` (including its export), `call`, `why` and `timers` stop working.",
    );
}

/// Prints the progress until the move has ended, also across a restart of the node.
fn watch(data: &Path) -> Result<FlinkStatus, Failure> {
    let mut shown = <[String; 3]>::default();
    let mut shown_at = Instant::now();
    let mut heard_at = Instant::now();
    loop {
        match active(data) {
            Ok(status) => {
                let flink = gateway(&status)?;
                if flink.is_here() || flink.has_moved() {
                    return Ok(flink.clone());
                }

                let problems = judge(&status, wall_ms()).problems.into_iter();
                let mut problems = problems.filter(|problem| {
                    problem.kind.is_of_flink()
                        || problem.connector.as_deref() == Some(GATEWAY.as_str())
                        || flink.step == FlinkStep::Rest && problem.kind != AlarmKind::DeadLetter
                });
                let problem =
                    problems.next().map(|problem| format!("  {}. {}", problem.text, problem.advice));

                let now = [flink.step.to_string(), flink.words(), problem.unwrap_or_default()];
                if now[0] != shown[0] || now != shown && shown_at.elapsed() >= Duration::from_secs(1) {
                    let changed = now.iter().zip(&shown).skip(1).filter(|(now, shown)| now != shown);
                    changed.filter(|(line, _)| !line.is_empty()).for_each(|(line, _)| print(line));
                    shown = now;
                    shown_at = Instant::now();
                }
                heard_at = Instant::now();
            }
            Err(Failure(exit, text)) if heard_at.elapsed() > Duration::from_secs(60) => {
                return Err(Failure(
                    exit,
                    format!("{text}. The move continues as soon as a board is active again"),
                ));
            }
            Err(_) => {}
        }

        std::thread::sleep(Duration::from_millis(100));
    }
}

fn cancel(data: &Path) -> Result<Exit, Failure> {
    if gateway(&active(data)?)?.is_here() {
        return Err(Failure(Exit::NotFound, "no move is under way".to_owned()));
    }
    give(data, order::CANCEL)?;
    let status = active(data)?;
    let flink = gateway(&status)?;
    if !flink.is_here() {
        return Err("It is too late to cancel: Flink has all states, and runs the functions."
            .to_owned()
            .into());
    }
    print(&format!("The application stays on the node:\n- {}", flink.findings.join("\n- ")));
    Ok(Exit::Done)
}

fn discard(FlinkMove { cancel, yes, data, .. }: &FlinkMove) -> Result<Exit, Failure> {
    if *cancel || *yes {
        return Err(Failure::usage("--discard cannot be combined with --yes or --cancel"));
    }
    let status = active(data)?;
    let flink = gateway(&status)?;
    if !flink.has_restarted {
        return Err(Failure(Exit::NotFound, "no results of a restarted job are held back".to_owned()));
    }
    if !flink.has_moved() || flink.is_outdated {
        let text = "The move is not finished, or this node's data was rolled back, so the node needs some of \
                    the records from Flink that it holds back, and cannot discard them. Continue with \
                    `fogfun flink move --yes`.";
        return Err(text.to_owned().into());
    }
    give(data, order::DISCARD)?;
    let given_at = Instant::now();
    while gateway(&active(data)?)?.has_restarted {
        if given_at.elapsed() > Duration::from_secs(order::DISCARD_SECONDS_MAX + 1) {
            let text = "The results are still held back. Check that Kafka answers and that Flink's job is \
                        stopped, and run this again.";
            return Err(text.to_owned().into());
        }
        std::thread::sleep(Duration::from_millis(100));
    }
    // Waits until the discard is committed. If a crash undid it, the node would also hold back the results of
    // the next Flink job.
    give(data, order::COMMIT)?;
    print(
        "The held results are discarded. Now start the job from its last checkpoint before the faulty \
         restart, for example with `start.sh --from CHECKPOINT`. `start.sh --from` alone lists the \
         checkpoints. Start it that way even if the job has returned to that checkpoint already: its results \
         since then were discarded too.",
    );
    Ok(Exit::Done)
}

/// Sends a command to the node's gateway to Flink, and returns once the gateway has committed its effects.
fn give(data: &Path, order: &str) -> Result<u64, Failure> {
    ask::count(data, &AdminRequest::Trigger { ingress: GATEWAY.to_string(), name: order.to_owned() })
}

fn active(data: &Path) -> Result<Status, Failure> {
    let status = ask_running_node(data)?;
    if !status.node.serving {
        return Err(referral::for_status(&status)
            .unwrap_or_else(|| judge(&status, wall_ms()).headline)
            .into());
    }
    Ok(status)
}

fn gateway(status: &Status) -> Result<&FlinkStatus, Failure> {
    let missing =
        "the node's module.yaml has no document `fogfun.flink.v1/cluster`: add it, and restart the node";
    status.flink().ok_or_else(|| missing.to_owned().into())
}
