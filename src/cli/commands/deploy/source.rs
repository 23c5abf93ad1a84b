//! The application to deploy, from this folder or from a board, and the settings that the boards keep from
//! earlier deployments.

use std::collections::BTreeSet;

use super::application::Application;
use super::application::bundle::Bundle;
use super::application::difference::{ChangeEffect, ChangeSubject, Difference};
use super::application::listener::{self, DEVICES_USERS};
use super::application::users::UserList;
use super::application::values::{ACCESS_LIST, DEVICES_PASSWORD, StoredSettings};
use super::back::FetchedVersion;
use super::board::facts::newest;
use super::checks;
use super::settings::DeploySettings;
use super::settings::membership::DeployedSiteInfo;
use super::survey::BoardSurvey;
use crate::cli::Failure;

/// `deploy` and npm add these files to a board's folder.
const GENERATED: [&str; 3] = [".deployed", ".program", "package-lock.json"];

pub(crate) struct ApplicationSource {
    pub(crate) application: Application,
    pub(crate) remembered: StoredSettings,
    /// The values in `remembered` that the boards keep although the application does not have them.
    pub(crate) kept: StoredSettings,
    /// The version that was fetched from a board, whose temporary directory holds the application.
    pub(crate) packed: Option<FetchedVersion>,
}

impl ApplicationSource {
    pub(crate) fn from_folder(settings: &DeploySettings, survey: &BoardSurvey) -> Result<Self, Failure> {
        let remembered = StoredSettings::remembered(settings.mode, &survey.boards)?;
        let mut of_site = settings.site.own_names()?;
        // The first `deploy` creates the devices' password file. Listing it among the site's own files would
        // change the version's digest, so that the second `deploy` would be an update.
        of_site.remove(DEVICES_PASSWORD);
        // Finds the site's own variables and files that are missing from its folder but remain on the boards.
        // They still override shared ones of the same name.
        let mut missing = BTreeSet::new();
        if settings.site.name.is_some()
            && let Some(board) = newest(&survey.boards)
        {
            missing = &board.deployed.membership.own - &of_site;
            missing.retain(|name| remembered.has(name));
        }
        let mut own = settings.site.variables()?;
        let mut shared = own.clone();
        own.retain(|name, _| !missing.contains(name));
        let has_file = |name: &str| settings.site.find(name).exists() && !missing.contains(name);
        checks::check_variables(settings, &own, &has_file)?;
        settings.mode.backend().check_variables(&own)?;
        shared.retain(|name, _| settings.unset.contains(name));
        own.extend(shared);
        let mut kept = remembered.kept(settings, &own, &has_file);
        let mut application = Application::load(settings, own, &kept, &survey.boards)?;
        let is_of_broker = |name: &str| settings.mode.properties().offers_broker && name == ACCESS_LIST;
        kept.files.retain(|name, _| application.outline.is_secret(name) || is_of_broker(name));
        if remembered.has_listener && application.devices_password.is_none() {
            kept.files.remove(DEVICES_USERS);
        }
        of_site.extend(missing.into_iter().filter(|name| kept.has(name)));
        application.membership = DeployedSiteInfo { site: Some(settings.site.clone()), own: of_site };
        Ok(Self { application, remembered, kept, packed: None })
    }

    pub(crate) fn from_boards(
        packed: FetchedVersion,
        settings: &DeploySettings,
        survey: &BoardSurvey,
    ) -> Result<Self, Failure> {
        let remembered = StoredSettings::remembered(settings.mode, &survey.boards)?;
        let mut application = packed.application(settings, &remembered, &survey.boards)?;
        for name in survey.names_of_user_lists(settings.mode) {
            let list = UserList::from_boards(&name, &survey.boards);
            application.user_lists.extend(list.map(|list| (name, list)));
        }

        if listener::is_added(&packed.text("app/module.yaml")) {
            // The boards have no such list if their running version uses another broker.
            let of_version = UserList::parse(packed.text(&format!("app/{DEVICES_USERS}")).as_bytes());
            application.user_lists.entry(DEVICES_USERS.to_owned()).or_insert(of_version);
            application
                .add_devices(remembered.files.get(DEVICES_PASSWORD).map(Vec::as_slice), &survey.boards)?;
        } else if remembered.has_listener && !packed.path("app").join(DEVICES_USERS).exists() {
            application.user_lists.remove(DEVICES_USERS);
        }
        Ok(Self { application, remembered, kept: StoredSettings::default(), packed: Some(packed) })
    }

    /// Lists what the deployment changes or keeps on the boards: settings and users, and also the files and
    /// subscriptions that the new version no longer has.
    pub(crate) fn differences(&self, bundle: &Bundle, survey: &BoardSurvey) -> Vec<Difference> {
        let application = &self.application;
        let mut before = self.remembered.clone();
        let mut after = bundle.values.clone();
        for values in [&mut before, &mut after] {
            values
                .files
                .retain(|name, _| !application.user_lists.contains_key(name) && name != DEVICES_USERS);
        }
        // A listener of the application's own that uses the list of `devices` keeps that user's password.
        if application.devices_password.is_none() && application.user_lists.contains_key(DEVICES_USERS) {
            before.files.remove(DEVICES_PASSWORD);
        }
        // The module of a version fetched from a board is not parsed again, so the secret files that it names
        // are not recognised as secret.
        if self.packed.is_some() {
            before.files.retain(|name, _| after.files.contains_key(name) || !bundle.has_file(name));
        }
        let mut differences = before.changes(&after, &self.kept);
        differences.extend(application.changes_of_users.iter().cloned());
        if let Some(list) = survey.running.users_file.as_ref().filter(|name| !bundle.has_file(name)) {
            let names = UserList::from_boards(list, &survey.boards).unwrap_or_default().names();
            differences.push(ChangeEffect::Remove.on(ChangeSubject::Users { list: list.clone(), names }));
        }
        for name in newest(&survey.boards).iter().flat_map(|board| &board.deployed.folder) {
            if !bundle.has_file(name) && !before.files.contains_key(name) && !GENERATED.contains(&&**name) {
                differences.push(ChangeEffect::Remove.on(ChangeSubject::File(name.clone())));
            }
        }
        if self.packed.is_none() {
            let lacking = survey.running.topics.difference(&application.outline.topics);
            differences
                .extend(lacking.map(|filter| ChangeEffect::Remove.on(ChangeSubject::Topic(filter.clone()))));
        }
        differences
    }
}
