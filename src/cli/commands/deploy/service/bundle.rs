//! What a systemd service needs in its deployment archive besides the application's folder.

use std::{fs, io};

use fogfun_host::cluster::key::ClusterKey;

use crate::cli::commands::deploy::application::Application;
use crate::cli::commands::deploy::application::bundle::Bundle;
use crate::cli::commands::deploy::board::facts::BoardFacts;
use crate::cli::commands::deploy::settings::DeploySettings;

pub(super) fn pack(
    bundle: &mut Bundle,
    settings: &DeploySettings,
    application: &Application,
    boards: &[BoardFacts],
) -> io::Result<()> {
    bundle.unversioned = application.user_lists.keys().map(|name| bundle.path("app").join(name)).collect();
    bundle.version = bundle.digest_of_version(&settings.name, application)?;
    for (name, path) in bundle.files_of_folder() {
        if application.outline.is_secret(&name) && path.metadata()?.len() > 0 {
            bundle.values.files.insert(name, fs::read(path)?);
        }
    }
    if let Some(sdk) = &application.sdk {
        sdk.copy_to(&bundle.path("sdk"))?;
    }
    if application.peers.is_some() {
        bundle.add_secret("cluster-key", &ClusterKey::random()?.text(), boards)?;
    }
    Ok(())
}
