//! What a program has built in beside its functions: a `module.yaml`, or the description of its Rust objects.

use std::collections::BTreeMap;

use fogfun_core::admin::SuspectedRename;
use fogfun_core::value::TypeName;
use serde_json::{Value, json};

use super::{Application, Module};
use crate::kinds::{REVIEW_MARK, UserDocumentFacts};

/// The description of an application's Rust objects, which their `App` passes to the module.
#[doc(hidden)]
pub struct RustObjectsDescription {
    pub function_types: Vec<TypeName>,
    /// The YAML documents that the objects add to `module.yaml`.
    pub wiring: String,
    pub declarations: Value,
    /// The errors in the objects' declarations. Each error, and each warning, begins with a file and a line.
    pub mistakes: Vec<String>,
    pub warnings: Vec<String>,
    /// The topics with placeholders, as pairs of egress id and topic. The generated YAML (`wiring`) omits
    /// them.
    pub topics: Vec<(String, String)>,
}

#[doc(hidden)]
#[derive(Clone, Default)]
pub struct EmbeddedModuleYaml {
    pub specification: Option<&'static str>,
    /// The objects' generated YAML, followed by their declarations and warnings, in the format that a Python
    /// application prints.
    pub objects: Option<String>,
}

/// The result of comparing the code with the code that last ran, and what it takes to compare it again when
/// Python's process restarts.
#[doc(hidden)]
#[derive(Clone)]
pub struct CodeEdits {
    pub suspects: Vec<SuspectedRename>,
    /// The `spec` of each rename in `module.yaml`, as written.
    pub renames: Vec<BTreeMap<String, String>>,
    pub declarations_of_rust: Option<String>,
}

impl Application {
    /// Whether the application has objects in Rust, or an `App` in Python.
    pub fn has_classes(&self) -> bool {
        !self.object_types.is_empty() || self.specification.app_place.is_some()
    }
}

impl Module {
    #[doc(hidden)]
    #[must_use]
    pub fn with_objects(self, objects: RustObjectsDescription) -> Self {
        Self { objects: Some(objects), ..self }
    }

    #[doc(hidden)]
    pub fn built_in(&self) -> EmbeddedModuleYaml {
        EmbeddedModuleYaml {
            specification: self.specification,
            objects: self.objects.as_ref().map(|it| self.printed(it)),
        }
    }

    /// Whether the program has its `module.yaml` built in.
    #[doc(hidden)]
    pub fn embeds_specification(&self) -> bool {
        self.specification.is_some()
    }

    /// Appends the YAML documents that the Rust objects generate to a module's text.
    #[doc(hidden)]
    pub fn with_wiring(&self, text: &str) -> String {
        self.objects
            .as_ref()
            .map_or_else(|| text.to_owned(), |it| UserDocumentFacts::from_text(text).join(text, &it.wiring))
    }

    fn printed(&self, objects: &RustObjectsDescription) -> String {
        let is_object = |name: &str| objects.function_types.iter().any(|object| object.as_str() == name);
        let functions = self.functions.iter().map(|(name, _)| name.as_str());
        let mut declarations = objects.declarations.clone();
        declarations["functions"] = functions.filter(|name| !is_object(name)).collect();
        let review = json!({
            "declarations": format!("{declarations}\n"),
            "unserved": objects.mistakes,
            "unused_values": objects.warnings,
            "topics": objects.topics,
        });
        format!("{}{REVIEW_MARK}{review}\n", objects.wiring)
    }
}
