//! The deployment settings that the boards store, because they are not in git and a checkout may lack them.
//!
//! A setting that is missing from the folder stays on the boards until the user removes it with `--unset`.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;

use super::difference::{ChangeEffect, Difference};
use super::listener;
use crate::cli::application::env_file::{VARIABLES_FILE, Variables};
use crate::cli::commands::deploy::BackendChoice;
use crate::cli::commands::deploy::board::facts::{BoardFacts, newest};
use crate::cli::commands::deploy::settings::{ADDRESS, DeploySettings, LISTENER, REPLICAS, SNAPSHOTS};

pub(crate) const DEVICES_PASSWORD: &str = "devices-password";
pub(crate) const ACCESS_LIST: &str = "access.acl";
pub(crate) const ALL_TOPICS: &str =
    "pattern readwrite #\npattern readwrite $fogfun/#\npattern read $SYS/broker/#\n";
/// The environment variable that names the host of a removed broker, so that the node does not try to delete
/// its sessions there.
pub(crate) const REMOVED_BROKER: &str = "FOGFUN_REMOVED_BROKER";
/// In a bundle's `variables`, the lines after this one are not set by the user. Each run derives them again.
const DERIVED: &str = "# Derived from the boards:\n";

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct StoredSettings {
    pub(crate) variables: Variables,
    /// The secret files, by their paths in the folder.
    pub(crate) files: BTreeMap<String, Vec<u8>>,
    /// The directory or bucket for the snapshots.
    pub(crate) snapshots: Option<String>,
    /// The address of the stack's Mosquitto.
    pub(crate) broker: Option<String>,
    /// The address of a Mosquitto that the Swarm stack has had, or still has.
    pub(crate) former_broker: Option<String>,
    /// The `--peers` of a cluster of systemd services.
    pub(crate) peers: Option<String>,
    /// Whether the Swarm stack runs `fogfun replica` on every board.
    pub(crate) has_replicas: bool,
    /// Whether `--listener` has made the boards the broker.
    pub(crate) has_listener: bool,
    pub(crate) shared_address: Option<Ipv4Addr>,
    /// The time zone that `deploy` has taken from the boards for their containers.
    pub(crate) time_zone: Option<String>,
}

impl StoredSettings {
    /// Returns the settings of the newest version on the boards.
    pub(crate) fn remembered(mode: BackendChoice, boards: &[BoardFacts]) -> Result<Self, String> {
        let shared_address = boards.iter().find_map(|board| board.network.shared_address());
        let Some(board) = newest(boards) else { return Ok(Self { shared_address, ..Self::default() }) };

        let deployed = &board.deployed;
        let text = deployed.variables.as_deref().unwrap_or_default();
        let mut values = Self::from_variables(text, mode, deployed.has_mosquitto, boards).map_err(|why| {
            format!("{}: the file `variables` of its version is damaged in line {why}", board.login)
        })?;
        for (name, content) in &deployed.files {
            if ![VARIABLES_FILE, DEVICES_PASSWORD].contains(&&**name) && content != ALL_TOPICS.as_bytes() {
                values.files.insert(name.clone(), content.clone());
            }
        }

        let with_password =
            if deployed.has_mosquitto { Some(board) } else { listener::board_with_newest_users(boards) };
        if let Some(password) = with_password.and_then(|board| board.secret(DEVICES_PASSWORD)) {
            values.files.insert(DEVICES_PASSWORD.to_owned(), format!("{password}\n").into());
        }

        values.snapshots.clone_from(&deployed.snapshots);
        values.peers.clone_from(&deployed.peers);
        values.has_replicas = deployed.has_replicas;
        values.has_listener = deployed.module.as_deref().is_some_and(listener::is_rewritten);
        values.shared_address = shared_address;
        Ok(values)
    }

    /// Reads the user's variables, the broker's address and the time zone from a bundle's file `variables`.
    pub(crate) fn from_variables(
        text: &str,
        mode: BackendChoice,
        has_mosquitto: bool,
        boards: &[BoardFacts],
    ) -> Result<Self, String> {
        let backend = mode.backend();
        let mut values = Self::default();
        if has_mosquitto {
            values.broker = backend.decode_variables(text)?.remove("BROKER");
        }
        values.former_broker.clone_from(&values.broker);
        if let Some((own, derived)) = text.split_once(DERIVED) {
            let mut derived = backend.decode_variables(derived)?;
            values.former_broker = derived.remove(REMOVED_BROKER).or(values.former_broker);
            values.time_zone = derived.remove("TZ");
            values.variables = backend.decode_variables(own)?;
            return Ok(values);
        }
        // A `deploy` of 0.1.0 has stored the derived variables unmarked, so only their values show them.
        let of_boards: Vec<_> = boards.iter().flat_map(|board| &board.variables).collect();
        values.variables = backend.decode_variables(text)?;
        values.variables.retain(|name, value| {
            !(has_mosquitto && name == "BROKER" || of_boards.contains(&&(name.clone(), value.clone())))
        });
        Ok(values)
    }

    /// Returns the variables, secret files and options that stay on the boards although the application's
    /// folder does not have them. Those named by `--unset` are left out.
    pub(crate) fn kept(
        &self,
        settings: &DeploySettings,
        own: &Variables,
        has_file: &dyn Fn(&str) -> bool,
    ) -> Self {
        let mut kept = self.clone();
        kept.variables.retain(|name, _| !own.contains_key(name) && !settings.unset.contains(name));
        kept.files.retain(|name, _| !has_file(name) && !settings.unset.contains(name));
        if settings.sets_snapshots() {
            kept.snapshots = None;
        }
        if settings.has_replicas || settings.unsets(REPLICAS) {
            kept.has_replicas = false;
        }
        if settings.has_listener || settings.unsets(LISTENER) {
            kept.has_listener = false;
        }
        if settings.shared_address.is_some() || settings.unsets(ADDRESS) {
            kept.shared_address = None;
        }
        kept
    }

    pub(crate) fn has(&self, name: &str) -> bool {
        self.variables.contains_key(name)
            || self.files.contains_key(name)
            || name == SNAPSHOTS && self.snapshots.is_some()
            || name == REPLICAS && self.has_replicas
            || name == LISTENER && self.has_listener
            || name == ADDRESS && self.shared_address.is_some()
    }

    /// Lists the settings that differ between `self` and `after`, and those that only the boards have
    /// (`kept`). Variables and files may be secret, so only their names are shown.
    pub(crate) fn changes(&self, after: &Self, kept: &Self) -> Vec<Difference> {
        let mut changes = changes_of(&self.variables, &after.variables, &kept.variables);
        changes.extend(changes_of(&self.files, &after.files, &kept.files));

        let all = [self, after, kept];
        changes.extend(change_of_value(SNAPSHOTS, all.map(|it| it.snapshots.clone())));
        changes.extend(change_of_switch(REPLICAS, all.map(|it| it.has_replicas)));
        changes.extend(change_of_switch(LISTENER, all.map(|it| it.has_listener)));
        changes.extend(change_of_value(ADDRESS, all.map(|it| Some(it.shared_address?.to_string()))));

        changes.extend(difference("boards", self.peers.as_deref(), after.peers.as_deref()));
        changes.extend(match (&self.broker, &after.broker) {
            (Some(address), None) => {
                Some(ChangeEffect::Remove.on_setting(format!("the stack's Mosquitto at {address}")))
            }
            (old, new) => difference("broker", old.as_deref(), new.as_deref()),
        });
        changes
    }
}

fn changes_of<V: PartialEq>(
    before: &BTreeMap<String, V>,
    after: &BTreeMap<String, V>,
    kept: &BTreeMap<String, V>,
) -> Vec<Difference> {
    let effect_on = |name: &String| match (before.get(name), after.get(name)) {
        (None, _) => Some(ChangeEffect::Add),
        (_, None) => Some(ChangeEffect::Remove),
        (old, new) if old != new => Some(ChangeEffect::Change),
        _ => kept.contains_key(name).then_some(ChangeEffect::Keep),
    };
    let names: BTreeSet<&String> = before.keys().chain(after.keys()).collect();
    names.into_iter().filter_map(|name| Some(effect_on(name)?.on_setting(name))).collect()
}

fn change_of_switch(name: &str, [before, after, is_kept]: [bool; 3]) -> Option<Difference> {
    match (before, after) {
        _ if is_kept => Some(ChangeEffect::Keep.on_setting(name)),
        (false, true) => Some(ChangeEffect::Add.on_setting(name)),
        (true, false) => Some(ChangeEffect::Remove.on_setting(name)),
        _ => None,
    }
}

fn change_of_value(name: &str, [before, after, kept]: [Option<String>; 3]) -> Option<Difference> {
    let with = |value| format!("{name}: {value}");
    match (before, after) {
        (_, Some(value)) if kept.is_some() => Some(ChangeEffect::Keep.on_setting(with(value))),
        (None, Some(value)) => Some(ChangeEffect::Add.on_setting(with(value))),
        (Some(value), None) => Some(ChangeEffect::Remove.on_setting(with(value))),
        (old, new) => difference(name, old.as_deref(), new.as_deref()),
    }
}

fn difference(name: &str, before: Option<&str>, after: Option<&str>) -> Option<Difference> {
    let (before, after) = before.zip(after)?;
    (before != after).then(|| ChangeEffect::Change.on_setting(format!("{name}: {before} -> {after}")))
}

/// Returns the file `variables` of a bundle, in the syntax of systemd or of Docker.
pub(crate) fn encode(own: &Variables, derived: &Variables, mode: BackendChoice) -> String {
    let line = |(name, value): (&String, &String)| mode.backend().encode_variable(name, value);
    own.iter().map(line).chain([DERIVED.to_owned()]).chain(derived.iter().map(line)).collect()
}
