//! Calls the functions that objects ask: an operation in Rust on another thread, or a function of the Python
//! program. [`fogfun_http::egress`] decides which question is asked when, and what the end of a call means.
//!
//! Invariants:
//! - Unless it is aborted, each call is answered by exactly one driver message to its connector, at the
//!   question's timeout at the latest. The function may run on, and what it then returns is dropped.
//! - Only the connector repeats a call. It could not tell that a question has had no effect otherwise.

use std::collections::BTreeMap;
use std::io::Write as _;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use fogfun_core::connector::io::{ConnectorIndex, DriverMessage};
use fogfun_core::remote::call::{AttemptFailureKind, CallKind, CallOutcome};
use fogfun_core::remote::config::RetryPolicy;
use fogfun_core::remote::outcome::printable;
use fogfun_core::remote::reply::egress_value;
use fogfun_core::value::asked_function::FunctionVerdict;
use fogfun_core::value::key_group::KeyGroup;
use fogfun_core::value::{TypeName, TypedValue};
use fogfun_http::egress::{AbortRequest, AskedFunctionConfig, QuestionCall, QuestionCallEnd};
use fogfun_module::Application;
use fogfun_process::inbox::Inbox;
use smol::{LocalExecutor, Task, Timer};

use crate::connections::driver::{ConnectorDriver, DriverContext};
use crate::dev::is_under_dev;
use crate::event::ShellEvent;
use crate::function_egress::{call_program, reply_in, run_operation};
use crate::programs::ProgramRunner;

pub(crate) fn start(node: &DriverContext<'_>, programs: &Rc<ProgramRunner>) -> Box<dyn ConnectorDriver> {
    Box::new(AskedFunctionDriver {
        egresses: node.application.connectors_of_kind(),
        application: Arc::clone(node.application),
        programs: Rc::clone(programs),
        executor: Rc::clone(node.executor),
        inbox: Arc::clone(node.inbox),
        running: BTreeMap::new(),
        is_started: false,
    })
}

struct AskedFunctionDriver {
    egresses: Vec<(ConnectorIndex, Arc<AskedFunctionConfig>)>,
    application: Arc<Application>,
    programs: Rc<ProgramRunner>,
    executor: Rc<LocalExecutor<'static>>,
    inbox: Arc<Inbox<ShellEvent>>,
    /// The calls by connector and number. Dropping one withdraws it, unless its function has begun.
    running: BTreeMap<(usize, u64), Task<()>>,
    /// Whether `start` was called. An offline command never calls it, so no function runs then.
    is_started: bool,
}

impl ConnectorDriver for AskedFunctionDriver {
    fn start(&mut self) -> Result<(), String> {
        self.is_started = true;
        Ok(())
    }

    fn handle_driver_message(&mut self, connector: ConnectorIndex, message: &DriverMessage) {
        if !self.is_started {
            return;
        }
        if let Some(AbortRequest(number)) = message.get() {
            self.running.remove(&(connector.0, *number));
        }
        let Some(call) = message.get::<QuestionCall>().cloned() else { return };
        let Some((_, config)) = self.egresses.iter().find(|(own, _)| *own == connector) else {
            unreachable!("only an asked function sends this message")
        };

        let key = (connector.0, call.number);
        let config = Arc::clone(config);
        let application = Arc::clone(&self.application);
        let programs = Rc::clone(&self.programs);
        let inbox = Arc::clone(&self.inbox);
        let task = async move {
            let end = smol::future::or(time_out(&call), ask(&application, &programs, &config, &call)).await;
            if is_under_dev() || application.is_dry {
                show(&config.name, &call, &end);
            }
            let group = KeyGroup::from_id(config.name.as_str());
            let message = DriverMessage::new(call.report(end));
            inbox.push(ShellEvent::DriverMessage { connector, group, message });
        };
        self.running.retain(|_, task| !task.is_finished());
        self.running.insert(key, self.executor.spawn(task));
    }
}

async fn time_out(call: &QuestionCall) -> QuestionCallEnd {
    let left = call.ends.saturating_duration_since(embassy_time::Instant::now());
    Timer::after(Duration::from_micros(left.as_micros())).await;
    QuestionCallEnd::TimedOut
}

async fn ask(
    application: &Application,
    programs: &ProgramRunner,
    config: &AskedFunctionConfig,
    call: &QuestionCall,
) -> QuestionCallEnd {
    if application.is_dry {
        let verdict = FunctionVerdict::UnfitQuestion("a dry run calls no function".to_owned());
        return QuestionCallEnd::Verdict(verdict);
    }

    let argument = call.argument.to_value();
    if let Some(operation) = application.operations.get(&config.function) {
        return match run_operation(Arc::clone(operation), argument).await {
            Ok(value) => end_with(Some(value)),
            Err(error) => QuestionCallEnd::Raised(printable(error.to_string().as_bytes())),
        };
    }
    let (outcome, retry) =
        call_program(application, programs, &config.function, argument, CallKind::Unrepeatable).await;
    end_of(&outcome, retry)
}

fn end_of(outcome: &CallOutcome, retry: &RetryPolicy) -> QuestionCallEnd {
    use AttemptFailureKind::{Declined, Refused, TooLarge, Unreachable};

    match outcome {
        CallOutcome::Failed { failure: Unreachable | Refused | Declined, text } => {
            QuestionCallEnd::Unsent(text.clone())
        }
        CallOutcome::Failed { failure: TooLarge, text } => {
            QuestionCallEnd::Verdict(FunctionVerdict::UnfitAnswer(format!("the answer is too long: {text}")))
        }
        _ => match reply_in(outcome, retry) {
            Ok(reply) => end_with(egress_value(&reply)),
            Err(text) if matches!(outcome, CallOutcome::Answered { status: 500, .. }) => {
                QuestionCallEnd::Raised(text)
            }
            Err(text) => QuestionCallEnd::Failed(text),
        },
    }
}

fn end_with(value: Option<TypedValue>) -> QuestionCallEnd {
    match value.as_ref().and_then(FunctionVerdict::from_value) {
        Some(verdict) => QuestionCallEnd::Verdict(verdict),
        None => QuestionCallEnd::Failed("it is not declared as a function with an answer".to_owned()),
    }
}

/// Prints a call the way `dev` prints a record: a label, the egress, and the beginning of the payload.
fn show(egress: &TypeName, call: &QuestionCall, end: &QuestionCallEnd) {
    let end = match end {
        QuestionCallEnd::Verdict(FunctionVerdict::Returned(json)) => printable(json),
        QuestionCallEnd::Verdict(FunctionVerdict::Refused(text)) => {
            format!("refused: {}", printable(text.as_bytes()))
        }
        QuestionCallEnd::Verdict(FunctionVerdict::UnfitQuestion(text) | FunctionVerdict::Busy(text))
        | QuestionCallEnd::Unsent(text) => format!("not called: {}", printable(text.as_bytes())),
        QuestionCallEnd::Verdict(FunctionVerdict::UnfitAnswer(text))
        | QuestionCallEnd::Raised(text)
        | QuestionCallEnd::Failed(text) => {
            format!("failed: {}", printable(text.as_bytes()))
        }
        QuestionCallEnd::TimedOut => "no answer".to_owned(),
    };
    let value = printable(call.argument.value.get().as_bytes());
    let _terminal_closed = writeln!(std::io::stdout(), "ask {egress} {value} -> {end}");
}
