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
//! mounts        where the container sees each secret
//! ```
//! Keys and passwords that a board has are used again, so no run replaces one. The options of a service are
//! no part of its version, so a new place for snapshots does not push out the version for `--back`. Neither
//! are the lists of users.

use std::collections::BTreeSet;
use std::fs::{self, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::{OpenOptionsExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::process::Command;

use fogfun_host::cluster::key::ClusterKey;
use fogfun_host::users::random_password;
use xxhash_rust::xxh3::xxh3_64;

use super::outline::{Outline, name_of};
use super::release::Files;
use super::tree::{entries, files_in};
use super::values::{self, ACCESS_LIST, ALL_TOPICS, DEVICES_PASSWORD, Values};
use super::{Application, Origin};
use crate::cli::Failure;
use crate::cli::deploy::board::facts::Facts;
use crate::cli::deploy::settings::env_file::VARIABLES_FILE;
use crate::cli::deploy::settings::site::{SETTINGS_FILE, SITES, Site};
use crate::cli::deploy::settings::{Mode, Settings};
use crate::cli::deploy::swarm::mounts::target_of;
use crate::cli::deploy::swarm::stack::{self, Stack};
use crate::cli::install::copy;
use crate::cli::temporary::TemporaryDirectory;

/// The boards compare this file of their folders, so `status` names one that has missed a deployment.
const MARK: &str = ".deployed";
const RUST_DOCKERFILE: &str = "FROM fogfun-python\nCOPY --chown=10001:10001 .program /fogfun\nCOPY --chown=10001:10001 . /etc/fogfun/\n";

pub(crate) struct Bundle {
    directory: TemporaryDirectory,
    pub(crate) version: String,
    /// The digest of a Swarm's stack.
    pub(crate) stack: Option<String>,
    /// What the boards will remember.
    pub(crate) values: Values,
    /// The paths of the folder's files, including the secret ones.
    folder: BTreeSet<String>,
    /// The files with lists of users.
    unversioned: Vec<PathBuf>,
}

impl Bundle {
    /// `kept` has the files that only the boards have.
    pub(crate) fn pack(
        settings: &Settings,
        application: &Application,
        kept: &Values,
        files: &Files,
        boards: &[Facts],
    ) -> Result<Self, Failure> {
        let values = Values {
            variables: application.variables.clone(),
            snapshots: application.snapshots.clone(),
            broker: application.mosquitto.clone(),
            peers: application.peers.clone(),
            has_replicas: application.has_replicas,
            ..Values::default()
        };
        let directory = TemporaryDirectory::guarded()?;
        let mut bundle = Self {
            directory,
            version: String::new(),
            stack: None,
            values,
            folder: BTreeSet::new(),
            unversioned: Vec::new(),
        };
        fs::create_dir_all(bundle.path("bin"))?;
        let of_devices = bundle.add_folder(&settings.site, application, kept)?;
        for program in boards.iter().filter_map(|board| files.program_for(board)) {
            fs::copy(&program.path, bundle.path("bin").join(program.architecture))?;
        }
        bundle.write(
            "variables",
            &values::encode(&application.variables, &application.derived, settings.mode),
        )?;
        match settings.mode {
            Mode::Service => bundle.add_for_service(settings, application, boards)?,
            Mode::Swarm => bundle.add_for_swarm(settings, application, of_devices, boards)?,
        }
        bundle.folder.extend(bundle.files_of_folder().into_iter().map(|(name, _)| name));
        bundle.folder.extend(bundle.values.files.keys().cloned());
        if let Origin::Running { version } = &application.origin {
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
        if application.origin == Origin::Previous {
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

    /// Leaves the password for the stack's Mosquitto in the folder, where the user may also change it.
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

    /// Copies the folder, and adds the files that it lacks. Returns the password for devices, if there is
    /// one.
    fn add_folder(
        &self,
        site: &Site,
        application: &Application,
        kept: &Values,
    ) -> Result<Option<String>, Failure> {
        copy::application(&application.folder, &self.path(""), None)?;
        let app = self.path("app");
        if application.origin == Origin::Folder {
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

    /// Takes the folders of all sites out of the copy. A folder beside them that holds a secret may be a site
    /// that is not set up yet, so it goes to no board.
    fn leave_out_sites(&self, outline: &Outline) -> Result<(), String> {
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
                        "{SITES}/{name} is no site, so all boards would get its secret file {secret}. \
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

    fn add_for_service(
        &mut self,
        settings: &Settings,
        application: &Application,
        boards: &[Facts],
    ) -> io::Result<()> {
        self.unversioned = application.user_lists.keys().map(|name| self.path("app").join(name)).collect();
        self.version = self.digest_of_version(&settings.name, application)?;
        for (name, path) in self.files_of_folder() {
            if application.outline.is_secret(&name) && path.metadata()?.len() > 0 {
                self.values.files.insert(name, fs::read(path)?);
            }
        }
        if let Some(sdk) = &application.sdk {
            sdk.copy_to(&self.path("sdk"))?;
        }
        if application.peers.is_some() {
            self.add_secret("cluster-key", &ClusterKey::random()?.text(), boards)?;
        }
        Ok(())
    }

    fn add_for_swarm(
        &mut self,
        settings: &Settings,
        application: &Application,
        of_devices: Option<String>,
        boards: &[Facts],
    ) -> Result<(), Failure> {
        // This password is also the salt of every digest, so that none gives a weak password away.
        let password = self.add_secret("mqtt-password", &random_password()?, boards)?;
        if application.has_replicas {
            self.add_secret(stack::REPLICA_SECRET, &random_password()?, boards)?;
        }
        let mut stack = Stack { secrets: self.move_secrets(application)?, ..Stack::default() };
        self.complete_context(application)?;
        if application.mosquitto.is_some() {
            self.add_mosquitto(application, &password, of_devices, boards)?;
            stack.broker = Some(self.digest(&["mosquitto", "logins"], &password)?);
        }
        self.write(&format!("app/{MARK}"), &self.digest(&["app"], "")?)?;
        // A change of the node's service must change its image's tag too.
        let without_digests = Stack { secrets: stack.secrets.clone(), ..Stack::default() };
        let without_digests = without_digests.whole(settings, application).to_string();
        self.version = self.digest_of_version(&without_digests, application)?;
        stack.node = self.digest(&["secrets", "variables", "mqtt-password"], &without_digests)?;
        self.stack = Some(stack.digest());
        self.write("stack.yaml", &format!("{:#}\n", stack.whole(settings, application)))?;
        self.write("broker.yaml", &format!("{:#}\n", stack.with_broker_only(settings)))?;
        let mosquitto = if stack.broker.is_some() { stack::IMAGE_OF_MOSQUITTO } else { "" };
        let line = format!(
            "name={} snapshots={} image={} mosquitto={mosquitto} logins={}\n",
            settings.name,
            application.snapshots.as_deref().unwrap_or_default(),
            stack.image(settings),
            stack.of_broker(settings, "logins")
        );
        self.write("settings", &line)?;
        Ok(())
    }

    /// Moves the secrets out of the image's context. Returns each with its path in the container.
    fn move_secrets(&mut self, application: &Application) -> io::Result<Vec<(String, String)>> {
        let mut secrets = vec![("mqtt-password".to_owned(), "/run/secrets/mqtt-password".to_owned())];
        fs::create_dir(self.path("secrets"))?;
        for (name, path) in self.files_of_folder() {
            let is_secret = application.outline.is_secret(&name);
            // Docker refuses an empty secret.
            if is_secret && path.metadata()?.len() > 0 {
                let file = format!("secrets/{}", secrets.len());
                secrets.push((file.clone(), target_of(&name)));
                if application.user_lists.contains_key(&name) {
                    self.unversioned.push(self.path(&file));
                }
                self.values.files.insert(name, fs::read(&path)?);
                fs::rename(&path, self.path(&file))?;
            }
        }
        if application.has_replicas {
            secrets.push((stack::REPLICA_SECRET.to_owned(), stack::REPLICA_SECRET_TARGET.to_owned()));
        }
        let line = |(file, target): &(String, String)| format!("{file} {target}\n");
        self.write("mounts", &secrets.iter().map(line).collect::<String>())?;
        Ok(secrets)
    }

    fn complete_context(&self, application: &Application) -> io::Result<()> {
        if let Some(module) = &application.module {
            self.write("app/module.yaml", module)?;
        }
        let dockerfile = match application.package {
            Some(_) => RUST_DOCKERFILE,
            None if application.needs.contains(&"npm") => {
                include_str!("../../templates/javascript.Dockerfile")
            }
            None => include_str!("../../templates/python.Dockerfile"),
        };
        for (name, text) in [("app/Dockerfile", dockerfile), ("app/requirements.txt", "")] {
            if !self.path(name).exists() {
                self.write(name, text)?;
            }
        }
        Ok(())
    }

    fn add_mosquitto(
        &mut self,
        application: &Application,
        password: &str,
        of_devices: Option<String>,
        boards: &[Facts],
    ) -> Result<(), Failure> {
        fs::create_dir(self.path("mosquitto"))?;
        for (_, file, text) in stack::MOSQUITTO_CONFIGS {
            self.write(file, text)?;
        }
        self.write(stack::ACCESS_FILE, ALL_TOPICS)?;
        if fs::rename(self.path("app").join(ACCESS_LIST), self.path(stack::ACCESS_FILE)).is_ok() {
            self.values.files.insert(ACCESS_LIST.to_owned(), fs::read(self.path(stack::ACCESS_FILE))?);
        }
        let of_devices = match of_devices {
            Some(chosen) => self.add_secret(DEVICES_PASSWORD, chosen.trim(), &[])?,
            None => self.add_secret(DEVICES_PASSWORD, &random_password()?, boards)?,
        };
        self.values.files.insert(DEVICES_PASSWORD.to_owned(), format!("{of_devices}\n").into());
        let mut logins = String::new();
        for login in
            application.logins.iter().chain(&[format!("fogfun:{password}"), format!("devices:{of_devices}")])
        {
            if logins.lines().all(|known| known.split(':').next() != login.split(':').next()) {
                logins += &format!("{login}\n");
            }
        }
        Ok(self.write("logins", &logins)?)
    }

    /// Adds the secret that a board has under this name, or else the new one, and returns it.
    fn add_secret(&self, name: &str, new: &str, boards: &[Facts]) -> io::Result<String> {
        let secret = boards.iter().find_map(|board| board.secret(name)).unwrap_or(new);
        self.write(name, &format!("{secret}\n"))?;
        Ok(secret.to_owned())
    }

    /// Returns a digest of `text`, and of the files with these names or below them.
    fn digest(&self, names: &[&str], text: &str) -> io::Result<String> {
        self.digest_of(names.iter().flat_map(|name| files_in(&self.path(name))), text)
    }

    /// Returns a digest of `text`, of the site, and of all files so far that belong to the version.
    fn digest_of_version(&self, text: &str, application: &Application) -> io::Result<String> {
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

    /// Returns each file of the folder, by its name there.
    fn files_of_folder(&self) -> Vec<(String, PathBuf)> {
        let app = self.path("app");
        let name = |path: &Path| path.strip_prefix(&app).unwrap_or(path).to_string_lossy().into_owned();
        files_in(&app).into_iter().map(|path| (name(&path), path)).collect()
    }

    fn write(&self, name: &str, text: &str) -> io::Result<()> {
        fs::write(self.path(name), text)
    }

    fn path(&self, name: &str) -> PathBuf {
        self.directory.path.join("bundle").join(name)
    }
}
