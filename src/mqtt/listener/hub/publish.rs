//! Receives the reports of sites, and detects records of declared sessions that would reach no receiver.
//!
//! `status` shows the topic of a record that reaches no receiver. If a site sent it, it is also refused, so
//! that the site learns of the fault.

use fogfun_core::admin::{AlarmKind, SiteReport};

use super::Hub;
use crate::codec::REPORT_TOPIC;
use crate::listener::context::ListenerContext;
use crate::listener::records::record::Record;
use crate::listener::routing::dispatcher::Dispatcher;
use crate::listener::sessions::table::SessionTable;

impl Hub {
    /// If the record is a site's status report, keeps it for `status` and returns true. It is then not
    /// routed.
    pub(crate) fn take_report(
        &mut self,
        session_number: u64,
        record: &Record,
        sessions: &SessionTable,
        context: &mut ListenerContext<'_>,
    ) -> bool {
        if context.state.config.sites.is_none() {
            return false;
        }
        let fields = record.fields();
        if fields.topic != REPORT_TOPIC {
            return false;
        }
        let Some(session) = sessions.get(session_number) else { return false };
        let Some(site) = self.sites.get_mut(&session.id) else { return false };
        let is_valid = site.on_report(context.now, fields.payload);
        if !is_valid {
            let text = format!("dropped a record: {} sent {}", session.name(), SiteReport::INVALID);
            context.event(AlarmKind::TopicRefused, &text);
            context.state.status.dropped += 1;
        }
        true
    }
}

/// If a declared session's record is not retained and would reach no ingress or subscriber, notes its topic
/// for `status`. Returns whether to refuse the record, which is done only to a site.
pub(crate) fn note_unrouted(
    session_number: u64,
    record: &Record,
    sessions: &SessionTable,
    dispatcher: &Dispatcher,
    context: &mut ListenerContext<'_>,
) -> bool {
    let Some(session) = sessions.get(session_number).filter(|it| it.declared.is_some()) else {
        return false;
    };
    let fields = record.fields();
    // Topics that begin with `$` are skipped here, because the dispatcher refuses them with its own reason
    // code.
    if fields.retain
        || fields.topic.starts_with('$')
        || dispatcher.connectors.is_taken(&fields)
        || dispatcher.has_receiver(fields.topic, sessions, context.state)
    {
        return false;
    }
    if let Some(faults) = context.state.client_faults.get_mut(&session.id) {
        faults.unrouted_topic = Some(fields.topic.to_owned());
    }
    session.is_site()
}
