//! The arguments of `deploy`, and the file `deploy.conf`, which stores some of them but no secret.

pub(crate) mod membership;
pub(crate) mod site;

use std::fs;
use std::net::Ipv4Addr;

use fogfun_core::admin::wording::shell_quoted;

use self::site::{SETTINGS_FILE, Site};
use super::BackendChoice;
use crate::cli::application::env_file::{self, is_name};
use crate::cli::arguments::Deploy;

/// The name of the snapshot setting, both in `deploy.conf` and after `--unset`.
pub(crate) const SNAPSHOTS: &str = "snapshots";
/// The name of the setting that `--replicas` turns on, both in `deploy.conf` and after `--unset`.
pub(crate) const REPLICAS: &str = "replicas";
/// The name of the setting that `--listener` turns on, both in `deploy.conf` and after `--unset`.
pub(crate) const LISTENER: &str = "listener";
/// The name of the shared address, both in `deploy.conf` and after `--unset`.
pub(crate) const ADDRESS: &str = "address";

#[derive(Clone, Default)]
pub(crate) struct DeploySettings {
    pub(crate) site: Site,
    /// Identifies the application on the boards, and names its Docker stack. Empty before the first `deploy`.
    pub(crate) name: String,
    pub(crate) boards: Vec<String>,
    pub(crate) mode: BackendChoice,
    pub(crate) release: Option<String>,
    /// The folder with FogFun's packages from the top-level `deploy.conf`. It applies to each site that sets
    /// no `release` itself.
    pub(crate) shared_release: Option<String>,
    pub(crate) snapshots: Option<String>,
    /// Whether `--replicas` or `deploy.conf` asks to run the functions on every board. If not, the boards
    /// keep their current setting.
    pub(crate) has_replicas: bool,
    /// Whether the command or `deploy.conf` makes the boards the broker. If not, they keep their setting.
    pub(crate) has_listener: bool,
    /// The address that the boards are to share. Without one, they keep their setting.
    pub(crate) shared_address: Option<Ipv4Addr>,

    /// Whether this command has `--snapshots`.
    pub(crate) names_snapshots: bool,
    /// Whether this command has `--back`.
    pub(crate) goes_back: bool,
    /// The boards that this run skips, because `--without` names them.
    pub(crate) absent: Vec<String>,
    /// The variables, secret files and options that `--unset` removes from the boards.
    pub(crate) unset: Vec<String>,
    /// The snapshot that this run restores, as the user names it.
    pub(crate) restore: Option<String>,
    /// Whether `--accept` was given: the version counts as working, and its first calls are not checked.
    pub(crate) accepts: bool,
    /// Whether `--new-user` was given: the boards may move to another site, or log in to a named broker as
    /// another user.
    pub(crate) allows_new_user: bool,
}

impl DeploySettings {
    pub(crate) fn read(site: &Site) -> Result<Self, String> {
        let mut settings = Self { site: site.clone(), ..Self::default() };
        if site.name.is_some() {
            settings.shared_release = Self::read(&Site::default())?.release.filter(|it| !it.is_empty());
        }
        let path = site.path(SETTINGS_FILE);
        for (key, value) in env_file::read(&path)? {
            match (key.as_str(), value.as_str()) {
                ("name", _) => settings.name = value,
                ("boards", _) => settings.boards = value.split_whitespace().map(str::to_owned).collect(),
                ("swarm", "true") => settings.mode = BackendChoice::Swarm,
                ("swarm", "false" | "") => settings.mode = BackendChoice::Service,
                ("release", _) => settings.release = Some(value),
                (SNAPSHOTS, _) => settings.snapshots = Some(value),
                (REPLICAS, "true" | "false" | "") => settings.has_replicas = value == "true",
                (LISTENER, "true" | "false" | "") => settings.has_listener = value == "true",
                (ADDRESS, "") => {}
                (ADDRESS, text) if let Ok(address) = text.parse() => settings.shared_address = Some(address),
                _ => {
                    return Err(format!(
                        "{}: cannot read `{key}`. The settings are name, boards, release, snapshots, address \
                         with an IPv4 address, and swarm, replicas and listener with true or false. \
                         Variables belong in deploy.env",
                        path.display()
                    ));
                }
            }
        }
        Ok(settings)
    }

    /// Overrides the stored settings with the command line, and validates the result. `is_named` tells
    /// whether a name after `--without` refers to a board's SSH login.
    pub(crate) fn with(
        mut self,
        arguments: &Deploy,
        is_named: fn(&str, &str) -> bool,
    ) -> Result<Self, String> {
        if self.site.name.is_none() && !arguments.boards.is_empty() {
            self.boards.clone_from(&arguments.boards);
        }
        if self.site.name.is_some() && self.boards.is_empty() {
            let path = self.site.path(SETTINGS_FILE);
            return Err(format!(
                "{}: name the site's boards in a line such as boards=pi@attic",
                path.display()
            ));
        }

        if arguments.swarm {
            self.mode = BackendChoice::Swarm;
        }
        self.unset.clone_from(&arguments.unset);
        if self.unsets_snapshots() {
            self.snapshots = None;
        }
        self.has_replicas = (self.has_replicas || arguments.replicas) && !self.unsets(REPLICAS);
        self.shared_address = arguments.address.or(self.shared_address);
        self.has_listener |= arguments.listener || self.shared_address.is_some();
        if self.unsets(ADDRESS) {
            self.shared_address = None;
        }
        if self.unsets(LISTENER) {
            self.has_listener = false;
        }

        self.release = arguments.release.clone().or(self.release).filter(|folder| !folder.is_empty());
        self.snapshots = arguments.snapshots.clone().or(self.snapshots).filter(|place| !place.is_empty());
        self.restore.clone_from(&arguments.restore);
        self.names_snapshots = arguments.snapshots.is_some();
        self.goes_back = arguments.back;
        self.accepts = arguments.accept;
        self.allows_new_user = arguments.new_user;

        for name in &arguments.without {
            let login = self.boards.iter().find(|login| is_named(login, name));
            let login =
                login.ok_or_else(|| format!("--without: {name} is not one of {}", self.boards.join(", ")))?;
            if !self.absent.contains(login) {
                self.absent.push(login.clone());
            }
        }

        match self.mistake(arguments).or_else(|| conflict(arguments)) {
            Some(mistake) => Err(mistake.to_owned()),
            None => Ok(self),
        }
    }

    fn mistake(&self, arguments: &Deploy) -> Option<&'static str> {
        // A place stands unquoted in units and stack files.
        let is_plain = |letter: char| letter.is_ascii_alphanumeric() || "_./:@%+-".contains(letter);
        let is_place = |place: &String| {
            (place.starts_with('/') || place.starts_with("s3://")) && place.chars().all(is_plain)
        };
        if self.boards.is_empty() {
            Some("name the boards as you do for ssh: fogfun deploy pi@attic")
        } else if self.boards.iter().any(|login| login.contains(',')) {
            Some("separate the boards with spaces, not commas")
        } else if let Some(mistake) = self.mode.backend().mistake(self, arguments) {
            Some(mistake)
        } else if self.absent.len() > self.boards.len() / 2 {
            Some("--without: most of the boards must take part, since a cluster needs a majority")
        } else if !self.snapshots.as_ref().is_none_or(is_place) {
            Some(
                "--snapshots: expected an absolute path on the boards, or s3://BUCKET/PREFIX, without spaces",
            )
        } else if name_from(&self.name) != self.name {
            Some("deploy.conf: `name` may contain only a to z, digits and `-`")
        } else {
            None
        }
    }

    pub(crate) fn write(&self) -> Result<(), String> {
        let name = &self.name;
        let boards = self.boards.join(" ");
        let is_swarm = self.mode == BackendChoice::Swarm;
        let release = env_file::written(self.release.as_deref().unwrap_or_default());
        let snapshots = self.snapshots.as_deref().unwrap_or_default();
        let mut text = format!(
            "# `fogfun deploy` remembers its arguments here. Variables and secrets belong in deploy.env.\n\
             name={name}\nboards={boards}\nswarm={is_swarm}\nrelease={release}\nsnapshots={snapshots}\n"
        );
        if self.has_replicas {
            text += "replicas=true\n";
        }
        if self.has_listener {
            text += "listener=true\n";
        }
        if let Some(address) = self.shared_address {
            text += &format!("address={address}\n");
        }
        let path = self.site.path(SETTINGS_FILE);
        fs::write(&path, text).map_err(|error| format!("{}: {error}", path.display()))
    }

    /// The folder with FogFun's packages or images, if the user has named one.
    pub(crate) fn release(&self) -> Option<&str> {
        self.release.as_deref().or(self.shared_release.as_deref())
    }

    /// The boards that take part in this run.
    pub(crate) fn present(&self) -> impl Iterator<Item = &String> {
        self.boards.iter().filter(|login| !self.absent.contains(login))
    }

    /// Whether this run sets or unsets the snapshot directory. If not, the boards keep their current one.
    pub(crate) fn sets_snapshots(&self) -> bool {
        self.snapshots.is_some() || self.unsets_snapshots()
    }

    pub(crate) fn unsets_snapshots(&self) -> bool {
        self.unsets(SNAPSHOTS)
    }

    pub(crate) fn unsets(&self, setting: &str) -> bool {
        self.unset.iter().any(|name| name == setting)
    }

    /// Returns the command that deploys to the same boards as this one.
    pub(crate) fn command(&self) -> String {
        let mut command = self.site.command();
        for login in &self.absent {
            command += &format!(" --without {}", shell_quoted(login));
        }
        command
    }

    /// Returns the command that deploys the same version as this one, and turns the snapshots off.
    pub(crate) fn command_without_snapshots(&self) -> String {
        let back = if self.goes_back { " --back" } else { "" };
        format!("{} --unset {SNAPSHOTS}{back}", self.command())
    }

    /// Returns the snapshot directory or bucket. A directory gets a subdirectory for the application `name`.
    pub(crate) fn place_of_snapshots(&self, name: &str) -> Option<String> {
        let place = self.snapshots.as_ref()?;
        Some(if place.starts_with('/') {
            format!("{}/{name}", place.trim_end_matches('/'))
        } else {
            place.clone()
        })
    }
}

/// Returns why the options do not go together.
fn conflict(arguments: &Deploy) -> Option<&'static str> {
    let unsets = |setting: &str| arguments.unset.iter().any(|name| name == setting);
    let changes_more = arguments.snapshots.is_some()
        || arguments.release.is_some()
        || arguments.restore.is_some()
        || arguments.replicas
        || arguments.unset.iter().any(|name| name != SNAPSHOTS);
    if arguments.back && unsets(ADDRESS) {
        Some("run two commands: first with --unset address, and then with --back")
    } else if arguments.back && changes_more {
        Some(
            "--back changes only the application: leave out --snapshots, --replicas, --release, --restore \
             and --unset, except --unset snapshots",
        )
    } else if arguments.back && (arguments.listener || arguments.address.is_some()) {
        Some("--back returns to that version's broker: leave out --listener and --address")
    } else if arguments.restore.is_some() && !arguments.without.is_empty() {
        Some("--restore needs all boards, because a missing one may still have the old state")
    } else if arguments.snapshots.is_some() && unsets(SNAPSHOTS) {
        Some("give either --snapshots or --unset snapshots")
    } else if arguments.replicas && unsets(REPLICAS) {
        Some("give either --replicas or --unset replicas")
    } else if arguments.listener && unsets(LISTENER) {
        Some("give either --listener or --unset listener")
    } else if arguments.address.is_some() && unsets(ADDRESS) {
        Some("give either --address or --unset address")
    } else {
        None
    }
}

/// Makes a name that Docker accepts for a stack and an image.
pub(crate) fn name_from(text: &str) -> String {
    text.to_ascii_lowercase()
        .replace(|letter: char| !letter.is_ascii_alphanumeric(), "-")
        .trim_matches('-')
        .to_owned()
}

/// Parses `NAME=value` as systemd does: it removes quotes around the value, and a `#` is part of the value.
pub(crate) fn assignment(line: &str) -> Option<(String, String)> {
    let (name, value) = line.split_once('=')?;
    let name = name.trim();
    let value = value.trim();
    let inside = |quote| value.strip_prefix(quote)?.strip_suffix(quote);
    is_name(name).then(|| (name.to_owned(), inside('"').or(inside('\'')).unwrap_or(value).to_owned()))
}
