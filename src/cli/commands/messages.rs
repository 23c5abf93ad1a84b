//! The command `messages drop`: deletes the messages that wait for a function, or else the results that wait
//! for an egress of that name, or the queue of a site or client at the listener. Without `--yes` it counts
//! them.

use std::path::Path;

use fogfun_advice::sites;
use fogfun_core::admin::AdminRequest;
use fogfun_core::state::key::CONNECTOR_TYPE;

use super::status;
use crate::cli::arguments::{MessagesCommand, MessagesDrop};
use crate::cli::node::ask;
use crate::cli::node::data::with_data;
use crate::cli::{Exit, Failure, print, print_error};

pub(crate) fn messages(command: MessagesCommand) -> Result<Exit, Failure> {
    let MessagesCommand::Drop(arguments) = command;
    if arguments.function_type.contains('/') {
        drop_messages(arguments)
    } else {
        drop_client_queue(arguments)
    }
}

/// Drops the messages of a function, or else the results of an egress.
fn drop_messages(arguments: MessagesDrop) -> Result<Exit, Failure> {
    let MessagesDrop { function_type: name, mut id, yes, data } = arguments;
    let count = |function_type: &str, id: &Option<String>| {
        ask::count(
            &data,
            &AdminRequest::MessageCount { function_type: function_type.to_owned(), id: id.clone() },
        )
    };

    let mut function_type = name.clone();
    let mut waiting = count(&function_type, &id)?;
    if waiting == 0 {
        let is_for_one_id = id.is_some();
        // No function has messages, so tries an egress. Its results wait under the type `fogfun/session`,
        // with the egress's name as the id.
        function_type = CONNECTOR_TYPE.to_string();
        id = Some(name.clone());
        waiting = count(&function_type, &id)?;
        if waiting > 0 && is_for_one_id {
            let text = format!("{name} is an egress, whose results are dropped together: leave out --id");
            return Err(Failure(Exit::NotFound, text));
        }
        if waiting == 0 {
            return Err(Failure(Exit::NotFound, format!("no such messages wait for {name}")));
        }
    }

    if !yes {
        let what = if function_type == CONNECTOR_TYPE.as_str() { "results" } else { "messages" };
        print_waiting(what, waiting);
        return Ok(Exit::Done);
    }

    let request = AdminRequest::MessageDrop { function_type, id };
    let mut dropped = 0;
    // Each request drops as many messages as fit into one commit. New ones may keep arriving, so the loop
    // stops at the number that was counted first.
    if let Err(Failure(exit, text)) = ask::repeat(&data, &request, waiting, &mut dropped) {
        let text = if dropped == 0 { text } else { format!("{text} (dropped so far: {dropped})") };
        return Err(Failure(exit, text));
    }

    print(&format!("dropped: {dropped}"));
    if dropped < waiting {
        tell_of_shared_outbox(&data, &name);
    }
    Ok(Exit::Done)
}

/// Says where an egress's remaining results are, if they are in flight in a session that it shares.
fn tell_of_shared_outbox(data: &Path, egress: &str) {
    if let Ok(status) = status::ask_running_node(data)
        && let Some(egress) = status.connectors().find(|it| it.name == egress && it.outbox_in_flight > 0)
        && let Some(session) = &egress.shares
    {
        let drop = with_data(&format!("fogfun messages drop {session}"), data);
        print_error(&format!(
            "still in flight in a shared session: {}. `{drop}` drops them, together with those of its other \
             egresses",
            egress.outbox_in_flight
        ));
    }
}

/// Deletes the MQTT sessions of a site or a client id at the built-in broker, with their queues.
fn drop_client_queue(arguments: MessagesDrop) -> Result<Exit, Failure> {
    let MessagesDrop { function_type: name, id, yes, data } = arguments;
    if id.is_some() {
        return Err(Failure::usage(format!(
            "--id needs a function type, but `{name}` is not namespace/name"
        )));
    }
    let waiting = ask::count(&data, &AdminRequest::ClientQueueCount { name: name.clone() })?;
    if waiting == 0 && !is_removed_site(&data, &name) {
        let text = format!(
            "no running listener has records for a site or a client id `{name}`. A function or an egress is named \
             namespace/name"
        );
        return Err(Failure(Exit::NotFound, text));
    }
    if !yes {
        print_waiting("messages", waiting);
        return Ok(Exit::Done);
    }
    let dropped = ask::count(&data, &AdminRequest::ClientQueueDrop { name })?;
    print(&format!("dropped: {dropped}"));
    Ok(Exit::Done)
}

fn print_waiting(what: &str, waiting: u64) {
    print(&format!("waiting {what}: {waiting}; add --yes to drop them permanently"));
}

/// Whether `name` is a site whose user was removed. Its sessions remain even if their queues are empty, and
/// `status` reports its login attempts.
fn is_removed_site(data: &Path, name: &str) -> bool {
    let Ok(status) = status::ask_running_node(data) else { return false };
    let sites = sites::summarise(&status).unwrap_or_default();
    sites.iter().any(|site| site.name == name && site.expires_in_ms.is_some())
}
