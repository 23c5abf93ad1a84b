//! The settings from one document of a `module.yaml`, with their positions in the file.
//!
//! Many checks need all documents, the board or the program. The document is kept with its settings so that
//! these later errors can still name a line.

use std::any::Any;
use std::ops::Deref;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::{fmt, io};

use fogfun_core::connector::ConnectorConfig;
use fogfun_core::value::credentials::Secret;
use fogfun_core::value::text::decode_whole;

use super::error::{ErrorCollector, Span};
use super::yaml::{Value, Yaml};

/// The settings of one document, with their source. Dereferences to the settings.
pub struct DeclaredSettings<T: ?Sized> {
    /// The settings without their source.
    pub config: Arc<T>,
    /// The document's `spec:` node.
    pub spec: Yaml,
    pub files: Vec<ReferencedFile>,
}

impl<T> DeclaredSettings<T> {
    pub fn new(config: T, spec: &Yaml, files: Vec<ReferencedFile>) -> Self {
        Self { config: Arc::new(config), spec: spec.clone(), files }
    }
}

impl<T: ConnectorConfig> DeclaredSettings<T> {
    /// Converts the settings to a trait object, and keeps their source.
    pub fn erase(self) -> DeclaredSettings<dyn ConnectorConfig> {
        DeclaredSettings { config: self.config, spec: self.spec, files: self.files }
    }
}

impl DeclaredSettings<dyn ConnectorConfig> {
    pub fn downcast<T: ConnectorConfig>(&self) -> Option<DeclaredSettings<T>> {
        let config = Arc::clone(&self.config) as Arc<dyn Any + Send + Sync>;
        Some(DeclaredSettings {
            config: config.downcast().ok()?,
            spec: self.spec.clone(),
            files: self.files.clone(),
        })
    }

    /// Checks the secrets and the files for TLS. Their content is not kept, because each connection reads
    /// them again.
    pub fn check_files(&self, read: &dyn Fn(&Path) -> io::Result<Vec<u8>>, errors: &mut ErrorCollector) {
        for file in &self.files {
            let Some(bytes) = file.read(read, errors) else { continue };
            if file.used_as != FileUse::Password {
                file.check_pem(&bytes, errors);
            } else if let Some(secret) = file.secret(bytes, errors)
                && let Err(what) = self.check_secret(&secret)
            {
                errors.add(file.place, format!("`{}` {what}", file.path.display()), None);
            }
        }
    }
}

impl<T: ?Sized> DeclaredSettings<T> {
    /// Returns the value that the document sets explicitly at `path`, which is `key` or `key/key`.
    pub fn explicit(&self, path: &str) -> Option<&Yaml> {
        let explicit = path.split('/').try_fold(&self.spec, |node, key| node.find(key))?;
        (explicit.value != Value::Null).then_some(explicit)
    }

    pub fn names_client_id(&self) -> bool {
        self.explicit("clientId").is_some()
    }

    /// The value of the document's `broker` key; `None` if it refers to no broker by name.
    pub fn broker_name(&self) -> Option<&str> {
        self.explicit("broker")?.text()
    }

    /// The file with the password of a broker.
    pub fn password_file(&self) -> Option<&Path> {
        self.files.iter().find(|file| file.used_as == FileUse::Password).map(|file| &*file.path)
    }

    /// Returns the position of the first of `paths` that the document sets, or else of the document's start.
    pub fn place(&self, paths: &[&str]) -> Span {
        let explicit = paths.iter().find_map(|path| self.explicit(path));
        explicit.map_or_else(|| self.spec.begin(), |node| node.place)
    }
}

impl<T: ?Sized> Clone for DeclaredSettings<T> {
    fn clone(&self) -> Self {
        Self { config: Arc::clone(&self.config), spec: self.spec.clone(), files: self.files.clone() }
    }
}

impl<T: ?Sized> Deref for DeclaredSettings<T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.config
    }
}

/// Omits the document, which may contain secrets.
impl<T: fmt::Debug + ?Sized> fmt::Debug for DeclaredSettings<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.config.fmt(f)
    }
}

/// A file that a document refers to. It is read at startup.
#[derive(Debug, Clone)]
pub struct ReferencedFile {
    pub used_as: FileUse,
    pub path: PathBuf,
    pub place: Span,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FileUse {
    Password,
    Ca,
    ClientCertificate,
    ClientKey,
    KeyPassword,
    Users,
    Access,
    ServerCertificate,
    ServerKey,
    /// The file holds the value of the endpoint's header with this index.
    Header(usize),
}

impl ReferencedFile {
    /// Reads the file, and reports a failure.
    pub fn read(
        &self,
        read: &dyn Fn(&Path) -> io::Result<Vec<u8>>,
        errors: &mut ErrorCollector,
    ) -> Option<Vec<u8>> {
        let add_error = |error: io::Error| {
            let path = self.path.display();
            let can_be_created =
                self.used_as == FileUse::Users && error.kind() != io::ErrorKind::PermissionDenied;
            let help = can_be_created.then(|| format!("`fogfun passwd --file {path} NAME` creates it"));
            errors.add(self.place, format!("cannot read `{path}`: {error}"), help)
        };
        read(&self.path).map_err(add_error).ok()
    }

    pub fn secret(&self, bytes: Vec<u8>, errors: &mut ErrorCollector) -> Option<String> {
        let path = self.path.display();
        if let Err(error) = decode_whole(&bytes) {
            return errors.reject(self.place, format!("`{path}`: {error}"), None);
        }
        let Some(Secret(secret)) = Secret::from_file_content(bytes) else {
            return errors.reject(self.place, format!("`{path}` is empty"), None);
        };
        if secret.trim() != secret {
            let message = format!("`{path}` begins or ends with a space or an empty line");
            errors.warn(self.place, message, "remove that, unless it is part of the password".to_owned());
        }
        Some(secret)
    }

    pub fn check_pem(&self, bytes: &[u8], errors: &mut ErrorCollector) {
        if !bytes.windows(PEM_BEGIN.len()).any(|window| window == PEM_BEGIN) {
            errors.add(self.place, format!("`{}` is not a PEM file", self.path.display()), None);
        }
    }
}

const PEM_BEGIN: &[u8] = b"-----BEGIN ";
