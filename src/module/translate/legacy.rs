//! Converts a legacy module, one document with `version`, into documents with `kind` and `spec`.
//!
//! - `"3.0"` (StateFun 3.0) is supported. It has the same settings in another layout.
//! - `"1.0"` and `"2.0"` (StateFun 2.x) use another wire protocol. The error shows the converted documents,
//!   to help with the migration.
//!
//! StateFun ignores unknown keys at every level of a legacy module, so they cause only warnings.

use crate::error::{ErrorCollector, Span};
use crate::fields::{self, MappingReader};
use crate::kinds::{ENDPOINT_V1, ENDPOINT_V2, kind_names};
use crate::yaml::{MappingEntry, Value, Yaml};
use crate::{plug_in, suggest};

/// The legacy form of StateFun 3.0 or of 2.x.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum LegacyVersion {
    V3,
    V2,
}

/// Returns the document's version. Reports an unknown one and returns `None`.
pub(super) fn version(document: &Yaml, errors: &mut ErrorCollector) -> Option<LegacyVersion> {
    let node = document.find("version")?;
    let help = "use `\"3.0\"`; later modules have documents with `kind` and `spec`".to_owned();
    match &node.value {
        Value::Text(text) => match text.as_str() {
            "3.0" => Some(LegacyVersion::V3),
            "1.0" | "2.0" => Some(LegacyVersion::V2),
            other => errors.reject(node.place, format!("unknown legacy module version `{other}`"), help),
        },
        other => fields::expected(node.place, "`\"3.0\"`", other, errors),
    }
}

/// Returns the equivalent documents with `kind` and `spec`.
pub(super) fn documents(document: &Yaml, version: LegacyVersion, errors: &mut ErrorCollector) -> Vec<Yaml> {
    let Some(spec) = module_spec(document, errors) else {
        return Vec::new();
    };
    let Some(mut spec) = MappingReader::new(spec, "`spec` of `module`", errors) else {
        return Vec::new();
    };
    let mut documents = Vec::new();
    if version == LegacyVersion::V3 {
        for part in parts(spec.optional("endpoints"), "endpoint", errors) {
            documents.extend(endpoint(&part, errors));
        }
    } else {
        spec.skip(&["routers"]);
        for part in parts(spec.optional("functions"), "function", errors) {
            documents.extend(function(&part));
        }
    }
    for (list, item) in [("ingresses", "ingress"), ("egresses", "egress")] {
        for part in parts(spec.optional(list), item, errors) {
            documents.extend(ingress_or_egress(&part, item, version, errors));
        }
    }
    spec.finish_leniently(hint, errors);
    documents
}

/// Returns `module.spec`, after checking that `module.meta.type` is `remote`.
fn module_spec<'n>(document: &'n Yaml, errors: &mut ErrorCollector) -> Option<&'n Yaml> {
    let mut fields = MappingReader::new(document, "a legacy module", errors)?;
    fields.skip(&["version"]);
    let module = fields.required("module", "{meta: {type: remote}, spec: {…}}");
    fields.finish_leniently(hint, errors);
    let mut module = MappingReader::new(module?, "`module`", errors)?;
    let meta = module.required("meta", "{type: remote}");
    let spec = module.required("spec", "{…}");
    module.finish_leniently(hint, errors);
    let mut meta = MappingReader::new(meta?, "`meta` of `module`", errors)?;
    let module_type = meta.required("type", "remote");
    meta.finish_leniently(hint, errors);
    let module_type = module_type?;
    if !module_type.text().is_some_and(|text| text.eq_ignore_ascii_case("remote")) {
        return fields::expected(module_type.place, "`remote`", &module_type.value, errors);
    }
    spec
}

/// An item of a list: its `meta` and `spec`.
struct ListItem<'n> {
    place: Span,
    meta: &'n Yaml,
    spec: &'n Yaml,
}

fn parts<'n>(list: Option<&'n Yaml>, item: &'static str, errors: &mut ErrorCollector) -> Vec<ListItem<'n>> {
    let nodes = list.and_then(|node| fields::items(node, errors)).unwrap_or_default();
    let mut parts = Vec::new();
    for node in nodes {
        let Some(mut outer) = MappingReader::new(node, "an item of the list", errors) else {
            continue;
        };
        let inner = outer.required(item, "{meta: {…}, spec: {…}}");
        outer.finish_leniently(hint, errors);
        let Some(mut fields) =
            inner.and_then(|inner| MappingReader::new(inner, "an item of the list", errors))
        else {
            continue;
        };
        let place = fields.place();
        let meta = fields.required("meta", "{…}");
        let spec = fields.required("spec", "{…}");
        fields.finish_leniently(hint, errors);
        if let (Some(meta), Some(spec)) = (meta, spec) {
            parts.push(ListItem { place, meta, spec });
        }
    }
    parts
}

fn endpoint(part: &ListItem<'_>, errors: &mut ErrorCollector) -> Option<Yaml> {
    let mut meta = MappingReader::new(part.meta, "`meta` of an endpoint", errors)?;
    let kind = meta.required("kind", "http");
    meta.finish_leniently(hint, errors);
    let kind = kind?;
    if let Some(name) = kind.text().filter(|name| is_of_plug_in(name)) {
        plug_in::report_kind(name, kind.place, errors);
        return None;
    }
    let kinds = [("http", ENDPOINT_V1), (ENDPOINT_V1, ENDPOINT_V1), (ENDPOINT_V2, ENDPOINT_V2)];
    let modern = fields::one_of(kind, &kinds, errors)?;
    Some(document(part.place, kind.place, modern, part.spec.clone()))
}

fn ingress_or_egress(
    part: &ListItem<'_>,
    what: &str,
    version: LegacyVersion,
    errors: &mut ErrorCollector,
) -> Option<Yaml> {
    let mut meta = MappingReader::new(part.meta, "`meta` of an ingress or egress", errors)?;
    let kind_node = meta.required("type", "io.statefun.kafka/ingress");
    let id = meta.required("id", "example/orders");
    meta.finish_leniently(hint, errors);
    let kind_node = kind_node?;
    let id = id?;
    let written = fields::text(kind_node, errors)?;
    if is_of_plug_in(written) {
        plug_in::report_kind(written, kind_node.place, errors);
        return None;
    }
    let kinds = if version == LegacyVersion::V3 { V3_KINDS } else { V2_KINDS };
    let known = kinds.iter().filter(|(_, modern)| modern.ends_with(what));
    let Some((_, modern)) = known.clone().find(|(old, modern)| *old == written || *modern == written) else {
        let help = suggest::help(written, known.map(|(old, _)| *old));
        return errors.reject(kind_node.place, format!("unknown type `{written}` in a legacy module"), help);
    };
    let mut spec = renamed(part.spec.clone());
    if let Some(ignored) = spec.remove("id")
        && let Some(name) = id.text()
        && ignored.value.text() != Some(name)
    {
        let message = "`id` in `spec` is ignored: `meta` overrides it, as in Stateful Functions";
        errors.warn(ignored.key_place, message, format!("remove it; the id is `{name}`"));
    }
    if let Value::Mapping(entries) = &mut spec.value {
        entries.insert(0, entry("id", id.clone()));
    }
    Some(document(part.place, kind_node.place, modern, spec))
}

fn is_of_plug_in(kind: &str) -> bool {
    let mut known = kind_names();
    known.extend(V3_KINDS.iter().chain(V2_KINDS).map(|(old, _)| *old));
    plug_in::defines(kind, &known)
}

fn hint(key: &str) -> Option<&'static str> {
    match key {
        "endpoints" | "ingresses" | "egresses" => Some("it belongs directly under `spec` of `module`"),
        "maxNumBatchRequests" | "timeouts" => Some("it belongs under `spec` of an endpoint"),
        _ => None,
    }
}

/// Converts a 2.x function into an endpoint.
fn function(part: &ListItem<'_>) -> Option<Yaml> {
    let own = |key: &str| part.spec.find(key).cloned();
    let mut spec = vec![entry("functions", part.meta.find("type")?.clone())];
    spec.push(entry("urlPathTemplate", own("endpoint")?));
    spec.extend(own("maxNumBatchRequests").map(|node| entry("maxNumBatchRequests", node)));
    let times = [("call", own("timeout")), ("connect", own("connectTimeout"))];
    let times: Vec<MappingEntry> =
        times.into_iter().filter_map(|(key, node)| Some(entry(key, node?))).collect();
    if !times.is_empty() {
        spec.push(entry("transport", Yaml { place: part.place, value: Value::Mapping(times) }));
    }
    let spec = Yaml { place: part.spec.place, value: Value::Mapping(spec) };
    Some(document(part.place, part.place, ENDPOINT_V2, spec))
}

/// Renames the legacy key `typeUrl` to `valueType`, unless the entry has both.
fn renamed(mut spec: Yaml) -> Yaml {
    let Value::Mapping(entries) = &mut spec.value else {
        return spec;
    };
    let lists = entries.iter_mut().filter(|entry| matches!(entry.key.as_str(), "topics" | "streams"));
    for list in lists {
        let Value::Sequence(items) = &mut list.value.value else { continue };
        for item in items.iter_mut().filter(|item| item.find("valueType").is_none()) {
            let Value::Mapping(entries) = &mut item.value else { continue };
            for entry in entries.iter_mut().filter(|entry| entry.key == "typeUrl") {
                entry.key = "valueType".to_owned();
            }
        }
    }
    spec
}

fn document(place: Span, kind_place: Span, kind: &str, spec: Yaml) -> Yaml {
    let kind = Yaml { place: kind_place, value: Value::Text(kind.to_owned()) };
    Yaml { place, value: Value::Mapping(vec![entry("kind", kind), entry("spec", spec)]) }
}

fn entry(key: &str, value: Yaml) -> MappingEntry {
    MappingEntry { key: key.to_owned(), key_place: value.place, value }
}

/// Each ingress or egress type of StateFun 3.0, with its modern kind.
const V3_KINDS: &[(&str, &str)] = &[
    ("io.statefun.kafka/ingress", "io.statefun.kafka.v1/ingress"),
    ("io.statefun.kafka/egress", "io.statefun.kafka.v1/egress"),
    ("io.statefun.kinesis/ingress", "io.statefun.kinesis.v1/ingress"),
    ("io.statefun.kinesis/egress", "io.statefun.kinesis.v1/egress"),
];
/// Each ingress or egress type of StateFun 2.x, with its modern kind.
const V2_KINDS: &[(&str, &str)] = &[
    ("statefun.kafka.io/routable-protobuf-ingress", "io.statefun.kafka.v1/ingress"),
    ("statefun.kafka.io/protobuf-ingress", "io.statefun.kafka.v1/ingress"),
    ("statefun.kafka.io/generic-egress", "io.statefun.kafka.v1/egress"),
    ("statefun.kinesis.io/routable-protobuf-ingress", "io.statefun.kinesis.v1/ingress"),
    ("statefun.kinesis.io/generic-egress", "io.statefun.kinesis.v1/egress"),
];
