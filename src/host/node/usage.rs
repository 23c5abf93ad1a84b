//! Finds the stored states that no function uses, so that `status` has the answer ready.
//!
//! A task lists the function types and state names that the workers have stored, a page at a time, and asks
//! the programs what they declare. It runs after a start, and again when its result may be outdated.
//!
//! Invariants:
//! - A state counts as unused only if the module does not bind its function type, or if that type's program
//!   does not declare it. A server at a URL is not asked, since it may be replaced without the node's
//!   knowledge.
//! - The task only reads.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use fogfun_core::admin::status::HostStatus;
use fogfun_core::admin::{AdminRequest, AlarmKind, StoredStates, UnusedStates};
use fogfun_core::remote::call::{AttemptFailureKind, CallOutcome, EndpointIndex};
use fogfun_core::remote::config::UrlTemplate;
use fogfun_core::remote::declaration::FunctionDeclaration;
use fogfun_core::remote::outcome::judge;
use fogfun_core::value::TypeName;
use fogfun_core::wiring::FunctionBinding;
use fogfun_core::wiring::Wiring;
use fogfun_module::Application;
use fogfun_process::inbox::Inbox;
use fogfun_worker::io::Broadcast;
use smol::channel::{Receiver, Sender};
use smol::{LocalExecutor, Task};

use super::held_classes::HeldClassTask;
use super::name_checks::RenameCheckTask;
use super::stored_states::{await_end_of_migration, visit_stored};
use crate::connections::timeout::timeout;
use crate::event::ShellEvent;
use crate::programs::ProgramRunner;
use crate::programs::declaration::declaration_call;

/// The handle of the task that finds stored states which no function uses. Dropping it stops the task.
pub(super) struct UnusedStateTask {
    result: Rc<UnusedStateScanResult>,
    wake: Sender<()>,
    _task: Task<()>,
    /// Checks the states that module.yaml renames. The search for unused states skips those.
    name_checks: RenameCheckTask,
    /// `None` if the node holds no class for an edit of its code.
    held_classes: Option<HeldClassTask>,
}

#[derive(Default)]
struct UnusedStateScanResult {
    unused: RefCell<Vec<UnusedStates>>,
    is_current: Cell<bool>,
    /// Whether a program that starts again may change the result: its declarations caused an entry in
    /// `unused`, or it was not serving.
    depends_on_program: Cell<bool>,
}

struct UnusedStateScan {
    application: Arc<Application>,
    inbox: Arc<Inbox<ShellEvent>>,
    programs: Rc<ProgramRunner>,
    result: Rc<UnusedStateScanResult>,
}

/// The number of ids by function type and state name. The entry without a state name counts all ids of the
/// type.
type StoredIdCounts = BTreeMap<(String, Option<String>), u64>;

impl UnusedStateTask {
    pub(super) fn start(
        application: &Arc<Application>,
        executor: &LocalExecutor<'static>,
        inbox: &Arc<Inbox<ShellEvent>>,
        programs: Rc<ProgramRunner>,
    ) -> Self {
        let result = Rc::new(UnusedStateScanResult::default());
        let (wake, woken) = smol::channel::bounded(1);
        let name_checks = RenameCheckTask::start(application, executor, inbox, Rc::clone(&programs));
        let hold = |edits| HeldClassTask::start(edits, application.renames(), executor, inbox);
        let held_classes = programs.edits.clone().map(hold);
        let survey = UnusedStateScan {
            application: Arc::clone(application),
            inbox: Arc::clone(inbox),
            programs,
            result: Rc::clone(&result),
        };
        Self { result, wake, _task: executor.spawn(survey.repeat(woken)), name_checks, held_classes }
    }

    /// If an admin request renames or deletes states, drops the findings about unused states of that function
    /// type, and checks again.
    pub(super) fn on_request(&self, request: &AdminRequest) {
        if let Some(held_classes) = &self.held_classes {
            held_classes.on_request(request);
        }
        let function_type = match request {
            AdminRequest::Migrate { migration } if !request.only_reads() => &migration.function_type,
            AdminRequest::StateDelete { function_type, .. }
            | AdminRequest::ObjectDelete { function_type, .. }
                if self.may_report(function_type) =>
            {
                function_type
            }
            _ => return,
        };
        self.outdate(|unused| unused.function_type == *function_type);
    }

    fn may_report(&self, function_type: &str) -> bool {
        let unused = self.result.unused.borrow();
        !self.result.is_current.get() || unused.iter().any(|unused| unused.function_type == function_type)
    }

    /// Searches for unused states again when a program starts serving, because its code may have changed.
    pub(super) fn on_broadcast(&self, broadcast: Broadcast) {
        self.name_checks.on_broadcast(broadcast);
        let is_outdated = match broadcast {
            Broadcast::Reloaded => true,
            Broadcast::Serving(..) => self.result.depends_on_program.get(),
            _ => false,
        };
        if is_outdated {
            self.outdate(|unused| unused.program.is_some());
        }
    }

    pub(super) fn add_status(&self, status: &mut HostStatus) {
        status.unused_states.clone_from(&self.result.unused.borrow());
        status.is_surveying_states = !self.result.is_current.get();
        if let Some(held_classes) = &self.held_classes {
            held_classes.add_status(status);
        }
    }

    /// Removes the findings about unused states that `is_doubtful` selects, and wakes the task to check
    /// again.
    fn outdate(&self, is_doubtful: impl Fn(&UnusedStates) -> bool) {
        self.result.unused.borrow_mut().retain(|unused| !is_doubtful(unused));
        self.result.is_current.set(false);
        let _already_pending = self.wake.try_send(());
    }
}

impl UnusedStateScan {
    async fn repeat(self, woken: Receiver<()>) {
        loop {
            await_end_of_migration(&self.inbox).await;
            let stored = self.list_stored().await;
            let unused = self.find_unused(&stored).await;
            let has_unused = !unused.is_empty();
            if woken.is_empty() {
                self.publish(unused);
            }
            if has_unused {
                timeout(REFRESH_INTERVAL, woken.recv()).await;
            } else if woken.recv().await.is_err() {
                return;
            }
        }
    }

    /// Counts the stored ids by function type and state name. Skips states that cannot be read or that the
    /// module renames. An application that has moved to Flink has no states here.
    async fn list_stored(&self) -> StoredIdCounts {
        let mut stored = StoredIdCounts::new();
        let renames = self.application.renames();
        let count = |StoredStates { function_type, name, ids }| {
            if renames.iter().any(|rename| rename.retires((&function_type, name.as_deref()))) {
                return;
            }
            let kind = (function_type, name);
            if stored.len() < KINDS_MAX || stored.contains_key(&kind) {
                *stored.entry(kind).or_default() += ids;
            }
        };
        let _may_be_partial = visit_stored(&self.inbox, count).await;
        stored
    }

    async fn find_unused(&self, stored: &StoredIdCounts) -> Vec<UnusedStates> {
        self.result.depends_on_program.set(false);
        let mut unused = Vec::new();
        for ((function_type, _), &ids) in stored.iter().filter(|((_, name), _)| name.is_none()) {
            let Ok(parsed) = TypeName::parse(function_type) else { continue };
            let whole = UnusedStates { function_type: function_type.clone(), name: None, ids, program: None };
            let endpoint = match self.application.binding(&parsed) {
                Some(FunctionBinding::Remote(endpoint)) => endpoint,
                Some(FunctionBinding::Embedded) => continue,
                None => {
                    unused.push(whole);
                    continue;
                }
            };
            let UrlTemplate::Program(program) = &self.application.endpoints[endpoint.0].url else { continue };
            let whole = UnusedStates { program: Some(program.to_string()), ..whole };
            let before = unused.len();
            match self.ask_program(endpoint, parsed).await {
                Some(FunctionDeclaration::NotServed) => unused.push(whole),
                Some(FunctionDeclaration::States(declared)) => {
                    unused.extend(undeclared(stored, &whole, &declared))
                }
                None => {}
            }
            if unused.len() > before {
                self.result.depends_on_program.set(true);
            }
        }
        unused
    }

    async fn ask_program(
        &self,
        endpoint: EndpointIndex,
        function_type: TypeName,
    ) -> Option<FunctionDeclaration> {
        let config = &self.application.endpoints[endpoint.0];
        let call = declaration_call(&self.application, endpoint, function_type)?;
        let outcome = self.programs.perform(&call).await;
        if matches!(outcome, CallOutcome::Failed { failure: AttemptFailureKind::Unreachable, .. }) {
            self.result.depends_on_program.set(true);
        }
        let reply = judge(&outcome, &config.retry).ok()?.body;
        FunctionDeclaration::decode(&reply)
    }

    fn publish(&self, unused: Vec<UnusedStates>) {
        for new in unused.iter().filter(|new| !self.result.unused.borrow().contains(new)) {
            let text = format!("{}; `fogfun status` says what to do", new.text());
            self.inbox.push(ShellEvent::Alarm { kind: AlarmKind::StatesUnused, text: text.into() });
        }
        self.result.unused.replace(unused);
        self.result.is_current.set(true);
    }
}

/// Returns the stored states of `whole.function_type` whose names are not in `declared`.
fn undeclared(stored: &StoredIdCounts, whole: &UnusedStates, declared: &[String]) -> Vec<UnusedStates> {
    let mut unused = Vec::new();
    for ((function_type, name), &ids) in stored {
        if *function_type == whole.function_type && name.as_ref().is_some_and(|name| !declared.contains(name))
        {
            unused.push(UnusedStates { name: name.clone(), ids, ..whole.clone() });
        }
    }
    unused
}

/// The most pairs of function type and state name that are checked for being unused. An application has a few
/// dozen.
const KINDS_MAX: usize = 1_024;
/// The search for unused states is repeated after this time, because they may have expired.
const REFRESH_INTERVAL: Duration = Duration::from_secs(3_600);
