//! Finds an application's module: `module.yaml`, `app.py`, or a `module.yaml` that names a Python file.

use std::path::Path;

use fogfun_module::App;
use fogfun_storage::files::read_small_text;

use super::wiring::{self, Review, WiringError};
use super::{Failure, print_error};

const MODULE: &str = "module.yaml";
const APP: &str = "app.py";

/// A module without the wiring of its Python application. Reading it runs none of the user's code.
pub(super) struct ModuleFile {
    pub(super) name: String,
    pub(super) text: String,
    pub(super) app: Option<App>,
}

/// Whether `directory` has an application under one of the default names.
pub(super) fn has_application(directory: &Path) -> bool {
    directory.join(MODULE).exists() || directory.join(APP).exists()
}

impl ModuleFile {
    /// Reads `path` if given, else the embedded module, else `module.yaml`. A missing `module.yaml` stands
    /// for the `app.py` beside it, so that services and images need only one command line.
    pub(super) fn read(embedded: Option<&str>, path: Option<&Path>) -> Result<Self, Failure> {
        if let (None, Some(embedded)) = (path, embedded) {
            return Ok(Self::new(Path::new(MODULE), embedded.to_owned()));
        }
        let path = path.unwrap_or(Path::new(MODULE));
        let app = path.with_file_name(APP);
        if path.extension().is_some_and(|extension| extension == "py") {
            Self::of_python(path)
        } else if path.ends_with(MODULE) && is_absent(path) && app.exists() {
            Self::of_python(&app)
        } else {
            Self::of_yaml(path)
        }
    }

    /// Takes the `module.yaml` beside the file if that names it, because it has the broker and the login.
    fn of_python(path: &Path) -> Result<Self, Failure> {
        let file = path.file_name().unwrap_or_default().to_string_lossy();
        let beside = path.with_file_name(MODULE);
        if !is_absent(&beside) {
            let module = Self::of_yaml(&beside)?;
            // A module that is too broken to name the file must still get its errors shown.
            if module.app.as_ref().map_or(App::is_mentioned_in(&module.text), |app| app.file == file) {
                return Ok(module);
            }
        }
        Ok(Self::new(path, App::document(&file)))
    }

    fn of_yaml(path: &Path) -> Result<Self, Failure> {
        let shown = path.display();
        let text = read_small_text(path).map_err(|error| {
            let advice = "; change to the application's directory, or create one with `fogfun new NAME`";
            format!("{shown}: {error}{}", if path.exists() { "" } else { advice })
        })?;
        // The node would run without the application's ingress, and end its session at the broker.
        if path.ends_with(MODULE) && App::is_missing_in(&text) && defines_app(&path.with_file_name(APP)) {
            let document = App::document(APP);
            return Err(
                format!("{shown} does not name {APP}. Add these lines to it:\n---\n{document}").into()
            );
        }
        Ok(Self::new(path, text))
    }

    fn new(path: &Path, text: String) -> Self {
        Self { name: path.display().to_string(), app: App::named_in(&text), text }
    }

    /// Imports the application. The wiring of a module without one is empty.
    pub(super) fn ask(&self) -> Result<String, Failure> {
        Ok(self.import(None, &[]).map_err(|error| self.explain(&error))?.wiring)
    }

    /// Imports the application, and compares it with the code that last ran on `data`.
    pub(super) fn review(&self, data: &Path) -> Result<Review, Failure> {
        self.review_with(data, &[])
    }

    /// Like [`review`](Self::review), with further variables in the application's environment.
    pub(super) fn review_with(&self, data: &Path, variables: &[(String, String)]) -> Result<Review, Failure> {
        self.import(Some(data), variables).map_err(|error| self.explain(&error).into())
    }

    /// Like [`review`](Self::review), but takes the last wiring on `data` if the application does not start.
    pub(super) fn review_or_recall(&self, data: &Path) -> Result<Review, Failure> {
        let error = match self.import(Some(data), &[]) {
            Ok(review) => return Ok(review),
            Err(error) => error,
        };
        let why = self.explain(&error);
        match wiring::kept(data) {
            Ok(kept) if !matches!(error, WiringError::UnderSudo) => {
                print_error(&why);
                log::warn!(
                    "the node keeps its last wiring, and stores the records; restart it after the repair"
                );
                Ok(Review { wiring: kept, ..Review::default() })
            }
            _ => Err(why.into()),
        }
    }

    /// Returns the wiring of the node on `data`, without importing anything.
    pub(super) fn recall(&self, data: &Path) -> Result<String, Failure> {
        Ok(if self.app.is_some() { wiring::kept(data)? } else { String::new() })
    }

    /// Returns the name and the text of the whole module.
    pub(super) fn with(&self, wiring: &str) -> (String, String) {
        let text = self.app.as_ref().map_or_else(|| self.text.clone(), |app| app.join(&self.text, wiring));
        (self.name.clone(), text)
    }

    fn import(&self, data: Option<&Path>, variables: &[(String, String)]) -> Result<Review, WiringError> {
        let Some(app) = &self.app else { return Ok(Review::default()) };
        wiring::ask(
            Path::new(&self.name).parent().unwrap_or(Path::new("")),
            &app.file,
            data,
            &app.renames,
            variables,
        )
    }

    fn explain(&self, error: &WiringError) -> String {
        format!("{} {error}", self.app.as_ref().map_or(&self.name, |app| &app.file))
    }
}

/// Keeps the declarations of code that runs on `data`. A failure costs only the next comparison.
pub(super) fn keep_declarations(data: &Path, review: &Review) {
    if let Some(declarations) = &review.declarations
        && let Err(error) = wiring::keep_declarations(data, declarations)
    {
        print_error(&format!("warning: `check` will not see what the next edit changes: {error}"));
    }
}

/// A link that leads nowhere is not absent: its module may be on a disk that is not mounted.
fn is_absent(path: &Path) -> bool {
    path.symlink_metadata().is_err()
}

/// Guesses from the text, because another program's `app.py` must not be imported.
fn defines_app(path: &Path) -> bool {
    read_small_text(path).is_ok_and(|code| code.contains("fogfun") && code.contains("Function, app="))
}
