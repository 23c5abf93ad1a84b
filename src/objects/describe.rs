//! Writes the declarations of objects: for the comparison with the next version of the code, and for the CLI.

use base64::prelude::{BASE64_STANDARD, Engine};
use fogfun_core::Value as _;
use fogfun_core::admin::objects as for_operator;
use fogfun_core::value::json::JSON_TYPENAME;
use serde_json::{Map, Value, json};

use crate::class::{InputKind, Method, Parameter, Role, TableConstant, WindowsConstant};
use crate::declarations::{
    Declarations, DeclaredClass, DeclaredField, DeclaredMethod, DeclaredParameter, DeclaredTable, Language,
    VERSION,
};
use crate::fields::StoredField;
use crate::served_class::ServedClass;
use crate::shape::{Kind, Shape, Structs};
use crate::wiring::AppSettings;

pub(crate) fn declarations(settings: &AppSettings, all: &[&ServedClass], structs: Structs) -> Value {
    let name_of = |served: &ServedClass| served.class.function_type.to_string();
    let mut declarations = json!(Declarations {
        version: VERSION,
        name: settings.name.clone(),
        language: Language::Rust,
        place: settings.place.clone(),
        classes: all.iter().map(|served| (name_of(served), describe_class(served))).collect(),
        dataclasses: structs,
        ..Declarations::default()
    });
    let objects = all.iter().map(|served| (name_of(served), json!(class_for_operator(served))));
    declarations["objects"] = objects.collect::<Map<_, _>>().into();
    declarations
}

fn describe_class(ServedClass { class, fields, .. }: &ServedClass) -> DeclaredClass {
    let mut declared = DeclaredClass {
        name: class.title.to_owned(),
        language: Language::Rust,
        place: class.place.to_owned(),
        id: class.id.clone(),
        fields: fields.iter().map(|field| (field.state.to_string(), describe_field(field))).collect(),
        tables: class.tables.iter().map(describe_table).collect(),
        reducers: class.windows.iter().filter_map(describe_reducers).collect(),
        methods: fields.iter().filter_map(describe_setter).collect(),
        ..DeclaredClass::default()
    };
    for method in &class.methods {
        for input in &method.inputs {
            if let InputKind::Topic(topic, _) = input.kind {
                declared.topics.insert(topic.to_owned());
            }
            if let InputKind::Topic(_, keys) | InputKind::Schedule(keys) = &input.kind {
                declared
                    .input_ids
                    .extend(keys["id"].as_str().filter(|id| !id.contains('{')).map(str::to_owned));
            }
        }
        if let Some(Parameter { role: Role::Window(windows, own_type), shape, .. }) =
            method.parameters.first()
        {
            declared.windows.insert(windows.state.to_owned(), own_type.is_some());
            declared.window_types.extend(own_type.map(|_| (windows.state.to_owned(), shape.clone())));
        } else {
            declared.methods.insert(method.stored.to_owned(), describe_method(method));
        }
    }
    declared
}

fn describe_reducers(windows: &WindowsConstant) -> Option<(String, u32)> {
    let checksum = crc32c::crc32c(windows.reducers.as_bytes());
    (!windows.reducers.is_empty()).then(|| (windows.state.to_owned(), checksum))
}

fn describe_field(field: &StoredField) -> DeclaredField {
    let unique_ids =
        field.declared.entities.iter().filter_map(|keys| keys["discovery"]["unique_id"].as_str());
    DeclaredField {
        renamed_line: None,
        name: field.declared.name.to_owned(),
        place: field.declared.place.to_owned(),
        shape: if field.is_none_absent { field.shape.present() } else { &field.shape }.clone(),
        expires: 0.0,
        topic: topic_of(field),
        has_entity: Some(!field.declared.entities.is_empty()),
        unique_ids: unique_ids.map(str::to_owned).collect(),
        default: None,
    }
}

fn describe_table(table: &TableConstant) -> (String, DeclaredTable) {
    (table.state.to_string(), DeclaredTable { name: table.name.to_owned(), place: table.place.to_owned() })
}

fn describe_setter(field: &StoredField) -> Option<(String, DeclaredMethod)> {
    let name = field.setter.clone()?;
    let setter = DeclaredMethod {
        name: name.clone(),
        place: field.declared.place.to_owned(),
        is_input: true,
        is_sent: false,
        timer_keys: Vec::new(),
        parameters: Vec::new(),
    };
    Some((name, setter))
}

/// Describes a method for the declarations. A macro cannot see who calls it, so stored calls are assumed to
/// be possible for every method that handles no input.
fn describe_method(method: &Method) -> DeclaredMethod {
    let of_parameter = |parameter: &Parameter| DeclaredParameter {
        renamed_line: None,
        name: parameter.name.to_owned(),
        key: parameter.name.to_owned(),
        shape: parameter.shape.clone(),
        is_required: !parameter.shape.is_optional(),
        is_positional: true,
        is_named: false,
    };
    DeclaredMethod {
        name: method.name.to_owned(),
        place: method.place.to_owned(),
        is_input: !method.inputs.is_empty(),
        is_sent: method.inputs.is_empty(),
        timer_keys: Vec::new(),
        parameters: method.parameters.iter().map(of_parameter).collect(),
    }
}

fn class_for_operator(served: &ServedClass) -> for_operator::Class {
    let id = served.class.id.clone();
    let own_topics: Vec<String> =
        served.own_egresses(id.as_deref()).filter_map(|egress| egress.topic()).map(str::to_owned).collect();
    let kept =
        served.class.egresses.iter().filter(|egress| egress.is_kept()).filter_map(|egress| egress.topic());
    let other_topics = kept.map(str::to_owned).filter(|topic| !own_topics.contains(topic)).collect();
    let list_continuations = served.class.methods.iter().filter(|method| method.takes_list());
    for_operator::Class {
        list_continuations: list_continuations.map(|method| method.name.to_owned()).collect(),
        id,
        fields: served.fields.iter().map(field_for_operator).collect(),
        tables: served.class.tables.iter().map(|table| table.state.to_string()).collect(),
        own_topics,
        other_topics,
        methods: Some(
            served.class.methods.iter().filter(|it| it.is_callable()).map(method_for_operator).collect(),
        ),
    }
}

fn method_for_operator(method: &Method) -> for_operator::Method {
    let parameter = |parameter: &Parameter| for_operator::Parameter {
        name: parameter.name.to_owned(),
        is_required: !parameter.shape.is_optional(),
    };
    for_operator::Method {
        name: method.name.to_owned(),
        parameters: method.parameters.iter().map(parameter).collect(),
    }
}

fn field_for_operator(field: &StoredField) -> for_operator::Field {
    let shape: &Shape = field.shape.present();
    let typename = match shape.kind() {
        _ if field.is_json => JSON_TYPENAME,
        Kind::Bool => bool::TYPENAME,
        Kind::Int => i64::TYPENAME,
        Kind::Float => f64::TYPENAME,
        _ => String::TYPENAME,
    };
    for_operator::Field {
        name: field.declared.name.to_owned(),
        state: field.state.to_string(),
        typename: typename.to_owned(),
        kind: shape.declared_kind(),
        default: field.default.as_ref().map(|default| BASE64_STANDARD.encode(default.bytes())),
        topic: topic_of(field),
        has_broker: field.declared.topic.as_ref().is_some_and(|(_, keys)| !keys["broker"].is_null()),
        has_entity: !field.declared.entities.is_empty(),
    }
}

fn topic_of(field: &StoredField) -> Option<String> {
    field.declared.topic.as_ref().map(|(topic, _)| topic.to_string())
}
