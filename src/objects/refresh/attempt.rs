//! One attempt to compare all classes, as a series of requests.
//!
//! 1. It reads the stored settings of the entities, and stores which of them have changed.
//! 2. It reads the sessions of the egresses, the declarations, and the listener's retained values.
//! 3. For each class, it reads the broker's retained values, lists the objects, and sends them requests.
//!    Plain fields come last, in passes of their own, so that a refused read of them costs no entity.
//! 4. It stores which fields all objects have announced or restored.
//!
//! After a crash before the last step, the next attempt makes these requests again. A failure skips
//! only the work that depends on it.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use embassy_time::Instant;
use fogfun_advice::table::RowReader;
use fogfun_core::admin::objects::{Class, ObjectAsk};
use fogfun_core::admin::{AdminReply, AdminRequest, Status};
use fogfun_core::connector::io::ConnectorIndex;
use fogfun_module::Application;

use super::plain_fields::{EgressSession, is_plain};
use super::retained::RetainedValues;
use super::rule::{ClassRefreshPlanner, RetainedValuesByLocation};
use super::settings::EgressSettings;

/// What the shell must read or send.
pub enum RefreshIoRequest {
    /// Reads the classes from the declarations in the data directory.
    Declarations,
    /// Reads the retained values that match the topic filters, through a second connection to the broker of
    /// this egress.
    Retained(ConnectorIndex, Vec<String>),
    /// Sends an admin request to the workers.
    Admin(Box<AdminRequest>),
}

/// The outcome of a [`RefreshIoRequest`].
pub enum RefreshIoResponse {
    /// The classes, by function type.
    Declarations(BTreeMap<String, Class>),
    /// The values at the broker.
    Retained(RetainedValues),
    /// The committed reply of the workers.
    Admin(AdminReply),
    /// The answer to [`AdminRequest::Status`].
    Status(Box<Status>),
    /// Why the request failed.
    Failed(String),
}

pub(super) struct RefreshAttempt {
    pub(super) began: Instant,
    pub(super) scope: RefreshScope,
    pub(super) failure: Option<RefreshFailure>,
    application: Arc<Application>,
    /// The work that is left. An open request belongs to the first step.
    steps: VecDeque<RefreshStep>,
    /// `None` while the stored settings are unknown.
    settings: Option<EgressSettings>,
    /// The egresses whose plain fields must be restored.
    due_sessions: Vec<EgressSession>,
    retained: RetainedValuesByLocation,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum RefreshScope {
    /// The attempt only records which settings have changed.
    Settings,
    Comparison,
}

#[derive(Debug, thiserror::Error)]
pub(super) enum RefreshFailure {
    #[error("{0}. The node compares them again when a program starts")]
    Unanswered(String),
    #[error("{0}")]
    Other(String),
}

enum RefreshStep {
    ReadSettings,
    StoreSettings,
    ReadSessions,
    ReadDeclarations,
    ReadListener { after: Option<String> },
    ReadBroker(ConnectorIndex, Vec<String>),
    Compare(Box<ObjectScan>),
}

/// Lists the objects of one class page by page, and sends them the requests that the rule finds.
struct ObjectScan {
    rule: ClassRefreshPlanner,
    reader: RowReader<'static>,
    asks: VecDeque<ObjectAsk>,
    /// Whether all objects so far were listed, and have carried out their requests.
    is_complete: bool,
    /// Whether all requests so far were answered, even if with an error.
    is_answered: bool,
}

impl RefreshAttempt {
    pub(super) fn new(now: Instant, application: &Arc<Application>, scope: RefreshScope) -> Self {
        let mut steps = VecDeque::from([RefreshStep::ReadSettings, RefreshStep::StoreSettings]);
        if scope == RefreshScope::Comparison {
            if application.mqtt().any(is_plain) {
                steps.push_back(RefreshStep::ReadSessions);
            }
            steps.push_back(RefreshStep::ReadDeclarations);
        }
        Self {
            began: now,
            scope,
            failure: None,
            application: Arc::clone(application),
            steps,
            settings: None,
            due_sessions: Vec::new(),
            retained: RetainedValuesByLocation::default(),
        }
    }

    pub(super) fn has_settings(&self) -> bool {
        self.settings.is_some()
    }

    /// Returns `None` when the attempt is over.
    pub(super) fn next_request(&mut self) -> Option<RefreshIoRequest> {
        loop {
            let request = match self.steps.front_mut()? {
                RefreshStep::ReadDeclarations => return Some(RefreshIoRequest::Declarations),
                RefreshStep::ReadBroker(egress, filters) => {
                    self.retained.at_broker = None;
                    return Some(RefreshIoRequest::Retained(*egress, filters.clone()));
                }
                RefreshStep::ReadSettings => Some(AdminRequest::EntitySettingsGet),
                RefreshStep::ReadSessions => Some(AdminRequest::Status),
                RefreshStep::StoreSettings => {
                    self.settings.as_mut().and_then(EgressSettings::request_to_store)
                }
                RefreshStep::ReadListener { after } => {
                    Some(AdminRequest::RetainedList { after: after.clone() })
                }
                RefreshStep::Compare(pass) => pass.next_request(),
            };
            if let Some(request) = request {
                return Some(RefreshIoRequest::Admin(Box::new(request)));
            }
            if let Some(RefreshStep::Compare(pass)) = self.steps.pop_front()
                && let Some(settings) = &mut self.settings
            {
                if pass.is_complete {
                    pass.rule.note_announced(settings);
                }
                // An object that fails each time must not make every reconnect repeat the others' values.
                if pass.is_answered {
                    pass.rule.note_restored(settings, &self.retained);
                }
            }
        }
    }

    pub(super) fn handle_response(&mut self, response: RefreshIoResponse) {
        let Some(step) = self.steps.pop_front() else { return };
        if let Some(why) = response.why_unanswered() {
            self.failure = Some(RefreshFailure::Unanswered(why.to_owned()));
        }

        match (step, response) {
            (RefreshStep::ReadSettings, RefreshIoResponse::Admin(AdminReply::StoredJson { json })) => {
                self.settings = Some(EgressSettings::new(&self.application, &json));
            }
            (RefreshStep::StoreSettings, RefreshIoResponse::Admin(AdminReply::Done { .. })) => {}
            (RefreshStep::ReadSettings | RefreshStep::StoreSettings, _) => self.settings = None,
            (_, RefreshIoResponse::Status(status)) => {
                if let Some(settings) = &mut self.settings {
                    self.due_sessions = settings.restored.due(&self.application, &status);
                }
            }
            (_, RefreshIoResponse::Declarations(classes)) => self.plan(&classes),
            (_, RefreshIoResponse::Retained(values)) => self.retained.at_broker = Some(values),
            (_, RefreshIoResponse::Admin(AdminReply::Retained { records, next })) => {
                self.retained.at_listener.get_or_insert_default().insert_stored(&records);
                if next.is_some() {
                    self.steps.push_front(RefreshStep::ReadListener { after: next });
                }
            }
            (
                step,
                RefreshIoResponse::Failed(why) | RefreshIoResponse::Admin(AdminReply::Error { text: why }),
            ) => {
                self.fail(&step, why);
            }
            (RefreshStep::Compare(mut pass), RefreshIoResponse::Admin(reply)) => {
                if pass.handle_reply(reply, &self.retained) {
                    self.steps.push_front(RefreshStep::Compare(pass));
                }
            }
            (step, RefreshIoResponse::Admin(_)) => self.fail(&step, "storage is damaged".to_owned()),
        }
    }

    fn plan(&mut self, classes: &BTreeMap<String, Class>) {
        let mut rules = ClassRefreshPlanner::for_entities(&self.application, classes, self.settings.as_ref());
        rules.extend(ClassRefreshPlanner::for_plain_fields(&self.application, classes, &self.due_sessions));
        if rules.iter().any(ClassRefreshPlanner::reads_listener) {
            self.steps.push_back(RefreshStep::ReadListener { after: None });
        }
        for rule in rules {
            if let Some((egress, filters)) = rule.filters_at_broker() {
                self.steps.push_back(RefreshStep::ReadBroker(egress, filters));
            }
            let reader = RowReader::new(&rule.function_type, None);
            let pass =
                ObjectScan { rule, reader, asks: VecDeque::new(), is_complete: true, is_answered: true };
            self.steps.push_back(RefreshStep::Compare(Box::new(pass)));
        }
        self.steps.push_back(RefreshStep::StoreSettings);
    }

    fn fail(&mut self, step: &RefreshStep, why: String) {
        self.failure.get_or_insert(RefreshFailure::Other(why));
        match step {
            RefreshStep::ReadListener { .. } => self.retained.at_listener = None,
            RefreshStep::ReadBroker(..) => {
                self.steps.retain(|step| !matches!(step, RefreshStep::ReadBroker(..)))
            }
            _ => {}
        }
    }
}

impl ObjectScan {
    fn next_request(&mut self) -> Option<AdminRequest> {
        if self.asks.is_empty() {
            return self.reader.next_request();
        }
        let asks = self.asks.drain(..self.asks.len().min(ASKS_MAX)).collect();
        Some(AdminRequest::Objects { function_type: self.rule.function_type.clone(), asks })
    }

    /// Returns whether the pass can continue.
    fn handle_reply(&mut self, reply: AdminReply, retained: &RetainedValuesByLocation) -> bool {
        match reply {
            AdminReply::State { entries, next } => {
                let is_last = next.is_none();
                for row in self.reader.take(entries, next) {
                    self.asks.extend(self.rule.asks_of(row, retained));
                }
                if is_last {
                    self.asks.extend(self.rule.last_ask(retained));
                }
            }
            AdminReply::Objects { answers } => {
                self.is_complete &= answers.iter().all(|it| it.unanswered.is_none() && it.error.is_none());
                self.is_answered &= answers.iter().all(|it| it.unanswered.is_none());
            }
            AdminReply::Damaged { rest: Some(rest), .. } => {
                self.is_complete = false;
                self.rule.on_unlisted_objects();
                return self.handle_reply(*rest, retained);
            }
            _ => return false,
        }
        true
    }
}

impl RefreshIoResponse {
    /// Whether the workers were busy with the request until this response.
    pub(super) fn is_work(&self) -> bool {
        let Self::Admin(reply) = self else { return false };
        match reply {
            AdminReply::State { .. } | AdminReply::Retained { .. } | AdminReply::Damaged { .. } => true,
            AdminReply::Objects { .. } => self.why_unanswered().is_none(),
            _ => false,
        }
    }

    fn why_unanswered(&self) -> Option<&str> {
        let Self::Admin(AdminReply::Objects { answers }) = self else { return None };
        answers.iter().find_map(|answer| answer.unanswered.as_deref())
    }
}

/// The most messages to objects in one request. Chosen: a record waits behind at most this many calls.
const ASKS_MAX: usize = 50;
