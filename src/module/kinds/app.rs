//! `fogfun.python.v1/app`: a Python file that prints further documents, its *wiring*.
//!
//! The caller runs the file, and [`UserDocumentFacts::join`] appends its output to the module's text. So all
//! later steps read one ordinary module, and errors find their [`origin`] in that text. The YAML generated
//! for a Rust application's objects is appended in the same way.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::mqtt_broker::{self, kind_of};
use super::{ENDPOINT_V1, ENDPOINT_V2, Specification, twice};
use crate::error::{ErrorCollector, SourceFile};
use crate::fields::{self, MappingReader};
use crate::origin;
use crate::yaml::{self, MappingEntry, Value, Yaml};

pub(super) const KIND: &str = "fogfun.python.v1/app";
/// Marks the line of JSON, with declarations and warnings, that an application prints after its generated
/// YAML.
pub const REVIEW_MARK: &str = "\n# review: ";
const RENAME: &str = "fogfun.state.v1/rename";
/// The keys that tell documents of one kind apart.
const NAMING_KEYS: [&str; 5] = ["id", "functions", "function", "formerly", "name"];

/// The Python application that a module names.
pub struct PythonApp {
    /// The name of a file beside the module.
    pub file: String,
}

/// The facts from the user's documents in `module.yaml` that affect how an application's generated YAML is
/// added.
pub struct UserDocumentFacts {
    /// The `spec` of each rename document, as written. A change of the code that one covers needs no warning.
    pub renames: Vec<BTreeMap<String, String>>,
    /// The address for the broker document that is added to the generated YAML. `None` if the module has its
    /// own broker document without a name.
    default_broker: Option<&'static str>,
}

impl PythonApp {
    /// Returns the text of a module that only names `file`.
    pub fn document(file: &str) -> String {
        format!("kind: {KIND}\nspec: {{file: '{}'}}", file.replace('\'', "''"))
    }

    /// Looks for the application in a module's text. [`Specification::parse`] reports any mistakes. Returns
    /// `None` if the application's generated YAML is already appended to the text.
    pub fn named_in(text: &str) -> Option<Self> {
        if origin::separator_line(text).is_some() {
            return None;
        }
        let documents = documents_of(text);
        let document = documents.iter().find(|document| kind_of(document) == KIND)?;
        Some(Self { file: document.find("spec")?.find("file")?.text()?.to_owned() })
    }

    pub fn is_mentioned_in(text: &str) -> bool {
        text.contains(KIND)
    }

    /// Whether a module's text mentions neither an application nor an endpoint.
    pub fn is_missing_in(text: &str) -> bool {
        ![KIND, ENDPOINT_V1, ENDPOINT_V2].iter().any(|kind| text.contains(kind))
    }
}

impl UserDocumentFacts {
    pub fn from_text(text: &str) -> Self {
        let documents = documents_of(text);
        let of_kind = |kind| documents.iter().filter(move |document| kind_of(document) == kind);
        let default_broker =
            match (mqtt_broker::find(&documents, None), of_kind("fogfun.mqtt.v1/listener").next()) {
                (Some(_), _) => None,
                (None, Some(_)) => Some("listener"),
                (None, None) => Some("mqtt://${BROKER:-localhost}"),
            };
        let renames = of_kind(RENAME).filter_map(|document| document.find("spec")).map(texts_of).collect();
        Self { renames, default_broker }
    }

    /// Returns the application's generated YAML (`wiring`), preceded by a default broker if the module has
    /// none.
    pub fn documents(&self, wiring: &str) -> String {
        match self.default_broker {
            Some(address) => {
                format!("kind: {}\nspec: {{address: '{address}'}}\n---\n{wiring}", mqtt_broker::KIND)
            }
            None => wiring.to_owned(),
        }
    }

    pub fn join(&self, module: &str, wiring: &str) -> String {
        format!("{module}\n{}\n{}", origin::SEPARATOR, self.documents(wiring))
    }
}

/// Parses the YAML documents and ignores errors, which [`Specification::parse`] reports later.
fn documents_of(text: &str) -> Vec<Yaml> {
    yaml::read(text, None, &mut ErrorCollector::new(Arc::new(SourceFile::default())))
}

fn texts_of(spec: &Yaml) -> BTreeMap<String, String> {
    let text = |entry: &MappingEntry| Some((entry.key.clone(), entry.value.text()?.to_owned()));
    spec.entries().iter().filter_map(text).collect()
}

pub(super) fn read(spec: &Yaml, module: &mut Specification, errors: &mut ErrorCollector) {
    if let Some(first) = module.app_place.replace(spec.begin()) {
        twice(spec.begin(), "the kind", KIND, first, errors);
    }
    let Some(mut fields) = MappingReader::new(spec, "`spec` of `fogfun.python.v1/app`", errors) else {
        return;
    };
    if let Some(node) = fields.required("file", "app.py")
        && let Some(name) = fields::text(node, errors)
        && name.contains('/')
    {
        errors.add(
            node.place,
            format!("`{name}` is not in the same directory as module.yaml"),
            "for example `app.py`".to_owned(),
        );
    }
    fields.finish(errors);
}

/// Merges each generated document into the user's document of the same kind and name, if there is one.
pub(crate) fn merge_wiring(text: &str, documents: &mut Vec<Yaml>, errors: &mut ErrorCollector) {
    let Some(separator) = origin::separator_line(text) else { return };
    let own_count = documents.partition_point(|document| document.begin().line < separator);
    for printed in documents.split_off(own_count) {
        let own = documents[..own_count].iter_mut().find(|own| is_same(own, &printed));
        match (own.and_then(Yaml::spec_mut), printed.find("spec")) {
            (Some(own), Some(spec)) => add_keys(own, spec.entries(), errors),
            _ => documents.push(printed),
        }
    }
}

fn is_same(one: &Yaml, other: &Yaml) -> bool {
    fn name<'n>(document: &'n Yaml, key: &str) -> Option<&'n str> {
        document.find("spec")?.find(key)?.text()
    }
    kind_of(one) == kind_of(other) && NAMING_KEYS.iter().all(|key| name(one, key) == name(other, key))
}

/// Adds the generated keys (`printed`) to the user's document. The user's keys win, but overriding a list is
/// an error, because the application's methods would silently lose their topics or schedules.
fn add_keys(own: &mut Vec<MappingEntry>, printed: &[MappingEntry], errors: &mut ErrorCollector) {
    for entry in printed {
        match own.iter().find(|other| other.key == entry.key) {
            None => own.push(entry.clone()),
            Some(other) if matches!(entry.value.value, Value::Sequence(_)) => {
                let message = format!("`{}` is already set by {}", entry.key, errors.line(entry.key_place));
                errors.add(other.key_place, message, "remove it here".to_owned());
            }
            Some(_) => {}
        }
    }
}
