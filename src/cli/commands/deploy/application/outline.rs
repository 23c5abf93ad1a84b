//! The topics, logins and files that a module uses, so that `deploy` can compare two versions of it.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use fogfun_module::{PythonApp, Specification, UserDocumentFacts};

use crate::cli::application::secret_files::has_secret_name;
use crate::cli::commands::deploy::BackendChoice;
use crate::cli::commands::deploy::board::facts::BoardFacts;
use crate::loading::module_file::OBJECTS_MARK;

/// The directory in which systemd offers the service its credentials.
pub(crate) const CREDENTIALS: (&str, &str) = ("CREDENTIALS_DIRECTORY", "/run/credentials/fogfun.service");

#[derive(Default)]
pub(crate) struct ModuleSummary {
    /// The MQTT topic filters to which the module subscribes.
    pub(crate) topics: BTreeSet<String>,
    /// The `host:port` of each MQTT broker that has no name.
    pub(crate) brokers: BTreeSet<String>,
    /// The user name with which the module logs in at each named broker, keyed by the broker's name.
    pub(crate) logins: BTreeMap<String, String>,
    /// The paths of the passwords, keys, certificates and user or access lists that the module refers to.
    pub(crate) files: Vec<PathBuf>,
    /// The built-in MQTT broker's `usersFile`, if that is in the application's folder.
    pub(crate) users_file: Option<String>,
}

impl ModuleSummary {
    pub(crate) fn new(module: Specification) -> Self {
        let subscriptions = module.mqtt().flat_map(|session| session.subscriptions());
        let topics = subscriptions.map(|subscription| subscription.pattern.filter.clone()).collect();
        let unnamed = module.at_brokers.iter().filter(|session| session.broker_name().is_none());
        let brokers = unnamed.map(|session| session.broker.place()).collect();
        let sessions = module.at_brokers.iter();
        let logins =
            sessions.filter_map(|it| Some((it.broker_name()?.to_owned(), it.user.clone()?))).collect();
        let users_file = module.listener.as_ref().and_then(|listener| listener.users_file.as_deref());
        let users_file = users_file.filter(|path| path.is_relative()).map(name_of);
        let files = RefCell::new(Vec::new());
        let _all_are_missing = module.with_files(&|path| {
            files.borrow_mut().push(path.to_owned());
            Err(ErrorKind::NotFound.into())
        });
        Self { topics, brokers, logins, files: files.into_inner(), users_file }
    }

    /// Returns the outline of the version that a board runs. It is empty if that module cannot be read here.
    pub(crate) fn running(mode: BackendChoice, board: &BoardFacts) -> Self {
        let deployed = &board.deployed;
        let wiring = deployed.wiring.as_deref().unwrap_or_default();
        let text = deployed.module.clone().unwrap_or_else(|| PythonApp::document("app.py"));
        let has_wiring = PythonApp::named_in(&text).is_some() || wiring.contains(OBJECTS_MARK);
        let text = if has_wiring { UserDocumentFacts::from_text(&text).join(&text, wiring) } else { text };
        let own = mode.backend().decode_variables(deployed.variables.as_deref().unwrap_or_default());
        let mut variables = vec![(CREDENTIALS.0.to_owned(), CREDENTIALS.1.to_owned())];
        variables.extend(board.variables.iter().cloned().chain(own.unwrap_or_default()));
        let variable = |name: &str| variables.iter().rfind(|(known, _)| known == name).map(|it| it.1.clone());
        Specification::parse("module.yaml", &text, &variable).map(Self::new).unwrap_or_default()
    }

    /// Whether the file with this path in the folder is secret: the module names it, or it has a name
    /// such as `server.key`.
    pub(crate) fn is_secret(&self, name: &str) -> bool {
        has_secret_name(name) || self.files.iter().any(|path| name_of(path) == name)
    }
}

/// Returns a path from the module in the form in which the boards list their files, without `./`.
pub(crate) fn name_of(path: &Path) -> String {
    path.strip_prefix(".").unwrap_or(path).to_string_lossy().into_owned()
}
