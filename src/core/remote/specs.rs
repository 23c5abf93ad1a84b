//! The states that each remote function type has declared since the node started.
//!
//! A request lists the known states. A function that needs another one declares it instead of running.
//! Declarations are not stored: after a start the first request lists no states, and the function declares
//! them again.
//!
//! - Repeating a declaration changes nothing, not even the expiration. Repeating it with another type is an
//!   error.
//! - [`StateSpecs::outdate`] lets a new version of a function declare other types and expirations. Until it
//!   does, the old declarations apply to replies.
//! - States are sorted by name, so a request's bytes do not depend on the order of declaration.
//!
//! Source: StateFun's `PersistedRemoteFunctionValues`.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use smol_str::SmolStr;

use super::value::clipped;
use crate::admin::windows;
use crate::function::Expiration;
use crate::function::steps::{is_step_name, step_name};
use crate::limits::{STATE_NAME_BYTES_MAX, STATES_PER_FUNCTION_TYPE_MAX};
use crate::value::protobuf::{Reader, WireError};

/// The states that one function type declared.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct StateSpecs {
    by_name: BTreeMap<SmolStr, StateSpec>,
    /// The states that requests leave out, so that the function declares them again.
    outdated: BTreeSet<SmolStr>,
    version: u64,
    /// The current states of windows whose step is not declared, each with the name of that step's state.
    undeclared_steps: Vec<(SmolStr, SmolStr)>,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct StateSpec {
    pub name: SmolStr,
    /// The type of the state's values. [`UNSET`] allows any type.
    pub typename: SmolStr,
    pub expiration: Expiration,
}

impl StateSpecs {
    /// Registers all declared states, or none after an error. Returns how many were new.
    ///
    /// A result of zero means that the function asked only for states that are already known. If they were
    /// already known when the request was built ([`version`](Self::version) is the same), repeating the
    /// request would loop forever.
    pub fn register(&mut self, declared: Vec<StateSpec>) -> Result<usize, SpecError> {
        let mut new = BTreeMap::new();
        for spec in declared {
            let current =
                if self.outdated.contains(&spec.name) { None } else { self.by_name.get(&spec.name) };
            match current.or_else(|| new.get(&spec.name)) {
                Some(known) if known.typename != spec.typename => {
                    return Err(SpecError::OtherType {
                        name: spec.name,
                        declared: known.typename.clone(),
                        found: clipped(&spec.typename),
                    });
                }
                Some(_) => {}
                None => {
                    new.insert(spec.name.clone(), spec);
                }
            }
        }
        let added = new.keys().filter(|name| !self.by_name.contains_key(*name)).count();
        if self.by_name.len() + added > STATES_PER_FUNCTION_TYPE_MAX {
            return Err(SpecError::TooMany);
        }
        let count = new.len();
        self.outdated.retain(|name| !new.contains_key(name));
        self.by_name.extend(new);
        self.version += u64::from(count > 0);
        self.undeclared_steps = self.find_undeclared_steps();
        Ok(count)
    }

    fn find_undeclared_steps(&self) -> Vec<(SmolStr, SmolStr)> {
        let of_windows = || self.current().filter(|spec| spec.typename == windows::STATE_TYPENAME);
        let with_steps = of_windows().filter_map(|spec| Some((spec.name.clone(), step_name(&spec.name)?)));
        with_steps
            .filter(|(name, step)| !is_step_name(name) && of_windows().all(|it| it.name != *step))
            .collect()
    }

    pub fn undeclared_steps(&self) -> &[(SmolStr, SmolStr)] {
        &self.undeclared_steps
    }

    /// Omits all known states from the next requests, so that the function declares them again.
    pub fn outdate(&mut self) {
        self.outdated = self.by_name.keys().cloned().collect();
        self.version += 1;
        self.undeclared_steps.clear();
    }

    /// The states that a request lists.
    pub fn current(&self) -> impl Iterator<Item = &StateSpec> {
        self.iter().filter(|spec| !self.outdated.contains(&spec.name))
    }

    /// Changes whenever [`current`](Self::current) does.
    pub fn version(&self) -> u64 {
        self.version
    }

    pub fn get(&self, name: &str) -> Option<&StateSpec> {
        self.by_name.get(name)
    }

    pub fn iter(&self) -> impl Iterator<Item = &StateSpec> {
        self.by_name.values()
    }

    /// The number of declared states. It never decreases.
    pub fn len(&self) -> usize {
        self.by_name.len()
    }

    pub fn is_empty(&self) -> bool {
        self.by_name.is_empty()
    }
}

impl StateSpec {
    /// Decodes a `PersistedValueSpec`: 1 state_name · 2 expiration_spec (1 mode, 2 expire_after_millis) · 3
    /// type_typename.
    pub fn decode(message: &[u8]) -> Result<Self, SpecError> {
        let mut name = "";
        let mut typename = "";
        let mut mode = 0;
        let mut after_ms = 0;
        for field in Reader::new(message) {
            let field = field?;
            match field.number {
                1 => name = field.text()?,
                2 => {
                    for field in Reader::new(field.bytes()?) {
                        let field = field?;
                        match field.number {
                            1 => mode = field.varint()?,
                            2 => after_ms = field.int64()?,
                            _ => {}
                        }
                    }
                }
                3 => typename = field.text()?,
                _ => {}
            }
        }

        if name.is_empty() || name.len() > STATE_NAME_BYTES_MAX {
            return Err(SpecError::Name { name: clipped(name) });
        }
        if typename.len() > TYPENAME_BYTES_MAX {
            return Err(SpecError::TypeName { name: name.into() });
        }

        let life = u64::try_from(after_ms).ok().filter(|&ms| ms > 0).map(Duration::from_millis);
        let expiration = match (mode, life) {
            (0, _) => Expiration::None,
            (1, Some(life)) => Expiration::AfterWrite(life),
            (2, Some(life)) => Expiration::AfterCall(life),
            (1 | 2, None) => return Err(SpecError::Life { name: name.into(), after_ms }),
            _ => return Err(SpecError::Mode { name: name.into(), mode }),
        };

        let typename = if typename.is_empty() { SmolStr::new_static(UNSET) } else { typename.into() };
        Ok(Self { name: name.into(), typename, expiration })
    }

    /// Returns whether the state may hold a value of this type.
    pub fn takes(&self, typename: &str) -> bool {
        self.typename == UNSET || self.typename == typename
    }
}

/// A function's state declaration is invalid. Nothing was registered, and a retry fails until the function is
/// corrected.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum SpecError {
    #[error("a declaration of a state is malformed")]
    Malformed(#[from] WireError),
    #[error("`{name}` is not a valid state name: it must have 1 to {STATE_NAME_BYTES_MAX} bytes")]
    Name { name: String },
    #[error("the type name of state `{name}` is longer than {TYPENAME_BYTES_MAX} bytes")]
    TypeName { name: SmolStr },
    #[error("state `{name}` is declared with two types, `{declared}` and `{found}`")]
    OtherType { name: SmolStr, declared: SmolStr, found: String },
    #[error("state `{name}` cannot expire after {after_ms} ms")]
    Life { name: SmolStr, after_ms: i64 },
    #[error("state `{name}` has the unknown expiration mode {mode}")]
    Mode { name: SmolStr, mode: u64 },
    #[error("more than {STATES_PER_FUNCTION_TYPE_MAX} states of one function type")]
    TooMany,
}

/// StateFun's name for the type of a state that was declared without one.
pub const UNSET: &str = "io.statefun.types/unset";

/// Longest type name of a state, in bytes: it is kept per worker and repeated in every request.
const TYPENAME_BYTES_MAX: usize = 1_024;

#[cfg(test)]
mod tests {
    use super::*;

    fn spec(name: &str, typename: &str, expiration: Expiration) -> StateSpec {
        StateSpec { name: name.into(), typename: typename.into(), expiration }
    }

    #[test]
    fn a_declaration_stands() {
        let mut specs = StateSpecs::default();
        let first = spec("seen", "a/b", Expiration::AfterWrite(Duration::from_secs(1)));
        assert_eq!(specs.register(vec![first.clone(), spec("x", UNSET, Expiration::None)]).unwrap(), 2);
        assert_eq!(specs.register(vec![spec("seen", "a/b", Expiration::None)]).unwrap(), 0);
        assert_eq!(specs.get("seen"), Some(&first));
        let before = specs.clone();
        let wrong = vec![spec("new", "a/b", Expiration::None), spec("seen", "a/c", Expiration::None)];
        let error = specs.register(wrong).unwrap_err().to_string();
        assert!(error.contains("seen") && error.contains("a/b") && error.contains("a/c"), "{error}");
        assert_eq!(specs, before);
        let twice = vec![spec("new", "a/b", Expiration::None), spec("new", "a/c", Expiration::None)];
        assert!(matches!(specs.register(twice), Err(SpecError::OtherType { .. })));
        let names: Vec<_> = specs.iter().map(|spec| spec.name.as_str()).collect();
        assert_eq!(names, ["seen", "x"]);
    }

    #[test]
    fn an_outdated_declaration_applies_until_it_is_replaced() {
        let mut specs = StateSpecs::default();
        let old = spec("seen", "a/b", Expiration::None);
        specs.register(vec![old.clone(), spec("gone", "a/b", Expiration::None)]).unwrap();
        specs.outdate();
        assert_eq!((specs.current().count(), specs.get("seen")), (0, Some(&old)));
        let new = spec("seen", "a/c", Expiration::AfterWrite(Duration::from_secs(1)));
        assert_eq!(specs.register(vec![new.clone()]), Ok(1));
        assert_eq!(specs.current().collect::<Vec<_>>(), [&new]);
    }

    #[test]
    fn there_is_an_end_to_declaring() {
        let mut specs = StateSpecs::default();
        let many = |prefix: &str, count| -> Vec<_> {
            (0..count).map(|number| spec(&format!("{prefix}{number}"), UNSET, Expiration::None)).collect()
        };
        specs.register(many("a", STATES_PER_FUNCTION_TYPE_MAX)).unwrap();
        assert_eq!(specs.register(many("b", 1)), Err(SpecError::TooMany));
        assert_eq!(specs.len(), STATES_PER_FUNCTION_TYPE_MAX);
    }

    #[test]
    fn expirations_are_read_as_statefun_reads_them() {
        let millis = |mode: u8, after: &[u8]| {
            let mut bytes = vec![0x0a, 1, b's', 0x12];
            bytes.push(u8::try_from(2 + after.len()).unwrap());
            bytes.extend([0x08, mode]);
            bytes.extend(after);
            StateSpec::decode(&bytes).map(|spec| spec.expiration)
        };
        let second = &[0x10, 0xe8, 0x07][..];
        let minus_one = &[0x10, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0x01][..];
        assert_eq!(millis(0, second), Ok(Expiration::None));
        assert_eq!(millis(1, second), Ok(Expiration::AfterWrite(Duration::from_secs(1))));
        assert_eq!(millis(2, second), Ok(Expiration::AfterCall(Duration::from_secs(1))));
        assert_eq!(millis(1, &[]), Err(SpecError::Life { name: "s".into(), after_ms: 0 }));
        assert_eq!(millis(2, minus_one), Err(SpecError::Life { name: "s".into(), after_ms: -1 }));
        assert_eq!(millis(3, second), Err(SpecError::Mode { name: "s".into(), mode: 3 }));
        assert_eq!(StateSpec::decode(&[0x0a, 1, b's']).unwrap(), spec("s", UNSET, Expiration::None));
        assert!(spec("s", UNSET, Expiration::None).takes("any/thing"));
        assert!(!spec("s", "a/b", Expiration::None).takes("any/thing"));
    }

    #[test]
    fn a_state_has_a_name_that_a_key_can_hold() {
        let named = |name: &str| {
            let mut bytes = vec![0x0a, u8::try_from(name.len()).unwrap()];
            bytes.extend(name.as_bytes());
            StateSpec::decode(&bytes)
        };
        assert!(matches!(StateSpec::decode(&[]), Err(SpecError::Name { .. })));
        assert!(named(&"s".repeat(STATE_NAME_BYTES_MAX)).is_ok());
        assert!(matches!(named(&"s".repeat(STATE_NAME_BYTES_MAX + 1)), Err(SpecError::Name { .. })));
    }
}
