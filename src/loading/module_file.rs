//! Finds an application's module: `module.yaml`, `app.py`, or a `module.yaml` that names a Python file.
//!
//! A program with objects in Rust needs none of these files. The YAML documents that its objects generate are
//! added to the module that is found.

use std::path::Path;

use fogfun_core::value::text::check_no_nul;
use fogfun_disk::files::read_small_text;
use fogfun_module::{CodeEdits, EmbeddedModuleYaml, PythonApp, UserDocumentFacts};

use super::review::Review;

const MODULE: &str = "module.yaml";
const APP: &str = "app.py";
/// The file name that error messages show for Rust objects without a `module.yaml`.
const OBJECTS: &str = "App";
/// Separates the YAML documents that a Python application generates from those of the Rust objects.
pub(crate) const OBJECTS_MARK: &str = "--- # The objects in Rust have declared the rest.\n";

/// A module without the YAML documents that its Python application generates. Reading it runs none of the
/// user's code.
pub(crate) struct ModuleFile {
    pub(crate) name: String,
    pub(crate) text: String,
    pub(crate) app: Option<PythonApp>,
    pub(crate) own_documents: UserDocumentFacts,
    /// The ingresses, egresses, declarations and warnings of the program's Rust objects, if it has any.
    pub(crate) objects: Option<Review>,
}

/// Whether `directory` has an application under one of the default names.
pub(crate) fn has_application(directory: &Path) -> bool {
    directory.join(MODULE).exists() || directory.join(APP).exists()
}

impl ModuleFile {
    /// Reads the module from `path` if given, else the embedded module, else `module.yaml`. If `module.yaml`
    /// is missing, the `app.py` beside it is used, so that one command line suits both kinds of application.
    pub(crate) fn read(built_in: &EmbeddedModuleYaml, path: Option<&Path>) -> Result<Self, String> {
        let objects = built_in.objects.as_deref().map(Review::parse).transpose();
        let objects =
            objects.map_err(|error| format!("the built-in list of Rust objects is damaged: {error}"))?;
        if let (None, Some(embedded)) = (path, built_in.specification) {
            return Ok(Self { objects, ..Self::new(Path::new(MODULE), embedded.to_owned()) });
        }
        let path = path.unwrap_or(Path::new(MODULE));
        let app = path.with_file_name(APP);
        let is_missing = path.ends_with(MODULE) && is_absent(path);
        let file = if path.extension().is_some_and(|extension| extension == "py") {
            Self::from_python(path)?
        } else if is_missing && app.exists() {
            Self::from_python(&app)?
        } else if is_missing && objects.is_some() {
            Self::new(&path.with_file_name(OBJECTS), String::new())
        } else {
            Self::from_yaml(path)?
        };
        Ok(Self { objects, ..file })
    }

    #[cfg(feature = "tools")]
    pub(crate) fn replace_text(&mut self, text: String) {
        self.own_documents = UserDocumentFacts::from_text(&text);
        self.text = text;
    }

    /// Whether a Python application or objects in Rust add YAML documents to the module.
    pub(crate) fn has_wiring(&self) -> bool {
        self.app.is_some() || self.objects.is_some()
    }

    /// Appends the YAML documents that the Rust objects generate to those of the Python application.
    pub(crate) fn whole_wiring(&self, of_python: &str) -> String {
        match &self.objects {
            Some(objects) => format!("{of_python}{OBJECTS_MARK}{}", objects.wiring),
            None => of_python.to_owned(),
        }
    }

    /// Returns the module's name and its full YAML, including the ingresses and egresses of the Python
    /// application (`from_python`) and of the Rust objects.
    pub(crate) fn with(&self, of_python: &str) -> (String, String) {
        if !self.has_wiring() {
            return (self.name.clone(), self.text.clone());
        }
        (self.name.clone(), self.own_documents.join(&self.text, &self.whole_wiring(of_python)))
    }

    /// Adds the objects to the review of the Python application, and compares both with the code that last
    /// ran on `data`.
    pub(crate) fn complete(&self, mut review: Review, data: &Path) -> Review {
        review.add(self.objects.clone().unwrap_or_default());
        review.compare(data, &self.own_documents.renames);
        review
    }

    /// Returns what a node needs to hold the classes whose state seems renamed. `None` without classes.
    pub(crate) fn edits(&self, review: &Review) -> Option<CodeEdits> {
        self.has_wiring().then(|| CodeEdits {
            suspects: review.suspects.clone(),
            renames: self.own_documents.renames.clone(),
            declarations_of_rust: self.objects.as_ref().and_then(|objects| objects.declarations.clone()),
        })
    }

    /// Prefers a `module.yaml` in the same directory that refers to this Python file, because the module has
    /// the broker and the login.
    fn from_python(path: &Path) -> Result<Self, String> {
        let file = path.file_name().unwrap_or_default().to_string_lossy();
        let beside = path.with_file_name(MODULE);
        if !is_absent(&beside) {
            let module = Self::from_yaml(&beside)?;
            // If the module cannot be parsed, search its text for the file, so that its errors are still
            // shown.
            if module.app.as_ref().map_or(PythonApp::is_mentioned_in(&module.text), |app| app.file == file) {
                return Ok(module);
            }
        }
        Ok(Self::new(path, PythonApp::document(&file)))
    }

    fn from_yaml(path: &Path) -> Result<Self, String> {
        let shown = path.display();
        let text = read_small_text(path).map_err(|error| {
            let advice =
                "; change to the application's directory, or create one with `fogfun new --app NAME`";
            format!("{shown}: {error}{}", if path.exists() { "" } else { advice })
        })?;
        // The encoding comes first, because a search of misread UTF-16 would miss the application.
        check_no_nul(&text).map_err(|error| format!("{shown}: {error}"))?;

        // Refuse a `module.yaml` that omits the `app.py` beside it: the node would run without the
        // application's ingress, and delete that ingress's session at the broker.
        if path.ends_with(MODULE) && PythonApp::is_missing_in(&text) && defines_app(&path.with_file_name(APP))
        {
            let document = PythonApp::document(APP);
            return Err(format!("{shown} does not refer to {APP}. Add these lines to it:\n---\n{document}"));
        }
        Ok(Self::new(path, text))
    }

    fn new(path: &Path, text: String) -> Self {
        Self {
            name: path.display().to_string(),
            app: PythonApp::named_in(&text),
            own_documents: UserDocumentFacts::from_text(&text),
            text,
            objects: None,
        }
    }
}

/// A broken symbolic link does not count as absent: its module may be on a disk that is not mounted.
fn is_absent(path: &Path) -> bool {
    path.symlink_metadata().is_err()
}

/// Guesses from its text whether a Python file defines a FogFun application. It is not imported, because an
/// `app.py` may belong to another program.
fn defines_app(path: &Path) -> bool {
    read_small_text(path).is_ok_and(|code| code.contains("fogfun") && code.contains("Function, app="))
}
