//! Adds a Swarm's stack and secrets to the bundle that `deploy` uploads, and turns such a bundle back into an
//! application's folder.

use std::path::{Path, PathBuf};
use std::{fs, io};

use fogfun_host::users::random_password;

use super::stack::{self, Stack};
use crate::cli::Failure;
use crate::cli::application::secret_files;
use crate::cli::commands::deploy::application::broker;
use crate::cli::commands::deploy::application::bundle::{Bundle, MARK};
use crate::cli::commands::deploy::application::release::ReleaseFiles;
use crate::cli::commands::deploy::application::values::{
    ACCESS_LIST, ALL_TOPICS, DEVICES_PASSWORD, StoredSettings,
};
use crate::cli::commands::deploy::application::{Application, VersionSource};
use crate::cli::commands::deploy::back::FetchedVersion;
use crate::cli::commands::deploy::board::facts::BoardFacts;
use crate::cli::commands::deploy::board::mounts::{PAGE_USERS, name_in_folder, target_of};
use crate::cli::commands::deploy::settings::DeploySettings;

/// The Dockerfile of a program in Rust, after its line `FROM`.
const RUST_LAYERS: &str =
    "COPY --chown=10001:10001 .program /fogfun\nCOPY --chown=10001:10001 . /etc/fogfun/\n";
/// The Dockerfile of `fogfun-base`, whose context `build_base` in `steps.sh` prepares.
const BASE_DOCKERFILE: &str = concat!(include_str!("../../../../../cross/Dockerfile"), "COPY system /\n");

pub(super) fn pack(
    bundle: &mut Bundle,
    settings: &DeploySettings,
    application: &Application,
    files: &ReleaseFiles,
    boards: &[BoardFacts],
) -> Result<(), Failure> {
    // The node's random MQTT password also salts the digests of the secrets, so that a weak password cannot
    // be guessed from a digest.
    let password = bundle.add_secret("mqtt-password", &random_password()?, boards)?;
    if application.has_replicas {
        bundle.add_secret(stack::REPLICA_SECRET, &random_password()?, boards)?;
    }
    let mut stack = Stack { secrets: move_secrets(bundle, application)?, ..Stack::default() };

    // A program that has run in the release's image may rely on its shell or its Python.
    let base_of_rust = if files.is_release_used(boards) { "fogfun-python" } else { "fogfun-base" };
    complete_context(bundle, application, base_of_rust)?;
    // The running version keeps its name, so its files must not change.
    if !matches!(application.origin, VersionSource::Running { .. }) {
        narrow_dockerignore(&bundle.path("app/.dockerignore"))?;
    }
    if application.mosquitto.is_some() {
        add_mosquitto(bundle, application, &password, boards)?;
        stack.broker = Some(bundle.digest(&["mosquitto", "logins"], &password)?);
    }
    bundle.write(&format!("app/{MARK}"), &bundle.digest(&["app"], "")?)?;

    // The stack's text goes into the version, because a change of the node's service must change its image's
    // tag too.
    let without_digests = Stack { secrets: stack.secrets.clone(), ..Stack::default() };
    let without_digests = without_digests.whole(settings, application).to_string();
    bundle.version = bundle.digest_of_version(&without_digests, application)?;
    stack.node = bundle.digest(&["secrets", "variables", "mqtt-password"], &without_digests)?;
    bundle.stack = Some(stack.digest());

    bundle.write("base", BASE_DOCKERFILE)?;
    bundle.write("stack.yaml", &format!("{:#}\n", stack.whole(settings, application)))?;
    bundle.write("broker.yaml", &format!("{:#}\n", stack.with_broker_only(settings)))?;

    let mosquitto = if stack.broker.is_some() { stack::IMAGE_OF_MOSQUITTO } else { "" };
    let line = format!(
        "name={} snapshots={} image={} mosquitto={mosquitto} logins={}\n",
        settings.name,
        application.snapshots.as_deref().unwrap_or_default(),
        stack.image(settings),
        stack.broker_resource_name(settings, "logins")
    );
    bundle.write("settings", &line)?;
    Ok(())
}

/// Moves the secrets out of the image's context. Returns each with its path in the container.
fn move_secrets(bundle: &mut Bundle, application: &Application) -> io::Result<Vec<(String, String)>> {
    let mut secrets = vec![("mqtt-password".to_owned(), "/run/secrets/mqtt-password".to_owned())];
    fs::create_dir(bundle.path("secrets"))?;
    for (name, path) in bundle.files_of_folder() {
        let is_secret = application.outline.is_secret(&name);
        // Docker refuses an empty secret.
        if is_secret && path.metadata()?.len() > 0 {
            let file = format!("secrets/{}", secrets.len());
            secrets.push((file.clone(), target_of(&name)));
            if application.user_lists.contains_key(&name) {
                bundle.unversioned.push(bundle.path(&file));
            }
            bundle.values.files.insert(name, fs::read(&path)?);
            fs::rename(&path, bundle.path(&file))?;
        }
    }
    if application.has_replicas {
        secrets.push((stack::REPLICA_SECRET.to_owned(), stack::REPLICA_SECRET_TARGET.to_owned()));
    }
    let line = |(file, target): &(String, String)| format!("{file} {target}\n");
    bundle.write("mounts", &secrets.iter().map(line).collect::<String>())?;
    Ok(secrets)
}

fn complete_context(bundle: &Bundle, application: &Application, base_of_rust: &str) -> io::Result<()> {
    let dockerfile = match application.package {
        Some(_) => &format!("FROM {base_of_rust}\n{RUST_LAYERS}"),
        None if application.system_packages.contains(&"npm") => {
            include_str!("../../../templates/javascript.Dockerfile")
        }
        None => include_str!("../../../templates/python.Dockerfile"),
    };
    for (name, text) in [("app/Dockerfile", dockerfile), ("app/requirements.txt", "")] {
        if !bundle.path(name).exists() {
            bundle.write(name, text)?;
        }
    }
    Ok(())
}

/// Removes the lines with which `new` keeps secrets and the node's data out of an image. The context has
/// neither any more, so those lines would only drop an empty secret file, or the user's own files in `data`.
fn narrow_dockerignore(path: &Path) -> io::Result<()> {
    let Ok(text) = fs::read_to_string(path) else { return Ok(()) };
    let of_secrets = secret_files::dockerignore_lines();
    let is_needless = |line: &str| line == "data" || of_secrets.lines().any(|own| own == line);
    let rest: String = text.split_inclusive('\n').filter(|line| !is_needless(line.trim_end())).collect();
    fs::write(path, rest)
}

fn add_mosquitto(
    bundle: &mut Bundle,
    application: &Application,
    password: &str,
    boards: &[BoardFacts],
) -> Result<(), Failure> {
    fs::create_dir(bundle.path("mosquitto"))?;
    for (_, file, text) in stack::MOSQUITTO_CONFIGS {
        bundle.write(file, text)?;
    }
    bundle.write(stack::ACCESS_FILE, ALL_TOPICS)?;
    if fs::rename(bundle.path("app").join(ACCESS_LIST), bundle.path(stack::ACCESS_FILE)).is_ok() {
        bundle.values.files.insert(ACCESS_LIST.to_owned(), fs::read(bundle.path(stack::ACCESS_FILE))?);
    }
    let of_devices = match &bundle.password_of_devices {
        Some(chosen) => bundle.add_secret(DEVICES_PASSWORD, chosen.trim(), &[])?,
        None => bundle.add_secret(DEVICES_PASSWORD, &random_password()?, boards)?,
    };
    bundle.values.files.insert(DEVICES_PASSWORD.to_owned(), format!("{of_devices}\n").into());
    let mut logins = String::new();
    for login in
        application.logins.iter().chain(&[format!("fogfun:{password}"), format!("devices:{of_devices}")])
    {
        if logins.lines().all(|known| known.split(':').next() != login.split(':').next()) {
            logins += &format!("{login}\n");
        }
    }
    Ok(bundle.write("logins", &logins)?)
}

pub(super) fn unpack(
    packed: &FetchedVersion,
    application: &mut Application,
    settings: &DeploySettings,
    before: &StoredSettings,
    boards: &[BoardFacts],
) -> io::Result<()> {
    application.has_replicas = packed.path(stack::REPLICA_SECRET).exists();
    application.outline.files = return_secrets(packed)?;
    application.ports = stack::ports_in(&packed.text("stack.yaml"));
    if !packed.path("logins").exists() {
        return Ok(());
    }
    application.use_mosquitto(broker::address(settings, &application.name, before.broker.as_deref(), boards));
    // `--back` does not roll back the devices' password: the current one replaces the old version's.
    let logins = packed.text("logins");
    application.logins = logins.lines().filter(|it| !it.starts_with("devices:")).map(str::to_owned).collect();
    if let Some(password) = before.files.get(DEVICES_PASSWORD) {
        fs::write(application.folder.join(DEVICES_PASSWORD), password)?;
    }
    Ok(())
}

/// Moves the Docker secrets of a fetched version back into its application folder, and returns their paths
/// there.
fn return_secrets(packed: &FetchedVersion) -> io::Result<Vec<PathBuf>> {
    let mounts = packed.text("mounts");
    let mut secrets = Vec::new();
    for (file, target) in mounts.lines().filter_map(|line| line.split_once(' ')) {
        // The live page's users are not rolled back: the boards' current list is used, if they have one.
        if let Some((file, name)) = name_in_folder(file).zip(name_in_folder(target))
            && name != PAGE_USERS
        {
            fs::rename(packed.path(file), packed.path("app").join(name))?;
            secrets.push(PathBuf::from(name));
        }
    }
    if packed.path(stack::ACCESS_FILE).exists() && packed.text(stack::ACCESS_FILE) != ALL_TOPICS {
        fs::rename(packed.path(stack::ACCESS_FILE), packed.path("app").join(ACCESS_LIST))?;
    }
    Ok(secrets)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_image_of_a_swarm_lacks_only_what_the_user_ignores() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join(".dockerignore");
        fs::write(&path, secret_files::dockerignore_lines() + "data\r\nfilms\n\n").unwrap();

        // `--back` packs a version a second time, and must get the same files.
        for _ in 0..2 {
            narrow_dockerignore(&path).unwrap();
            assert_eq!(fs::read_to_string(&path).unwrap(), "films\n\n");
        }
    }
}
