//! The deployment settings that the boards store, because they are not in git and a checkout may lack them.
//!
//! A setting that is missing from the folder stays on the boards until the user removes it with `--unset`.

use std::collections::{BTreeMap, BTreeSet};

use super::difference::{ChangeEffect, Difference};
use crate::cli::deploy::BackendChoice;
use crate::cli::deploy::board::facts::{BoardFacts, newest};
use crate::cli::deploy::settings::env_file::{VARIABLES_FILE, Variables};
use crate::cli::deploy::settings::{DeploySettings, REPLICAS, SNAPSHOTS};

pub(crate) const DEVICES_PASSWORD: &str = "devices-password";
pub(crate) const ACCESS_LIST: &str = "access.acl";
pub(crate) const ALL_TOPICS: &str =
    "pattern readwrite #\npattern readwrite $fogfun/#\npattern read $SYS/broker/#\n";
/// Files with these endings are secret, even if only the functions read them.
const SECRET_ENDINGS: [&str; 7] = ["-password", ".password", "-token", "users", ".env", ".key", ".pem"];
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
    /// The time zone that `deploy` has taken from the boards for their containers.
    pub(crate) time_zone: Option<String>,
}

impl StoredSettings {
    /// Returns the settings of the newest version on the boards.
    pub(crate) fn remembered(mode: BackendChoice, boards: &[BoardFacts]) -> Result<Self, String> {
        let Some(board) = newest(boards) else { return Ok(Self::default()) };
        let deployed = &board.deployed;
        let text = deployed.variables.as_deref().unwrap_or_default();
        let mut values = Self::of_variables(text, mode, deployed.has_mosquitto, boards).map_err(|why| {
            format!("{}: the file `variables` of its version is damaged in line {why}", board.login)
        })?;
        for (name, content) in &deployed.files {
            if ![VARIABLES_FILE, DEVICES_PASSWORD].contains(&&**name) && content != ALL_TOPICS.as_bytes() {
                values.files.insert(name.clone(), content.clone());
            }
        }
        if deployed.has_mosquitto
            && let Some(password) = board.secret(DEVICES_PASSWORD)
        {
            values.files.insert(DEVICES_PASSWORD.to_owned(), format!("{password}\n").into());
        }
        values.snapshots.clone_from(&deployed.snapshots);
        values.peers.clone_from(&deployed.peers);
        values.has_replicas = deployed.has_replicas;
        Ok(values)
    }

    /// Reads the user's variables, the broker's address and the time zone from a bundle's file `variables`.
    pub(crate) fn of_variables(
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
        // An older `deploy` did not mark the derived variables, so they are recognised by their values.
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
        if settings.has_replicas || settings.unsets_replicas() {
            kept.has_replicas = false;
        }
        kept
    }

    pub(crate) fn has(&self, name: &str) -> bool {
        self.variables.contains_key(name)
            || self.files.contains_key(name)
            || name == SNAPSHOTS && self.snapshots.is_some()
            || name == REPLICAS && self.has_replicas
    }

    /// Lists the settings that differ between `self` and `after`, and those that only the boards have
    /// (`kept`). Variables and files may be secret, so only their names are shown.
    pub(crate) fn changes(&self, after: &Self, kept: &Self) -> Vec<Difference> {
        let mut changes = changes_of(&self.variables, &after.variables, &kept.variables);
        changes.extend(changes_of(&self.files, &after.files, &kept.files));
        let at = |place| format!("{SNAPSHOTS}: {place}");
        changes.extend(match (&self.snapshots, &after.snapshots) {
            (_, Some(place)) if kept.snapshots.is_some() => Some(ChangeEffect::Keep.on_setting(at(place))),
            (None, Some(place)) => Some(ChangeEffect::Add.on_setting(at(place))),
            (Some(place), None) => Some(ChangeEffect::Remove.on_setting(at(place))),
            (old, new) => difference(SNAPSHOTS, old.as_deref(), new.as_deref()),
        });
        changes.extend(match (self.has_replicas, after.has_replicas) {
            _ if kept.has_replicas => Some(ChangeEffect::Keep.on_setting(REPLICAS)),
            (false, true) => Some(ChangeEffect::Add.on_setting(REPLICAS)),
            (true, false) => Some(ChangeEffect::Remove.on_setting(REPLICAS)),
            _ => None,
        });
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

fn difference(name: &str, before: Option<&str>, after: Option<&str>) -> Option<Difference> {
    let (before, after) = before.zip(after)?;
    (before != after).then(|| ChangeEffect::Change.on_setting(format!("{name}: {before} -> {after}")))
}

/// Returns the file `variables` of a bundle, in the syntax of systemd or of Docker.
pub(crate) fn encode(own: &Variables, derived: &Variables, mode: BackendChoice) -> String {
    let line = |(name, value): (&String, &String)| mode.backend().encode_variable(name, value);
    own.iter().map(line).chain([DERIVED.to_owned()]).chain(derived.iter().map(line)).collect()
}

pub(crate) fn has_secret_ending(name: &str) -> bool {
    SECRET_ENDINGS.iter().any(|ending| name.ends_with(ending))
}
