//! Tells whether the stored calls of a method still fit its parameters after a change of the code.
//!
//! A call stores its arguments as the caller has written them: by position, or in Python also by name.

use super::types::TypeComparison;
use crate::declarations::DeclaredParameter;

pub(super) fn problems(
    mut comparison: TypeComparison<'_>,
    title: &str,
    before: &[DeclaredParameter],
    now: &[DeclaredParameter],
) -> Vec<String> {
    let language = comparison.language;
    let failing = format!("waiting calls of {title} would become dead letters");
    let by_key = |key: &str| now.iter().find(|parameter| parameter.key == key);

    let mut problems = Vec::new();
    let mut filled = Vec::new();
    for (position, old) in before.iter().enumerate() {
        let new = if old.is_named || !old.is_positional {
            let Some(new) = by_key(&old.key) else {
                let is_new = |new: &&DeclaredParameter| before.iter().all(|it| it.key != new.key);
                let heir = now.iter().filter(is_new).find(|new| new.shape == old.shape);
                let remedy = language.keep_parameter(&old.key, heir);
                problems.push(format!(
                    "{failing}, because `{}` is gone. If you have renamed it, {remedy}",
                    old.name
                ));
                continue;
            };
            new
        } else if let Some(new) = now.iter().filter(|parameter| parameter.is_positional).nth(position) {
            new
        } else {
            let count = position + 1;
            problems.push(format!(
                "{failing}, because they have {count} positional arguments. Keep those \
                parameters"
            ));
            return problems;
        };

        if new.key != old.key && by_key(&old.key).is_some() {
            problems.push(format!(
                "waiting calls of {title} would pass their `{}` as `{}`. Keep the order of the parameters, and \
                 add new ones at the end",
                old.name, new.name
            ));
            return problems;
        }

        if old.is_required {
            filled.push(new);
        }
        problems.extend(comparison.problems(&old.shape, &new.shape, &format!("{title}({})", new.name)));
    }

    for new in now.iter().filter(|new| new.is_required && !filled.contains(new)) {
        problems.push(format!(
            "{failing}, because they may lack `{}`. {}",
            new.name,
            language.default_of_parameter()
        ));
    }
    problems
}
