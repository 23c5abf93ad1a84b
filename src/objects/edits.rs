//! Says what an edit of the code will do to the stored data, for classes in Python and objects in Rust.
//!
//! Only declarations are compared, so each warning says what happens if such data is stored. A warning
//! begins with the line of the new code, and its remedy is in the language of that code.

mod attributes;
mod defaults;
mod kept;
mod parameters;
mod suspects;
mod types;
mod wording;

use std::collections::BTreeMap;

use fogfun_core::admin::SuspectedRename;
pub use kept::{UNCONFIRMED_KEY, confirmed, joined, withdrawn_types};
use types::TypeComparison;

use crate::declarations::{
    Declarations, DeclaredClass, DeclaredField, DeclaredMethod, DeclaredTable, VERSION,
};
use crate::shape::Structs;

/// The `spec` of a rename in `module.yaml`.
pub type Rename = BTreeMap<String, String>;

/// What an edit of the code means for the stored data.
#[derive(Default)]
pub struct Comparison {
    /// A warning for each edit that harms stored data.
    pub warnings: Vec<String>,
    /// Those of `warnings` that a node leaves out, because it holds the class. Their remedy would leave the
    /// messages behind that wait for the new type, so the node's alarm has another.
    pub superseded: Vec<String>,
    pub suspects: Vec<SuspectedRename>,
    /// The declarations that a node must keep if it holds the classes of `suspects`.
    pub to_keep: String,
}

/// Compares the declarations that a node has kept with those of the new code. Both texts are JSON.
pub fn compare(before: &str, now: &str, renames: &[Rename]) -> Result<Comparison, serde_json::Error> {
    if serde_json::from_str::<serde_json::Value>(before)?["version"] != VERSION {
        return Ok(Comparison { to_keep: now.to_owned(), ..Comparison::default() });
    }
    let edit =
        DeclarationChange { before: &kept::last_run(before)?, now: &Declarations::parse(now)?, renames };

    let mut warnings = Vec::new();
    for warning in edit.before.classes.iter().flat_map(|(former, class)| edit.check_class(former, class)) {
        if !warnings.contains(&warning) {
            warnings.push(warning);
        }
    }

    let suspects = edit.suspects();
    let to_keep = edit.with_withdrawn_types(before, edit.to_keep(now, &suspects)?)?;
    Ok(Comparison { warnings, superseded: edit.warnings_of_held_classes(&suspects), suspects, to_keep })
}

struct DeclarationChange<'a> {
    before: &'a Declarations,
    now: &'a Declarations,
    renames: &'a [Rename],
}

/// Compares the declarations of one class before and after a change of the code.
struct ClassComparison<'a> {
    edit: &'a DeclarationChange<'a>,
    function_type: &'a str,
    before: &'a DeclaredClass,
    now: &'a DeclaredClass,
}

impl DeclarationChange<'_> {
    fn check_class(&self, former: &str, before: &DeclaredClass) -> Vec<String> {
        let function_type = self.present_type(former);
        match self.now.classes.get(function_type) {
            Some(now) => ClassComparison { edit: self, function_type, before, now }.warnings(),
            None if self.now.functions.iter().any(|bound| bound == function_type) => Vec::new(),
            None => {
                let mut warnings = vec![self.describe_lost_class(former, before)];
                let left = before.fields.values().filter_map(|field| self.check_left_entity(before, field));
                warnings.extend(left.map(|text| at(&self.now.place, &text)));
                warnings
            }
        }
    }

    fn warnings_of_held_classes(&self, suspects: &[SuspectedRename]) -> Vec<String> {
        let is_held = |former: &str| {
            suspects.iter().any(|it| it.name.is_none() && it.function_type == self.present_type(former))
        };
        let held = self.before.classes.iter().filter(|(former, _)| is_held(former));
        held.map(|(former, class)| self.describe_lost_class(former, class)).collect()
    }

    /// Warns if no field has the entity of a former field any more. The node cannot withdraw that entity,
    /// because the egress that has announced it is gone, or announces nothing.
    fn check_left_entity(&self, class: &DeclaredClass, field: &DeclaredField) -> Option<String> {
        let topic = field.topic.as_ref()?;
        let present = self.now.classes.values().flat_map(|class| class.fields.values());
        let mut heirs = present.filter(|other| other.topic == field.topic);
        let which = match field.has_entity {
            Some(true) if heirs.all(|heir| heir.has_entity == Some(false)) => "the entities",
            None if heirs.next().is_none() => "any entities",
            _ => return None,
        };
        Some(format!(
            "Home Assistant keeps {which} of {}.{} on `{topic}`, which the node no longer updates or removes. \
             Delete them in Home Assistant",
            class.name, field.name
        ))
    }

    fn present_type<'a>(&'a self, former: &'a str) -> &'a str {
        let mut of_types = self.renames.iter().filter(|rename| !rename.contains_key("state"));
        let rename = of_types.find(|rename| has(rename, "formerly", former));
        rename.and_then(|rename| rename.get("function")).map_or(former, String::as_str)
    }

    fn dataclasses_of<'a>(&'a self, before: &'a DeclaredClass) -> &'a Structs {
        before.dataclasses.as_ref().unwrap_or(&self.before.dataclasses)
    }

    fn new_classes(&self) -> impl DoubleEndedIterator<Item = (&String, &DeclaredClass)> {
        let is_taken =
            |name: &str| self.before.classes.keys().any(|old| old == name || self.present_type(old) == name);
        self.now.classes.iter().filter(move |(name, _)| !is_taken(name))
    }

    fn describe_lost_class(&self, former: &str, before: &DeclaredClass) -> String {
        let heir =
            self.new_classes().map(|(_, class)| class).rev().max_by_key(|class| likeness(before, class));
        let (place, what, remedy) = self.lost_class(former, before, heir);
        gone(place, &what, "its stored fields, timers and messages would be left behind", &remedy)
    }

    /// Returns the line to edit, the words for what is gone, and what to write there to keep the stored name.
    fn lost_class<'a>(
        &'a self,
        former: &str,
        before: &DeclaredClass,
        heir: Option<&'a DeclaredClass>,
    ) -> (&'a str, String, String) {
        let language = heir.map_or(self.now.language, |heir| heir.language);
        if let Some(namespace) = language.lost_application(former, &self.now.name) {
            let what = format!("the application `{namespace}`");
            return (&self.now.place, what, format!("write `App(\"{namespace}\")`"));
        }
        let place = heir.map_or(&self.now.place, |heir| &heir.place);
        (place, language.class(&before.name, former), language.keep_class(former))
    }
}

impl ClassComparison<'_> {
    fn warnings(&self) -> Vec<String> {
        let mut warnings = Vec::from_iter(self.check_id());
        for (state, field) in &self.before.fields {
            warnings.extend(self.check_field(state, field));
            let present = self.now.fields.get(self.present_state(state));
            let place = present.map_or(&self.now.place, |present| &present.place);
            warnings.extend(self.edit.check_left_entity(self.before, field).map(|text| at(place, &text)));
        }
        for (state, is_reduced) in &self.before.windows {
            warnings.extend(self.check_windows(state, *is_reduced));
        }
        for (state, table) in &self.before.tables {
            warnings.extend(self.check_table(state, table));
        }
        for (stored, method) in &self.before.methods {
            warnings.extend(self.check_method(stored, method));
        }
        warnings
    }

    fn check_id(&self) -> Option<String> {
        let Self { before, now, .. } = self;
        let id = before.id.as_ref()?;
        if now.id.as_ref()? == id || before.fields.is_empty() && before.tables.is_empty() {
            return None;
        }
        let text = format!(
            "the fields of {} are stored under the id `{id}`, so the object would start with default values. \
             To keep the stored values, write `{}`",
            now.name,
            now.language.id(id)
        );
        Some(at(&now.place, &text))
    }

    fn check_field(&self, state: &str, field: &DeclaredField) -> Vec<String> {
        let class = self.now;
        let Some(present) = class.fields.get(self.present_state(state)) else {
            return vec![self.describe_lost_field(state, field)];
        };
        let title = format!("{}.{}", class.name, present.name);
        let remedy = "Keep the old field, add one with a new name, and move each value over";
        let mut problems = self.comparison(remedy).problems(&field.shape, &present.shape, &title);
        problems.extend(check_options(&title, field, present, self.edit.now));
        problems.iter().map(|problem| at(&present.place, problem)).collect()
    }

    fn describe_lost_field(&self, state: &str, field: &DeclaredField) -> String {
        let class = self.now;
        let title = format!("{}.{}", class.name, field.name);
        if let Some((moved, present)) = class.fields.iter().find(|(_, it)| it.name == field.name) {
            let text = format!(
                "{title} now reads the state `{moved}`. Its old values stay in the state `{state}`: see \
                 `fogfun state list`"
            );
            return at(&present.place, &text);
        }
        let place = only_new(&self.before.fields, &class.fields).map_or(&class.place, |heir| &heir.place);
        let harm = "its stored values would not be read";
        gone(place, &format!("the field {title}"), harm, &self.remedy_for_field(state, field))
    }

    fn check_windows(&self, state: &str, was_reduced: bool) -> Vec<String> {
        let class = self.now;
        let title = format!("{}.{state}", class.name);
        let present = self.present_state(state);
        let Some(is_reduced) = class.windows.get(present) else {
            let harm = "the timers of its open windows would become dead letters";
            return vec![gone(
                &class.place,
                &format!("the method {title}"),
                harm,
                &class.language.keep_windows(state),
            )];
        };
        let remedy = "Give the new windows a new name";
        let problems = match (self.before.window_types.get(state), class.window_types.get(present)) {
            _ if *is_reduced != was_reduced => vec![format!(
                "the open windows of {title} would fail, because `reduce` was added or removed. {remedy}"
            )],
            (Some(old), Some(new)) => self.comparison(remedy).problems(old, new, &title),
            _ => Vec::new(),
        };
        problems.iter().map(|problem| at(&class.place, problem)).collect()
    }

    fn check_table(&self, state: &str, table: &DeclaredTable) -> Option<String> {
        let class = self.now;
        if class.tables.contains_key(self.present_state(state)) {
            return None;
        }
        let namesake = class.tables.values().find(|it| it.name == table.name);
        let heir = namesake.or_else(|| only_new(&self.before.tables, &class.tables));
        let text = format!(
            "the table or buffer `{state}` of {} is gone, so its stored entries would not be read. {}",
            class.name,
            class.language.keep_table(state)
        );
        Some(at(heir.map_or(&class.place, |heir| &heir.place), &text))
    }

    fn check_method(&self, stored: &str, method: &DeclaredMethod) -> Vec<String> {
        let Some(present) = self.now.methods.get(stored) else {
            return Vec::from_iter(self.check_lost_method(stored, method));
        };
        let title = format!("{}.{}", self.now.name, present.name);
        let mut problems = Vec::new();
        if method.is_sent {
            let comparison = self.comparison("Use a new method, until the old calls have run");
            problems = parameters::problems(comparison, &title, &method.parameters, &present.parameters);
        }
        if let ([had_key], [has_key]) = (&method.timer_keys[..], &present.timer_keys[..])
            && had_key != has_key
        {
            problems.push(format!(
                "a `key` was added to or removed from the timers of {title}, so pending timers could no \
                 longer be cancelled or replaced. Check in the method whether the timer still applies"
            ));
        }
        problems.iter().map(|problem| at(&present.place, problem)).collect()
    }

    fn check_lost_method(&self, stored: &str, method: &DeclaredMethod) -> Option<String> {
        let class = self.now;
        let title = format!("{}.{}", class.name, method.name);
        if let Some((moved, present)) = class.methods.iter().find(|(_, it)| it.name == method.name) {
            let text = format!(
                "{title} now handles the calls stored as `{moved}`. Calls that wait for `{stored}` would \
                 become dead letters"
            );
            return method.is_sent.then(|| at(&present.place, &text));
        }
        let harm = if method.is_sent {
            "timers and messages that wait for it would become dead letters"
        } else if method.is_input {
            "records that wait for it would become dead letters"
        } else {
            return None;
        };
        let place = only_new(&self.before.methods, &class.methods).map_or(&class.place, |heir| &heir.place);
        Some(gone(place, &format!("the method {title}"), harm, &class.language.keep_method(stored)))
    }

    fn present_state<'a>(&'a self, former: &'a str) -> &'a str {
        let is_it = |it: &&Rename| has(it, "function", self.function_type) && has(it, "formerly", former);
        let renamed = self.edit.renames.iter().filter(is_it).find_map(|rename| rename.get("state"));
        renamed.map_or(former, String::as_str)
    }

    fn comparison<'a>(&'a self, remedy: &'a str) -> TypeComparison<'a> {
        let languages = [self.before.language, self.now.language];
        TypeComparison::new(
            self.edit.dataclasses_of(self.before),
            &self.edit.now.dataclasses,
            languages,
            remedy,
        )
    }
}

fn check_options(
    title: &str,
    before: &DeclaredField,
    now: &DeclaredField,
    code: &Declarations,
) -> Vec<String> {
    let mut problems = Vec::new();
    if before.expires != now.expires {
        let old = if before.expires > 0.0 {
            format!("still expire {} s after their assignment", before.expires / 1000.0)
        } else {
            "never expire".to_owned()
        };
        problems.push(format!(
            "the stored values of {title} {old}. The new `expires` applies once a method assigns them"
        ));
    }

    let mut fields = code.classes.values().flat_map(|class| class.fields.values());
    if let (Some(topic), None) = (&before.topic, &now.topic)
        && fields.all(|field| field.topic != before.topic)
    {
        problems.push(format!(
            "{title} is no longer published, but the broker keeps its values on `{topic}`. Clear each of \
             these topics with an empty retained message"
        ));
    }
    problems
}

fn has(rename: &Rename, key: &str, value: &str) -> bool {
    rename.get(key).is_some_and(|own| own == value)
}

/// Returns the new member if exactly one was added, because it may be a removed member under another name.
fn only_new<'a, T>(before: &BTreeMap<String, T>, now: &'a BTreeMap<String, T>) -> Option<&'a T> {
    let mut new = now.iter().filter(|(name, _)| !before.contains_key(*name));
    match (new.next(), new.next()) {
        (Some((_, member)), None) => Some(member),
        _ => None,
    }
}

fn likeness(one: &DeclaredClass, other: &DeclaredClass) -> usize {
    fn shared<T>(one: &BTreeMap<String, T>, other: &BTreeMap<String, T>) -> usize {
        one.keys().filter(|name| other.contains_key(*name)).count()
    }
    shared(&one.fields, &other.fields)
        + shared(&one.methods, &other.methods)
        + shared(&one.windows, &other.windows)
}

fn gone(place: &str, what: &str, harm: &str, remedy: &str) -> String {
    at(place, &format!("{what} is gone, so {harm}. If you have renamed it, {remedy}"))
}

/// Prefixes a warning with its file and line. `place` is empty for declarations from an older Python module.
fn at(place: &str, text: &str) -> String {
    if place.is_empty() { text.to_owned() } else { format!("{place}: {text}") }
}
