//! Finds the stored names that seem renamed: one is gone, and a new one could take its place.
//!
//! | gone | a new one could take its place if it |
//! |---|---|
//! | a field without `expires` | has its topic or entity, or else an equal default and a fitting type |
//! | a published field | has its topic or entity in another class |
//! | an attribute within such a field | is in its dataclass, with an equal default and a fitting type |
//! | a fixed id of a class or its inputs | publishes such a field to the same topic |
//! | windows | has the same kind of result, and the same code for `reduce` |
//! | a table or buffer | is a table or buffer, whose types are not declared |
//! | a class with state | stores anything, and has all its states, all its inputs, or a field's topic |

use std::collections::{BTreeMap, BTreeSet};

use fogfun_core::admin::SuspectedRename;
use fogfun_core::admin::suspected_rename::RenamedPart;

use super::attributes::RenamedAttribute;
use super::defaults::{are_equal, read_default};
use super::{ClassComparison, DeclarationChange, at, only_new};
use crate::declarations::{DeclaredClass, DeclaredField};
use crate::shape::Shape;

impl DeclarationChange<'_> {
    pub(super) fn suspects(&self) -> Vec<SuspectedRename> {
        let mut suspects = Vec::new();
        for (former, before) in &self.before.classes {
            let function_type = self.present_type(former);
            if let Some(now) = self.now.classes.get(function_type) {
                suspects.extend(ClassComparison { edit: self, function_type, before, now }.suspects());
            } else if !self.now.functions.iter().any(|bound| bound == function_type) {
                suspects.extend(self.suspects_of_lost_class(function_type, before));
            }
        }
        suspects
    }

    fn suspects_of_lost_class(&self, former: &str, before: &DeclaredClass) -> Vec<SuspectedRename> {
        let heirs: Vec<_> = self.new_classes().filter(|(_, new)| could_replace(before, new)).collect();
        let Some(&(function_type, now)) = heirs.first() else { return Vec::new() };

        let (place, what, remedy) = self.lost_class(former, before, Some(now));
        let new_names: Vec<String> = heirs.iter().map(|(name, _)| (*name).clone()).collect();
        let mut suspects = vec![SuspectedRename {
            function_type: former.to_owned(),
            finding: finding(place, &what, &new_names),
            new_names,
            remedy,
            ..SuspectedRename::default()
        }];

        // A field that was renamed with its class must still wait after the states have moved.
        if heirs.len() == 1 {
            suspects.extend(ClassComparison { edit: self, function_type, before, now }.suspects());
        }
        suspects
    }
}

/// A new field, table or windows that could take the place of one that is gone.
struct Heir<'a> {
    state: &'a str,
    place: &'a str,
    is_spelled_out: bool,
}

impl ClassComparison<'_> {
    fn suspects(&self) -> Vec<SuspectedRename> {
        let Self { before, now, .. } = self;
        let mut suspects = Vec::new();
        for (state, field) in self.gone(&before.fields, &now.fields).filter(|(_, it)| it.expires == 0.0) {
            let what = format!("the field {}.{}", now.name, field.name);
            let remedy = self.remedy_for_field(state, field);
            if let Some((function_type, heir)) = self.heir_in_other_class(field) {
                let finding = at(heir.place, &format!("{what} seems moved to {function_type}"));
                let moved_to = Some(function_type.to_owned());
                let suspect = self.suspect(state, &what, remedy, &[heir]);
                suspects.extend(suspect.map(|it| SuspectedRename { moved_to, finding, ..it }));
            } else {
                suspects.extend(self.suspect(state, &what, remedy, &self.heirs_of_field(field)));
            }
        }
        for (former, old) in before.fields.iter().filter(|(_, it)| it.expires == 0.0) {
            let state = self.present_state(former);
            let Some(new) = now.fields.get(state) else { continue };
            suspects.extend(self.suspect_of_id(state, old, new));
            let attributes = self.renamed_attributes(old, new).into_iter();
            suspects.extend(attributes.map(|attribute| self.suspect_of_attribute(state, new, attribute)));
        }
        for (state, _) in self.gone(&before.windows, &now.windows) {
            let what = format!("the method {}.{state}", now.name);
            let remedy = now.language.keep_windows(state);
            suspects.extend(self.suspect(state, &what, remedy, &self.heirs_of_windows(state)));
        }
        for (state, _) in self.gone(&before.tables, &now.tables) {
            let what = format!("the table or buffer `{state}` of {}", now.name);
            let remedy = format!("give it the name \"{state}\" again");
            let heirs: Vec<_> = self
                .added(&before.tables, &now.tables)
                .map(|(state, table)| Heir { state, place: &table.place, is_spelled_out: false })
                .collect();
            suspects.extend(self.suspect(state, &what, remedy, &heirs));
        }
        suspects
    }

    /// With another fixed id, a new object would publish its defaults to the old one's topic.
    fn suspect_of_id(
        &self,
        state: &str,
        old: &DeclaredField,
        new: &DeclaredField,
    ) -> Option<SuspectedRename> {
        let old_ids = fixed_ids(self.before);
        let new_ids = fixed_ids(self.now);
        let added = new_ids.difference(&old_ids);
        let pairs = added.flat_map(|new_id| old_ids.iter().map(move |old_id| (*old_id, *new_id)));
        let (old_id, new_id) = pairs
            .filter(|(old_id, new_id)| have_one_outlet((Some(old_id), old), (Some(new_id), new)))
            .min_by_key(|(old_id, _)| new_ids.contains(old_id))?;

        let what = format!("the object `{old_id}` of {}, which publishes `{}`,", self.now.name, new.name);
        Some(SuspectedRename {
            function_type: self.function_type.to_owned(),
            name: Some(state.to_owned()),
            part: Some(RenamedPart::Id { old: old_id.clone(), new: new_id.clone() }),
            finding: finding(&self.now.place, &what, std::slice::from_ref(new_id)),
            remedy: format!("write `{}` again, because an object keeps its id", self.now.language.id(old_id)),
            ..SuspectedRename::default()
        })
    }

    fn suspect_of_attribute(
        &self,
        state: &str,
        field: &DeclaredField,
        attribute: RenamedAttribute,
    ) -> SuspectedRename {
        let RenamedAttribute { title, part, heir } = attribute;
        let what = format!("the attribute {title} in {}.{}", self.now.name, field.name);
        let (finding, remedy) = match &part {
            RenamedPart::Attribute { old, new } => {
                (finding(&field.place, &what, new), self.now.language.keep_attribute(old, heir.as_ref()))
            }
            _ => (
                at(&field.place, &format!("{what} has moved, although a `NamedTuple` is stored by position")),
                "put it back at its position, and add new items at the end".to_owned(),
            ),
        };
        SuspectedRename {
            function_type: self.function_type.to_owned(),
            name: Some(state.to_owned()),
            finding,
            remedy,
            part: Some(part),
            ..SuspectedRename::default()
        }
    }

    /// Says how to keep the values of a field that is gone.
    pub(super) fn remedy_for_field(&self, state: &str, field: &DeclaredField) -> String {
        if self.heir_in_other_class(field).is_some() {
            return format!("move it back to {}, because its values cannot follow it", self.now.name);
        }

        let mut added = self.added(&self.before.fields, &self.now.fields);
        if added.any(|(_, new)| self.has_topic_of(field, new) && !self.fits(&field.shape, &new.shape)) {
            return "keep the old field too, and convert its values as in the recipe \"A new shape for a \
                    state\", because they do not fit the new type"
                .to_owned();
        }

        let heir = self.heirs_of_field(field).first().and_then(|heir| self.now.fields.get(heir.state));
        self.now.language.keep_field(state, heir.or_else(|| only_new(&self.before.fields, &self.now.fields)))
    }

    /// Returns the new field of another class that has taken the topic of `field`, and that class's type.
    fn heir_in_other_class(&self, field: &DeclaredField) -> Option<(&str, Heir<'_>)> {
        if self.now.fields.values().any(|own| self.has_topic_of(field, own)) {
            return None;
        }
        self.edit.now.classes.iter().find_map(|(function_type, class)| {
            let before = self.edit.before.classes.get(function_type);
            let is_new = |state: &str| before.is_none_or(|before| !before.fields.contains_key(state));
            let (state, new) = class
                .fields
                .iter()
                .find(|(state, new)| shares_topic((self.before, field), (class, new)) && is_new(state))?;
            Some((function_type.as_str(), Heir { state, place: &new.place, is_spelled_out: false }))
        })
    }

    fn heirs_of_field(&self, field: &DeclaredField) -> Vec<Heir<'_>> {
        let added = || self.added(&self.before.fields, &self.now.fields);
        let mut heirs: Vec<_> = added().filter(|(_, new)| self.has_topic_of(field, new)).collect();
        if heirs.is_empty() {
            heirs = added()
                .filter(|(_, new)| self.fits(&field.shape, &new.shape) && may_start_alike(field, new))
                .collect();
        }
        heirs
            .into_iter()
            .map(|(state, new)| Heir {
                state,
                place: &new.place,
                is_spelled_out: !state.eq_ignore_ascii_case(&new.name),
            })
            .collect()
    }

    fn heirs_of_windows(&self, old: &str) -> Vec<Heir<'_>> {
        let Self { before, now, .. } = self;
        let is_alike = |new: &str| {
            let types = before.window_types.get(old).zip(now.window_types.get(new));
            let reducers = before.reducers.get(old).zip(now.reducers.get(new));
            let has_other_reducer =
                before.language == now.language && reducers.is_some_and(|(old, new)| old != new);
            before.windows.get(old) == now.windows.get(new)
                && types.is_none_or(|(old, new)| self.fits(old, new))
                && !has_other_reducer
        };
        self.added(&before.windows, &now.windows)
            .filter(|(state, _)| is_alike(state))
            .map(|(state, _)| Heir { state, place: &now.place, is_spelled_out: false })
            .collect()
    }

    fn has_topic_of(&self, old: &DeclaredField, new: &DeclaredField) -> bool {
        shares_topic((self.before, old), (self.now, new))
    }

    pub(super) fn fits(&self, old: &Shape, new: &Shape) -> bool {
        self.comparison("").problems(old, new, "").is_empty()
    }

    fn suspect(
        &self,
        state: &str,
        what: &str,
        remedy: String,
        heirs: &[Heir<'_>],
    ) -> Option<SuspectedRename> {
        let place = heirs.first()?.place;
        let new_names: Vec<String> = heirs.iter().map(|heir| heir.state.to_owned()).collect();
        Some(SuspectedRename {
            function_type: self.function_type.to_owned(),
            name: Some(state.to_owned()),
            finding: finding(place, what, &new_names),
            new_names,
            remedy,
            is_spelled_out: heirs.iter().all(|heir| heir.is_spelled_out),
            ..SuspectedRename::default()
        })
    }

    /// Returns the members whose state the new code does not read, even after the module's renames.
    fn gone<'m, T>(
        &'m self,
        before: &'m BTreeMap<String, T>,
        now: &'m BTreeMap<String, T>,
    ) -> impl Iterator<Item = (&'m String, &'m T)> {
        before.iter().filter(move |(state, _)| !now.contains_key(self.present_state(state)))
    }

    /// Returns the members whose state the old code did not write, even after the module's renames.
    fn added<'m, T>(
        &'m self,
        before: &'m BTreeMap<String, T>,
        now: &'m BTreeMap<String, T>,
    ) -> impl Iterator<Item = (&'m String, &'m T)> {
        now.iter()
            .filter(move |(state, _)| before.keys().all(|old| self.present_state(old) != state.as_str()))
    }
}

pub(super) fn could_replace(old: &DeclaredClass, new: &DeclaredClass) -> bool {
    let has_states = lasting_states(old).all(|state| lasting_states(new).any(|other| other == state));
    let has_inputs = !old.topics.is_empty() && old.topics.is_subset(&new.topics);
    let is_taken = |field| new.fields.values().any(|other| shares_topic((old, field), (new, other)));
    let has_output = old.fields.values().any(is_taken);
    let stores_anything = !new.fields.is_empty() || lasting_states(new).next().is_some();
    lasting_states(old).next().is_some() && stores_anything && (has_states || has_inputs || has_output)
}

/// Returns the names of a class's states, except those that expire.
fn lasting_states(class: &DeclaredClass) -> impl Iterator<Item = &String> {
    let fields = class.fields.iter().filter(|(_, field)| field.expires == 0.0).map(|(state, _)| state);
    fields.chain(class.windows.keys()).chain(class.tables.keys())
}

/// Whether two fields, each with its class, have one topic or one entity.
fn shares_topic(old: (&DeclaredClass, &DeclaredField), new: (&DeclaredClass, &DeclaredField)) -> bool {
    have_one_outlet((old.0.id.as_ref(), old.1), (new.0.id.as_ref(), new.1))
}

fn fixed_ids(class: &DeclaredClass) -> BTreeSet<&String> {
    class.id.iter().chain(&class.input_ids).collect()
}

/// Whether two fields, each with the fixed id of its object, have one topic or one entity.
fn have_one_outlet(old: (Option<&String>, &DeclaredField), new: (Option<&String>, &DeclaredField)) -> bool {
    let outlets = |(id, field): (Option<&String>, &DeclaredField)| -> Vec<String> {
        let with_id = |text: &String| text.replace("{id}", id.map_or("{id}", String::as_str));
        field.topic.iter().chain(&field.unique_ids).map(with_id).collect()
    };
    let of_new = outlets(new);
    outlets(old).iter().any(|outlet| of_new.contains(outlet))
}

/// Whether two fields have an equal default. One that an earlier version has not recorded may be equal.
fn may_start_alike(old: &DeclaredField, new: &DeclaredField) -> bool {
    let [old, new] = [old, new].map(|field| read_default(field.default.as_deref(), &field.shape));
    old.zip(new).is_none_or(|(old, new)| are_equal(&old, &new))
}

fn finding(place: &str, what: &str, new_names: &[String]) -> String {
    at(place, &format!("{what} seems renamed to `{}`", new_names.join("` or `")))
}
