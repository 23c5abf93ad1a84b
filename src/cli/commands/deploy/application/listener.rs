//! The option `--listener`: rewrites the boards' copy of the module, so that the boards are its broker.
//!
//! The rewritten module ends with [`MARK`]. So the option belongs to a version, and `--back` returns to that
//! version's broker. The devices' password belongs to no version, like every list of users.

use std::sync::Arc;

use fogfun_core::value::text::lines;
use fogfun_document::error::{ErrorCollector, SourceFile};
use fogfun_document::yaml::{self, Yaml};
use fogfun_module::Specification;
use fogfun_mqtt::config::LISTENER;
use fogfun_mqtt::listener::ListenerConfig;

use super::broker::uses_variable;
use super::users::UserList;
use crate::cli::commands::deploy::board::facts::BoardFacts;

/// The `usersFile` of the listener that `deploy` adds.
pub(crate) const DEVICES_USERS: &str = "devices-users";
pub(crate) const DEVICES_USER: &str = "devices";
const MARK: &str = "\n# `fogfun deploy --listener` has made the boards the broker.\n";
const LISTENER_KIND: &str = "fogfun.mqtt.v1/listener";
/// The kinds of documents whose `address` is that of an MQTT broker.
const CLIENT_KINDS: [&str; 4] =
    ["fogfun.mqtt.v1/broker", "fogfun.mqtt.v1/ingress", "fogfun.mqtt.v1/egress", "fogfun.metrics.v1/mqtt"];

/// Replaces each address that uses `${BROKER}`, and adds a listener unless the module has one. The lines keep
/// their numbers, so that errors still point into the user's file.
pub(crate) fn rewrite(module: &str, access_file: Option<&str>) -> String {
    let documents = read_documents(module);
    let mut text = module.to_owned();
    for node in documents.iter().filter_map(replaceable_address) {
        let line_start = text.split_inclusive('\n').take(node.place.line - 1).map(str::len).sum();
        let rest = text.split_off(line_start);
        text += &rest.replacen(node.text().unwrap_or_default().trim(), LISTENER, 1);
    }

    text += MARK;
    if !documents.iter().any(|document| kind(document) == LISTENER_KIND) {
        text += &format!("---\nkind: {LISTENER_KIND}\nspec:\n");
        text += &format!("  address: 0.0.0.0\n  usersFile: {DEVICES_USERS}\n");
        if let Some(file) = access_file {
            text += &format!("  accessFile: {file}\n");
        }
    }
    text
}

pub(crate) fn is_rewritten(module: &str) -> bool {
    module.contains(MARK)
}

/// Whether [`rewrite`] has added the module's listener, which then has the user `devices`.
pub(crate) fn is_added(module: &str) -> bool {
    module.split_once(MARK).is_some_and(|(_, added)| added.contains(LISTENER_KIND))
}

/// Reads only the listener of a module, whose other documents may need the wiring of its classes.
pub(crate) fn read(module: &str, variable: &dyn Fn(&str) -> Option<String>) -> Option<ListenerConfig> {
    let is_listener = |text: &&str| read_documents(text).iter().any(|it| kind(it) == LISTENER_KIND);
    let document = module.split("\n---").find(is_listener)?;
    let listener = Specification::parse("module.yaml", document, variable).ok()?.listener?;
    Some(ListenerConfig::clone(&listener))
}

/// Returns a board with the newest list [`DEVICES_USERS`]. Another one may have missed a new password.
pub(crate) fn board_with_newest_users(boards: &[BoardFacts]) -> Option<&BoardFacts> {
    let newest = UserList::from_boards(DEVICES_USERS, boards)?;
    boards.iter().find(|board| UserList::from_board(DEVICES_USERS, board).as_ref() == Some(&newest))
}

/// Whether an access list has a rule that can apply to the user `devices`.
pub(crate) fn mentions_devices(access_list: &str) -> bool {
    lines(access_list).any(|line| {
        let words: Vec<&str> = line.split_whitespace().collect();
        matches!(words[..], ["user", DEVICES_USER] | ["pattern", ..])
    })
}

/// Returns the document's address if that uses `${BROKER}`, and is not a named broker's.
fn replaceable_address(document: &Yaml) -> Option<&Yaml> {
    let spec = document.find("spec")?;
    let address = spec.find("address")?;
    let is_client = CLIENT_KINDS.contains(&kind(document)) && spec.find("name").is_none();
    (is_client && uses_variable(address.text()?)).then_some(address)
}

/// Ignores the module's errors, which [`Specification::parse`] reports later.
fn read_documents(module: &str) -> Vec<Yaml> {
    yaml::read(module, None, &mut ErrorCollector::new(Arc::new(SourceFile::default())))
}

fn kind(document: &Yaml) -> &str {
    document.find("kind").and_then(Yaml::text).unwrap_or_default()
}
