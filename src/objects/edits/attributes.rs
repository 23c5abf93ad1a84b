//! Finds the attributes that seem renamed in the dataclasses or structs within a field.
//!
//! An attribute's default is the one that its dataclass declares, or else its value in the field's default.
//! Without either, nothing shows that it is a rename. The search also finds the items of a `NamedTuple` that
//! have moved.

use fogfun_core::admin::suspected_rename::RenamedPart;
use serde_json::Value;

use super::ClassComparison;
use super::defaults::{are_equal, read_default};
use crate::declarations::DeclaredField;
use crate::shape::{Attribute, Shape};

/// An attribute that is gone, and the new ones of its dataclass that could take its place.
pub(super) struct RenamedAttribute {
    /// The attribute's name in the code, after that of its dataclass.
    pub(super) title: String,
    pub(super) part: RenamedPart,
    /// The first of the new attributes.
    pub(super) heir: Option<Attribute>,
}

/// A part of a field, in the old or the new code.
#[derive(Clone, Copy)]
struct FieldPart<'a> {
    shape: &'a Shape,
    /// That part of the field's default.
    default: Option<&'a Value>,
}

struct AttributeSearch<'a> {
    class: &'a ClassComparison<'a>,
    /// The pairs of structs that were compared, because a struct may contain itself.
    compared: Vec<(&'a str, &'a str)>,
    found: Vec<RenamedAttribute>,
}

impl ClassComparison<'_> {
    pub(super) fn renamed_attributes(
        &self,
        old: &DeclaredField,
        new: &DeclaredField,
    ) -> Vec<RenamedAttribute> {
        let old_default = read_default(old.default.as_deref(), &old.shape);
        let new_default = read_default(new.default.as_deref(), &new.shape);

        let mut search = AttributeSearch { class: self, compared: Vec::new(), found: Vec::new() };
        search.compare(
            FieldPart { shape: &old.shape, default: old_default.as_ref() },
            FieldPart { shape: &new.shape, default: new_default.as_ref() },
        );
        search.found
    }
}

impl<'a> AttributeSearch<'a> {
    fn compare(&mut self, old: FieldPart<'a>, new: FieldPart<'a>) {
        let item = |shape| FieldPart { shape, default: None };
        match (old.shape.unnamed().present(), new.shape.unnamed().present()) {
            (Shape::Struct(old_name), Shape::Struct(new_name)) => {
                self.compare_structs([old_name, new_name], old.default, new.default);
            }
            (Shape::List(old) | Shape::Set(old), Shape::List(new) | Shape::Set(new))
            | (Shape::Map(_, old), Shape::Map(_, new)) => self.compare(item(old), item(new)),
            (Shape::Tuple(old), Shape::Tuple(new))
                if let Some((name, old, new)) = Shape::moved_item(old, new) =>
            {
                self.found.push(RenamedAttribute {
                    title: name.to_owned(),
                    heir: None,
                    part: RenamedPart::Position { old, new },
                });
            }
            (Shape::Tuple(old), Shape::Tuple(new)) => {
                for (old, new) in old.iter().zip(new) {
                    self.compare(item(old), item(new));
                }
            }
            (Shape::Union(old_options), Shape::Union(new_options)) => {
                let text = |shape| self.class.now.language.type_text(shape);
                for old in old_options {
                    if let Some(new) = new_options.iter().find(|new| text(new) == text(old)) {
                        self.compare(item(old), item(new));
                    }
                }
            }
            _ => {}
        }
    }

    fn compare_structs(
        &mut self,
        [old_name, new_name]: [&'a str; 2],
        old_default: Option<&'a Value>,
        new_default: Option<&'a Value>,
    ) {
        let class = self.class;
        let Some(old) = class.edit.dataclasses_of(class.before).get(old_name) else { return };
        let Some(new) = class.edit.now.dataclasses.get(new_name) else { return };
        if self.compared.contains(&(old_name, new_name)) {
            return;
        }
        self.compared.push((old_name, new_name));

        // In Python, an attribute that has just got a `Key` still reads the values stored under its name.
        let added = new.iter().filter(|(key, _)| !old.contains_key(*key));
        let reader_of =
            |key: &String| new.get_key_value(key).or_else(|| added.clone().find(|it| it.1.name == *key));
        let heirs = added.clone().filter(|(_, it)| !it.is_required && !old.contains_key(&it.name));

        for (key, attribute) in old {
            if let Some((new_key, reader)) = reader_of(key) {
                self.compare(part_of(key, attribute, old_default), part_of(new_key, reader, new_default));
                continue;
            }

            let Some(default) = default_of(key, attribute, old_default) else { continue };
            let could_replace = |(key, heir): &(&String, &Attribute)| {
                class.fits(&attribute.shape, &heir.shape)
                    && default_of(key, heir, new_default).is_some_and(|other| are_equal(&default, &other))
            };
            let new_keys: Vec<_> = heirs.clone().filter(could_replace).map(|(key, _)| key.clone()).collect();
            if !new_keys.is_empty() {
                let owner = new_name.split('#').next().unwrap_or_default();
                let title = format!("{owner}.{}", attribute.name);
                self.found.push(RenamedAttribute {
                    title,
                    heir: new.get(&new_keys[0]).cloned(),
                    part: RenamedPart::Attribute { old: key.clone(), new: new_keys },
                });
            }
        }
    }
}

fn part_of<'a>(key: &str, attribute: &'a Attribute, of_struct: Option<&'a Value>) -> FieldPart<'a> {
    FieldPart { shape: &attribute.shape, default: of_struct.and_then(|default| default.get(key)) }
}

fn default_of(key: &str, attribute: &Attribute, of_struct: Option<&Value>) -> Option<Value> {
    let in_field = || Some(of_struct?.get(key)?.to_string());
    read_default(attribute.default.clone().or_else(in_field).as_deref(), &attribute.shape)
}
