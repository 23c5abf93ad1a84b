//! `fogfun.state.v1/rename`: the former name of a function type, or of one of its states.

use fogfun_core::admin::Rename;
use fogfun_core::limits::STATE_NAME_BYTES_MAX;
use fogfun_core::wiring::RESERVED_NAMESPACE;

use super::{Specification, twice};
use crate::error::ErrorCollector;
use crate::fields::{self, MappingReader};
use crate::settings::DeclaredSettings;
use crate::yaml::Yaml;

pub(super) fn read(spec: &Yaml, module: &mut Specification, errors: &mut ErrorCollector) {
    let Some(rename) = read_names(spec, errors) else { return };
    let rename = DeclaredSettings::new(rename, spec, Vec::new());
    let place = rename.place(&["formerly"]);
    if rename.former() == rename.present() {
        let help = "write the name that the previous version used".to_owned();
        errors.add(place, "the former name is the same as the new one", help);
    }
    for earlier in &module.renames {
        let first = earlier.place(&["formerly"]);
        if earlier.former() == rename.former() {
            let name = rename.name.as_ref().unwrap_or(&rename.function_type);
            twice(place, "the former name", name, first, errors);
        } else if earlier.retires(rename.present()) || rename.retires(earlier.present()) {
            let message = format!("this rename and the one in {} form a chain", errors.line(first));
            let help = "write the current names for `function` and `state` in both, or remove the rename \
                that you want to undo";
            errors.add(place, message, help.to_owned());
        }
    }
    module.renames.push(rename);
}

fn read_names(spec: &Yaml, errors: &mut ErrorCollector) -> Option<Rename> {
    let mut fields = MappingReader::new(spec, "`spec` of `fogfun.state.v1/rename`", errors)?;
    let function = fields.required("function", "home/energy");
    let state = fields.optional("state");
    let formerly = fields.required("formerly", "home/meter");
    fields.finish(errors);
    let function = function_type(function?, errors)?;
    let Some(state) = state else {
        return Some(Rename { function_type: function_type(formerly?, errors)?, name: None, to: function });
    };
    let to = state_name(state, errors)?;
    Some(Rename { function_type: function, name: Some(state_name(formerly?, errors)?), to })
}

fn function_type(node: &Yaml, errors: &mut ErrorCollector) -> Option<String> {
    let name = fields::type_name(node, errors)?;
    if name.namespace() == RESERVED_NAMESPACE {
        errors.add(node.place, format!("the namespace `{RESERVED_NAMESPACE}` is reserved for FogFun"), None);
        return None;
    }
    Some(name.to_string())
}

fn state_name(node: &Yaml, errors: &mut ErrorCollector) -> Option<String> {
    let name = fields::text(node, errors)?;
    if name.len() > STATE_NAME_BYTES_MAX {
        errors.add(node.place, format!("a state's name must have 1 to {STATE_NAME_BYTES_MAX} bytes"), None);
        return None;
    }
    Some(name.to_owned())
}

#[cfg(test)]
mod tests {
    use crate::{Application, Module, Specification};

    #[test]
    fn a_rename_that_cannot_be_done_is_refused() {
        let first = "function: a/c, formerly: a/b";
        let long = format!("function: a/c, state: x, formerly: {}", "y".repeat(65));
        for (specs, cause) in [
            (&["function: a/b, formerly: a/b"][..], "the same as the new one"),
            (&["function: a/b, formerly: fogfun/session"], "reserved"),
            (&[long.as_str()], "1 to 64 bytes"),
            (&[first, "function: a/d, formerly: a/b"], "`a/b` is declared twice"),
            (&[first, "function: a/d, formerly: a/c"], "form a chain"),
            (&[first, "function: a/b, state: x, formerly: y"], "form a chain"),
            (&[first], "unknown function `a/c`"),
        ] {
            let documents =
                specs.iter().map(|spec| format!("kind: fogfun.state.v1/rename\nspec: {{{spec}}}\n"));
            let text = documents.collect::<Vec<_>>().join("---\n");
            let parsed = Specification::parse("module.yaml", &text, &|_| None);
            let errors = parsed.and_then(|it| Application::link(Module::new(), it)).unwrap_err();
            assert!(errors.to_string().contains(cause), "{errors}");
        }
    }
}
