//! The folders `sites/NAME`, each with the boards, variables and files of one installation.
//!
//! A site gets the application's folder without the folders of the sites, and its own files replace shared
//! files of the same name.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use fogfun_core::admin::wording::shell_quoted;

use crate::cli::application::env_file::{self, VARIABLES_FILE, Variables};
use crate::cli::commands::deploy::tree::{entries, files_in};

pub(crate) const SITES: &str = "sites";
pub(crate) const SETTINGS_FILE: &str = "deploy.conf";

/// One installation of the application, with its settings in `sites/NAME`. The default value has no name, and
/// stands for the boards in the top-level `deploy.conf`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Site {
    pub(crate) name: Option<String>,
}

impl Site {
    /// Returns the sites in the order of their names. An application may have other uses for a folder
    /// `sites`, so only a folder with a `deploy.conf` or `deploy.env` is a site.
    pub(crate) fn all() -> Vec<Self> {
        let names = entries(Path::new(SITES))
            .into_iter()
            .filter_map(|path| path.file_name()?.to_str().map(String::from));
        let is_set_up =
            |site: &Self| [SETTINGS_FILE, VARIABLES_FILE].iter().any(|file| site.path(file).exists());
        names.filter_map(|name| Self::named(&name)).filter(is_set_up).collect()
    }

    pub(crate) fn names() -> Vec<String> {
        Self::all().into_iter().filter_map(|site| site.name).collect()
    }

    /// Returns the site with this name. Also accepts `sites/NAME/`, as a shell completes it.
    pub(crate) fn named(word: &str) -> Option<Self> {
        let name = word.strip_prefix("sites/").unwrap_or(word).trim_end_matches('/');
        let is_name = !name.is_empty() && !name.starts_with('.') && !name.contains('/');
        (is_name && Path::new(SITES).join(name).is_dir()).then(|| Self { name: Some(name.to_owned()) })
    }

    /// Returns the path of `file` in this site's folder, or in the application's folder for the default site.
    pub(crate) fn path(&self, file: impl AsRef<Path>) -> PathBuf {
        match &self.name {
            Some(name) => Path::new(SITES).join(name).join(file),
            None => file.as_ref().to_owned(),
        }
    }

    /// Returns the file that the site's boards get under this name: its own, or else the shared one.
    pub(crate) fn find(&self, file: impl AsRef<Path>) -> PathBuf {
        let own = self.path(&file);
        if own.exists() { own } else { file.as_ref().to_owned() }
    }

    /// Returns the files in the site's folder, relative to that folder, which are their paths on its boards.
    pub(crate) fn files(&self) -> Vec<PathBuf> {
        if self.name.is_none() {
            return Vec::new();
        }
        let folder = self.path("");
        files_in(&folder)
            .iter()
            .filter_map(|path| Some(path.strip_prefix(&folder).ok()?.to_owned()))
            .collect()
    }

    /// Returns the shared variables, overridden by the site's own.
    pub(crate) fn variables(&self) -> Result<Variables, String> {
        let mut variables = env_file::read(Path::new(VARIABLES_FILE))?;
        if self.name.is_some() {
            variables.extend(env_file::read(&self.path(VARIABLES_FILE))?);
        }
        Ok(variables)
    }

    /// Returns the names of the site's own variables and files, as its boards know them.
    pub(crate) fn own_names(&self) -> Result<BTreeSet<String>, String> {
        if self.name.is_none() {
            return Ok(BTreeSet::new());
        }
        let mut names: BTreeSet<String> =
            self.files().iter().map(|path| path.to_string_lossy().into_owned()).collect();
        names.retain(|name| ![SETTINGS_FILE, VARIABLES_FILE].contains(&&**name));
        names.extend(env_file::read(&self.path(VARIABLES_FILE))?.into_keys());
        Ok(names)
    }

    /// Returns the command that deploys to this site.
    pub(crate) fn command(&self) -> String {
        match &self.name {
            Some(name) => format!("fogfun deploy {}", shell_quoted(name)),
            None => "fogfun deploy".to_owned(),
        }
    }
}
