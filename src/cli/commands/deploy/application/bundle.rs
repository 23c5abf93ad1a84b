//! Packs what a board gets into one archive, whose digest is the application's version.
//!
//! ```text
//! app/          the folder; in a Swarm it is the image's context, and has no secret
//! bin/          a program in Rust, for each architecture
//! variables     deploy.env, in the syntax of systemd or Docker
//! deployed      the facts `name` and `version`, and those of membership.rs
//! returning     marks the version of `--back`
//! sdk/          for services that lack StateFun's SDK or protobuf
//! cluster-key   for services; a Swarm keeps its own
//! settings      for a Swarm: variables for the scripts
//! stack.yaml    for a Swarm, beside the secrets and configs that it names
//! broker.yaml   the part of that stack with Mosquitto
//! base          for a Swarm: the Dockerfile of the image `fogfun-base`
//! mounts        where the container sees each secret
//! ```
//! Keys and passwords that a board already has are reused, so no run replaces one. A service's options and
//! the lists of users are not part of the version. So changing them, such as the snapshot directory, does not
//! replace the version that is kept for `--back`.

use std::collections::BTreeSet;
use std::fs::{self, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::{OpenOptionsExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::process::Command;

use xxhash_rust::xxh3::xxh3_64;

use super::outline::{ModuleSummary, name_of};
use super::release::ReleaseFiles;
use super::values::{self, DEVICES_PASSWORD, StoredSettings};
use super::{Application, VersionSource};
use crate::cli::Failure;
use crate::cli::application::env_file::VARIABLES_FILE;
use crate::cli::application::temporary::TemporaryDirectory;
use crate::cli::commands::deploy::board::facts::BoardFacts;
use crate::cli::commands::deploy::settings::DeploySettings;
use crate::cli::commands::deploy::settings::site::{SETTINGS_FILE, SITES, Site};
use crate::cli::commands::deploy::tree::{entries, files_in};
use crate::cli::commands::install::copy;

/// A file in the deployed folder that identifies the deployment. The boards of a cluster compare it, so that
/// `status` can report a board that missed one.
pub(crate) const MARK: &str = ".deployed";

pub(crate) struct Bundle {
    directory: TemporaryDirectory,
    pub(crate) version: String,
    /// The digest of the Docker Swarm stack's definition.
    pub(crate) stack: Option<String>,
    /// The settings that the boards store for later runs of `deploy`.
    pub(crate) values: StoredSettings,
    /// The paths of the application folder's files, including the secret ones.
    folder: BTreeSet<String>,
    /// The files that list users. They are left out of the digest that is the application's version.
    pub(crate) unversioned: Vec<PathBuf>,
    /// The password with which devices log in at the stack's Mosquitto, if the folder or a board has one.
    pub(crate) password_of_devices: Option<String>,
}

impl Bundle {
    /// Builds the archive that the boards get. `kept` has the secret files that exist only on the boards,
    /// which are added to it.
    pub(crate) fn pack(
        settings: &DeploySettings,
        application: &Application,
        kept: &StoredSettings,
        files: &ReleaseFiles,
        boards: &[BoardFacts],
    ) -> Result<Self, Failure> {
        let values = StoredSettings {
            variables: application.variables.clone(),
            snapshots: application.snapshots.clone(),
            broker: application.mosquitto.clone(),
            peers: application.peers.clone(),
            has_replicas: application.has_replicas,
            has_listener: application.has_listener,
            shared_address: application.shared_address,
            time_zone: application.derived.get("TZ").cloned(),
            ..StoredSettings::default()
        };
        let directory = TemporaryDirectory::guarded()?;
        let mut bundle = Self {
            directory,
            version: String::new(),
            stack: None,
            values,
            folder: BTreeSet::new(),
            unversioned: Vec::new(),
            password_of_devices: None,
        };

        fs::create_dir_all(bundle.path("bin"))?;
        bundle.password_of_devices = bundle.add_folder(&settings.site, application, kept)?;
        if let Some(module) = &application.module {
            bundle.write("app/module.yaml", module)?;
        }
        for program in boards.iter().filter_map(|board| files.program_for(board)) {
            fs::copy(&program.path, bundle.path("bin").join(program.architecture))?;
        }
        bundle.write(
            "variables",
            &values::encode(&application.variables, &application.derived, settings.mode),
        )?;

        settings.mode.backend().pack(&mut bundle, settings, application, files, boards)?;
        // The password comes after the digest, because a new one makes no new version.
        if let Some(password) = &application.devices_password {
            let line = format!("{password}\n");
            bundle.write(DEVICES_PASSWORD, &line)?;
            bundle.values.files.insert(DEVICES_PASSWORD.to_owned(), line.into());
        }
        bundle.folder.extend(bundle.files_of_folder().into_iter().map(|(name, _)| name));
        bundle.folder.extend(bundle.values.files.keys().cloned());

        if let VersionSource::Running { version } = &application.origin {
            bundle.version.clone_from(version);
        }
        if let Some(version) = &application.kept_version {
            bundle.version.clone_from(version);
        }
        let membership = application.membership.text();
        bundle.write(
            "deployed",
            &format!("name {}\nversion {}\n{membership}", settings.name, bundle.version),
        )?;
        if application.origin == VersionSource::Previous {
            bundle.write("returning", "")?;
        }

        let mut tar = Command::new("tar");
        tar.arg("-czf").arg(bundle.archive()).arg("-C").arg(bundle.path("")).arg(".");
        if !tar.status().is_ok_and(|status| status.success()) {
            return Err(format!("tar cannot write {}", bundle.archive().display()).into());
        }
        Ok(bundle)
    }

    pub(crate) fn has_file(&self, name: &str) -> bool {
        self.folder.contains(name)
    }

    pub(crate) fn archive(&self) -> PathBuf {
        self.directory.path.join("bundle.tar.gz")
    }

    /// Saves the devices' password in the folder, where the user can read or change it.
    pub(crate) fn save_password_of_devices(&self, site: &Site) -> io::Result<()> {
        match fs::read(self.path(DEVICES_PASSWORD)) {
            Ok(password) if !site.find(DEVICES_PASSWORD).exists() => OpenOptions::new()
                .write(true)
                .create_new(true)
                .mode(0o600)
                .open(site.path(DEVICES_PASSWORD))?
                .write_all(&password),
            _ => Ok(()),
        }
    }

    /// Copies the application's folder into the bundle, and adds the secret files that only the boards have.
    /// Returns the devices' password for the stack's Mosquitto, if there is one.
    fn add_folder(
        &self,
        site: &Site,
        application: &Application,
        kept: &StoredSettings,
    ) -> Result<Option<String>, Failure> {
        copy::application(&application.folder, &self.path(""), None)?;
        let app = self.path("app");
        if application.origin == VersionSource::Folder {
            self.leave_out_sites(&application.outline)?;
            self.add_files_of(site)?;
        }
        let lists =
            application.user_lists.iter().map(|(name, list)| (name.clone(), list.text().into_bytes()));
        for (name, content) in kept.files.clone().into_iter().chain(lists) {
            let path = app.join(name);
            fs::create_dir_all(path.parent().unwrap_or(&app))?;
            fs::write(&path, content)?;
            fs::set_permissions(&path, fs::Permissions::from_mode(0o640))?;
        }
        let of_devices = fs::read_to_string(app.join(DEVICES_PASSWORD)).ok();
        for name in [SETTINGS_FILE, VARIABLES_FILE, DEVICES_PASSWORD, MARK] {
            let _absent = fs::remove_file(app.join(name));
        }
        Ok(of_devices)
    }

    /// Removes the folders of all sites from the copy. Fails if another folder in `sites` contains a secret
    /// file: it may be a site that is not set up yet, and every board would get its secret.
    fn leave_out_sites(&self, outline: &ModuleSummary) -> Result<(), String> {
        let names = Site::names();
        if names.is_empty() {
            return Ok(());
        }
        let sites = self.path("app").join(SITES);
        for folder in entries(&sites) {
            let name = folder.file_name().unwrap_or_default().to_string_lossy().into_owned();
            if names.contains(&name) {
                fs::remove_dir_all(&folder)
                    .map_err(|error| format!("cannot leave out {SITES}/{name}: {error}"))?;
            } else if folder.is_dir() {
                let inside = |path: &PathBuf| Some(name_of(path.strip_prefix(&folder).ok()?));
                if let Some(secret) =
                    files_in(&folder).iter().filter_map(inside).find(|it| outline.is_secret(it))
                {
                    return Err(format!(
                        "{SITES}/{name} is not a site, so all boards would get its secret file {secret}. \
                         Give that folder a {SETTINGS_FILE}, or move it out of {SITES}."
                    ));
                }
            }
        }
        let _has_other_files = fs::remove_dir(sites);
        Ok(())
    }

    fn add_files_of(&self, site: &Site) -> Result<(), String> {
        let app = self.path("app");
        for name in site.files() {
            let own = site.path(&name);
            let path = app.join(name);
            let copied =
                fs::create_dir_all(path.parent().unwrap_or(&app)).and_then(|()| fs::copy(&own, &path));
            copied.map_err(|error| format!("cannot copy {}: {error}", own.display()))?;
        }
        Ok(())
    }

    /// Adds the secret `name` to the bundle, and returns its value: the one that a board already has, or else
    /// `new`.
    pub(crate) fn add_secret(&self, name: &str, new: &str, boards: &[BoardFacts]) -> io::Result<String> {
        let secret = boards.iter().find_map(|board| board.secret(name)).unwrap_or(new);
        self.write(name, &format!("{secret}\n"))?;
        Ok(secret.to_owned())
    }

    /// Returns a digest of `text`, and of the files with these names or below them.
    pub(crate) fn digest(&self, names: &[&str], text: &str) -> io::Result<String> {
        self.digest_of(names.iter().flat_map(|name| files_in(&self.path(name))), text)
    }

    /// Computes the application's version: a digest of `text`, of the site, and of all files in the bundle so
    /// far, except the lists of users.
    pub(crate) fn digest_of_version(&self, text: &str, application: &Application) -> io::Result<String> {
        self.digest_of(
            files_in(&self.path("")).into_iter().filter(|path| !self.unversioned.contains(path)),
            &format!("{text}{}", application.membership.text()),
        )
    }

    fn digest_of(&self, paths: impl Iterator<Item = PathBuf>, text: &str) -> io::Result<String> {
        let mut listing = text.to_owned();
        for path in paths {
            let name = path.strip_prefix(&self.directory.path).unwrap_or(&path).display();
            let is_executable = path.metadata()?.permissions().mode() & 0o100 != 0;
            listing += &format!("\0{name}\0{is_executable}{}", xxh3_64(&fs::read(&path)?));
        }
        Ok(format!("{:012x}", xxh3_64(listing.as_bytes()) >> 16))
    }

    /// Returns each file in the bundle's copy of the application's folder, as its relative name and full
    /// path.
    pub(crate) fn files_of_folder(&self) -> Vec<(String, PathBuf)> {
        let app = self.path("app");
        let name = |path: &Path| path.strip_prefix(&app).unwrap_or(path).to_string_lossy().into_owned();
        files_in(&app).into_iter().map(|path| (name(&path), path)).collect()
    }

    pub(crate) fn write(&self, name: &str, text: &str) -> io::Result<()> {
        fs::write(self.path(name), text)
    }

    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.directory.path.join("bundle").join(name)
    }
}
