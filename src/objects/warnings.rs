//! What `check` warns of: objects that run, but probably not as their author intended.
//!
//! Each warning begins with its source location. `served_class` finds the mistakes that keep an application
//! from starting.

use fogfun_core::TypeName;

use crate::class::{Class, Compiled, Input, InputKind, Method};
use crate::egress::placeholders_in;
use crate::served_class::ServedClass;

/// Warns of each object of the program that was not added to the `App`. The compiler cannot find those.
pub(crate) fn left_out(function_types: &[TypeName]) -> Vec<String> {
    let mut warnings = Vec::new();
    for Compiled { name, title, place, module_path } in inventory::iter::<Compiled> {
        // The default features link the simulator, whose workloads have objects of their own.
        let is_of_simulator = module_path.starts_with("fogfun_sim::");
        if !is_of_simulator && function_types.iter().all(|bound| bound.as_str() != *name) {
            warnings.push(format!(
                "{place}: {title} never runs, because it is not in the `App`: add `.with::<{title}>()`"
            ));
        }
    }
    warnings.sort();
    warnings
}

/// Returns the warnings for one type of object. `is_alone` means that the application has no other type,
/// which could call this one.
pub(crate) fn check_object(served: &ServedClass, is_alone: bool) -> Vec<String> {
    let class = &served.class;
    let mut warnings = check_published(served);
    for method in &class.methods {
        warnings.extend(method.inputs.iter().filter_map(|input| check_captures(class, method, input)));
    }
    if is_alone {
        warnings.extend(check_idle_schedule(served));
    }
    warnings
}

/// Warns of a topic capture that no parameter uses, because a misspelt parameter would get the payload.
fn check_captures(class: &Class, method: &Method, input: &Input) -> Option<String> {
    let InputKind::Topic(topic, keys) = &input.kind else { return None };
    let id = class.id_of_topic(topic, keys)?;
    let is_used = |name: &str| {
        placeholders_in(&id).contains(&name) || method.parameters.iter().any(|it| it.name == name)
    };
    let unused = placeholders_in(topic).into_iter().find(|name| !is_used(name))?;
    Some(format!(
        "{}: no parameter of {}::{} takes `{{{unused}}}`: name one `{unused}`, or write `+` in the topic",
        input.place, class.title, method.name
    ))
}

fn check_published(served: &ServedClass) -> Vec<String> {
    let has_many_ids = served.class.methods.iter().flat_map(Method::topics).any(|it| it.contains("{id}"));
    let mut warnings = Vec::new();
    let mut earlier = Vec::new();
    for field in served.fields.iter().map(|field| &field.declared) {
        let Some((topic, keys)) = &field.topic else { continue };
        let place = field.place;
        if earlier.contains(&(topic, &keys["broker"])) {
            warnings.push(format!("{place}: another field is published on `{topic}`: choose another topic"));
        } else if has_many_ids && !topic.contains("{id}") {
            warnings.push(format!("{place}: all ids publish this field on `{topic}`: write `{{id}}` in it"));
        }
        earlier.push((topic, &keys["broker"]));
    }
    warnings
}

fn check_idle_schedule(ServedClass { class, fields, .. }: &ServedClass) -> Option<String> {
    let mut inputs = class.methods.iter().flat_map(|method| &method.inputs);
    let lacks_id = |input: &Input| matches!(&input.kind, InputKind::Schedule(keys) if keys["id"].is_null());
    let is_settable = fields.iter().any(|field| field.setter.is_some());
    if class.id.is_some() || is_settable || !inputs.clone().all(lacks_id) {
        return None;
    }
    Some(format!(
        "{}: this schedule never runs, because it calls only existing {} objects and no input creates any: \
         add `id = \"main\"` to `#[function]`",
        inputs.next()?.place,
        class.title
    ))
}
