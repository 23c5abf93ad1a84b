//! Calls the functions of outputs: an operation in Rust on another thread, or a function of the Python
//! program. [`fogfun_http::egress`] decides what each call gets.
//!
//! Invariant: each call is answered by exactly one driver message to its connector, when the function has
//! returned or the supervisor has given the call up. A function in Rust may take for ever.

use std::io::Write as _;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::rc::Rc;
use std::sync::Arc;

use bytes::Bytes;
use fogfun_core::admin::failure::Failure;
use fogfun_core::connector::io::{ConnectorIndex, DriverMessage};
use fogfun_core::function::{AsyncOperation, FunctionError, panicked};
use fogfun_core::remote::call::{AttemptFailureKind, CallAttempt, CallKind, CallNumber, CallOutcome};
use fogfun_core::remote::config::RetryPolicy;
use fogfun_core::remote::extension::{BatchStop, StopCause};
use fogfun_core::remote::outcome::{judge, printable};
use fogfun_core::remote::request::{RecipientKind, encode_request_for};
use fogfun_core::state::value::Envelope;
use fogfun_core::value::json::DELIVERIES_TYPENAME;
use fogfun_core::value::key_group::KeyGroup;
use fogfun_core::value::{Address, TypeName, TypedValue};
use fogfun_core::wiring::{FunctionBinding, Wiring as _};
use fogfun_http::egress::{DeliveryCall, DeliveryOutcome, FunctionEgressConfig};
use fogfun_module::Application;
use fogfun_process::inbox::Inbox;
use fogfun_process::unblock;
use smol::LocalExecutor;

use crate::connections::driver::{ConnectorDriver, DriverContext};
use crate::dev::is_under_dev;
use crate::event::ShellEvent;
use crate::programs::ProgramRunner;

pub(crate) fn start(node: &DriverContext<'_>, programs: &Rc<ProgramRunner>) -> Box<dyn ConnectorDriver> {
    Box::new(FunctionEgressDriver {
        egresses: node.application.connectors_of_kind(),
        application: Arc::clone(node.application),
        programs: Rc::clone(programs),
        executor: Rc::clone(node.executor),
        inbox: Arc::clone(node.inbox),
        is_started: false,
    })
}

struct FunctionEgressDriver {
    egresses: Vec<(ConnectorIndex, Arc<FunctionEgressConfig>)>,
    application: Arc<Application>,
    programs: Rc<ProgramRunner>,
    executor: Rc<LocalExecutor<'static>>,
    inbox: Arc<Inbox<ShellEvent>>,
    /// Whether `start` was called. An offline command never calls it, so no function runs then.
    is_started: bool,
}

impl ConnectorDriver for FunctionEgressDriver {
    fn start(&mut self) -> Result<(), String> {
        self.is_started = true;
        Ok(())
    }

    fn handle_driver_message(&mut self, connector: ConnectorIndex, message: &DriverMessage) {
        if !self.is_started {
            return;
        }
        let Some(call) = message.get::<DeliveryCall>().cloned() else { return };
        let Some((_, config)) = self.egresses.iter().find(|(own, _)| *own == connector) else {
            unreachable!("only an output to a function sends this message")
        };

        let config = Arc::clone(config);
        let application = Arc::clone(&self.application);
        let programs = Rc::clone(&self.programs);
        let inbox = Arc::clone(&self.inbox);
        let task = async move {
            let deliveries = TypedValue::new(DELIVERIES_TYPENAME, call.deliveries.clone());
            let outcome = match application.operations.get(&config.function) {
                Some(operation) => {
                    outcome_of_operation(run_operation(Arc::clone(operation), deliveries).await)
                }
                None => {
                    let function = &config.function;
                    let (outcome, retry) =
                        call_program(&application, &programs, function, deliveries, CallKind::Ordinary).await;
                    outcome_of(&outcome, retry)
                }
            };
            if is_under_dev() {
                show(&config.name, &call, &outcome);
            }
            let group = KeyGroup::from_id(config.name.as_str());
            inbox.push(ShellEvent::DriverMessage { connector, group, message: DriverMessage::new(outcome) });
        };
        self.executor.spawn(task).detach();
    }
}

pub(crate) async fn run_operation(
    operation: Arc<dyn AsyncOperation>,
    argument: TypedValue,
) -> Result<TypedValue, FunctionError> {
    let run = move || {
        catch_unwind(AssertUnwindSafe(|| operation.run(&argument)))
            .unwrap_or_else(|panic| Err(panicked(&*panic)))
    };
    unblock(run).await
}

fn outcome_of_operation(result: Result<TypedValue, FunctionError>) -> DeliveryOutcome {
    let Err(error) = result else { return DeliveryOutcome::Returned };
    let text = printable(error.to_string().as_bytes());
    let failure = Failure::new(text);
    if error.is_terminal() { DeliveryOutcome::Refused(failure) } else { DeliveryOutcome::Failed(failure) }
}

/// Invokes a function type that has no state, with one message. Returns the outcome, and the endpoint's
/// policy by which it is judged.
pub(crate) async fn call_program<'a>(
    application: &'a Application,
    programs: &ProgramRunner,
    function: &TypeName,
    argument: TypedValue,
    kind: CallKind,
) -> (CallOutcome, &'a RetryPolicy) {
    let Some(FunctionBinding::Remote(endpoint)) = application.binding(function) else {
        unreachable!("the application was linked")
    };
    let config = &application.endpoints[endpoint.0].config;
    // The id chooses among the program's processes, so a function always runs in the same one.
    let Ok(target) = Address::new(function.clone(), function.name()) else {
        unreachable!("a name is shorter than the longest id")
    };
    let Some(url) = config.url.url_for(&target) else { unreachable!("a program serves any name") };

    let recipient = RecipientKind::Program;
    let extension = recipient.extension(application.named_zone().as_ref());
    let message = Envelope::new(None, argument, None);
    let call = CallAttempt {
        number: CallNumber(0),
        endpoint,
        url,
        body: encode_request_for(recipient, &extension, &target, [].into_iter(), [&message].into_iter()),
        kind,
        is_extra: false,
        reply_bytes_max: None,
    };
    (programs.perform(&call).await, &config.retry)
}

/// Returns the program's reply, or why there is none. The cause is quoted without the words of the transport,
/// which mean nothing to an output's user.
pub(crate) fn reply_in(outcome: &CallOutcome, retry: &RetryPolicy) -> Result<Bytes, String> {
    match (judge(outcome, retry), outcome) {
        (Ok(reply), _) => Ok(reply.body),
        (Err(_), CallOutcome::Answered { body, .. }) => Err(printable(body)),
        (Err(_), CallOutcome::Failed { failure: AttemptFailureKind::TimedOut, text, .. }) => {
            Err(format!("{text}, the endpoint's `transport.call` in module.yaml"))
        }
        (Err(_), CallOutcome::Failed { text, .. }) => Err(text.clone()),
    }
}

fn outcome_of(outcome: &CallOutcome, retry: &RetryPolicy) -> DeliveryOutcome {
    let reply = match reply_in(outcome, retry) {
        Ok(reply) => reply,
        Err(text) => return DeliveryOutcome::Failed(Failure::new(text)),
    };
    match BatchStop::read(&reply, 1) {
        Ok(None) => DeliveryOutcome::Returned,
        Ok(Some(BatchStop { error, cause: StopCause::Rejection, .. })) => DeliveryOutcome::Refused(error),
        Ok(Some(BatchStop { error, .. })) => DeliveryOutcome::Failed(error),
        Err(error) => DeliveryOutcome::Failed(Failure::new(error.to_string())),
    }
}

/// Prints a call the way `dev` prints a record: a label, the egress, and the beginning of the payload.
fn show(egress: &TypeName, call: &DeliveryCall, outcome: &DeliveryOutcome) {
    let end = match outcome {
        DeliveryOutcome::Returned => "done".to_owned(),
        DeliveryOutcome::Refused(error) => format!("refused: {error}"),
        DeliveryOutcome::Failed(error) => format!("failed: {error}"),
    };
    let _terminal_closed =
        writeln!(std::io::stdout(), "call {egress} {} -> {end}", printable(&call.deliveries));
}
