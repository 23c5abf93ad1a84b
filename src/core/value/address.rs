//! An [`Address`] names a logical function instance by function type and id, independent of its location.

use std::fmt;
use std::ops::Deref;
use std::str::FromStr;

use smol_str::SmolStr;

use crate::limits::{FUNCTION_TYPE_BYTES_MAX, ID_BYTES_MAX};
use crate::value::key_group::KeyGroup;

/// `namespace/name`: exactly one slash, both parts non-empty, at most 120 bytes.
///
/// Names function types, ingresses, egresses and the kinds of `module.yaml` (StateFun's `TypeName`). Cloning
/// is cheap.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct TypeName(SmolStr);

impl TypeName {
    /// Parses `namespace/name`.
    ///
    /// # Errors
    /// Says what is wrong with the text: no slash, more than one, an empty part, too long.
    pub fn parse(text: &str) -> Result<Self, NameError> {
        if text.len() > FUNCTION_TYPE_BYTES_MAX {
            return Err(NameError::TooLong { name: text.into(), bytes_max: FUNCTION_TYPE_BYTES_MAX });
        }
        match text.split_once('/') {
            Some((namespace, name)) if !namespace.is_empty() && !name.is_empty() && !name.contains('/') => {
                Ok(Self(text.into()))
            }
            _ => Err(NameError::NotNamespaceSlashName { name: text.into() }),
        }
    }

    /// Makes a name from a literal. In a `const` it is checked at compile time.
    ///
    /// # Panics
    /// If `text` is not `namespace/name`.
    #[must_use]
    pub const fn from_static(text: &'static str) -> Self {
        let bytes = text.as_bytes();
        let mut slashes = 0;
        let mut at = 0;
        while at < bytes.len() {
            if bytes[at] == b'/' {
                slashes += 1;
                assert!(at > 0 && at + 1 < bytes.len(), "a type name has two non-empty parts");
            }
            at += 1;
        }
        assert!(slashes == 1 && bytes.len() <= FUNCTION_TYPE_BYTES_MAX, "a type name is `namespace/name`");
        Self(SmolStr::new_static(text))
    }

    /// The whole name, `namespace/name`.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// The part before the slash.
    #[must_use]
    pub fn namespace(&self) -> &str {
        self.0.split_once('/').map_or("", |(namespace, _)| namespace)
    }

    /// The part after the slash.
    #[must_use]
    pub fn name(&self) -> &str {
        self.0.split_once('/').map_or("", |(_, name)| name)
    }
}

/// Allows `&NAME` wherever a `&str` is expected, as in the expectations of a test.
impl Deref for TypeName {
    type Target = str;

    fn deref(&self) -> &str {
        &self.0
    }
}

impl FromStr for TypeName {
    type Err = NameError;

    fn from_str(text: &str) -> Result<Self, NameError> {
        Self::parse(text)
    }
}

impl fmt::Display for TypeName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl fmt::Debug for TypeName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// A function type and an id: one logical instance, with its own state, invoked one message at a time.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Address {
    id: SmolStr,
    function_type: TypeName,
}

impl Address {
    /// The address of instance `id` of `function_type`.
    ///
    /// # Errors
    /// If the id is longer than 160 bytes. An empty id is legal, as in StateFun.
    pub fn new(function_type: TypeName, id: &str) -> Result<Self, NameError> {
        if id.len() > ID_BYTES_MAX {
            return Err(NameError::TooLong { name: id.into(), bytes_max: ID_BYTES_MAX });
        }
        Ok(Self { id: id.into(), function_type })
    }

    /// Splits `namespace/name/id` into the function type and the id, which may have slashes.
    #[must_use]
    pub fn split(text: &str) -> Option<(&str, &str)> {
        let (end, _) = text.match_indices('/').nth(1)?;
        Some((text.get(..end)?, text.get(end + 1..)?))
    }

    /// The type of the function that handles messages to this address.
    #[must_use]
    pub fn function_type(&self) -> &TypeName {
        &self.function_type
    }

    /// The id of the instance. Each id has its own state.
    #[must_use]
    #[inline]
    pub fn id(&self) -> &str {
        &self.id
    }

    /// The heap bytes of the id; zero for a short id.
    #[doc(hidden)]
    pub fn id_bytes_outside(&self) -> usize {
        if self.id.is_heap_allocated() { self.id.len() } else { 0 }
    }

    /// The key group, which depends only on the id.
    #[must_use]
    #[doc(hidden)]
    pub fn key_group(&self) -> KeyGroup {
        KeyGroup::from_id(&self.id)
    }
}

impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.function_type, self.id)
    }
}

impl fmt::Debug for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// An invalid name or id.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum NameError {
    /// Not exactly one slash with something on either side.
    #[error("`{name}` is not of the form `namespace/name`")]
    NotNamespaceSlashName {
        /// The rejected text.
        name: String,
    },
    /// Longer than a key of the store can hold.
    #[error("`{name}` is longer than {bytes_max} bytes")]
    TooLong {
        /// The rejected name or id.
        name: String,
        /// The bound in bytes.
        bytes_max: usize,
    },
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_type_name_has_exactly_two_parts() {
        assert_eq!(TypeName::parse("example/fridge").unwrap().namespace(), "example");
        assert_eq!("example/fridge".parse::<TypeName>().unwrap().name(), "fridge");
        for bad in ["", "a", "/a", "a/", "a/b/c", "/"] {
            assert!(matches!(TypeName::parse(bad), Err(NameError::NotNamespaceSlashName { .. })), "{bad}");
        }
        assert!(matches!(TypeName::parse(&format!("a/{}", "b".repeat(200))), Err(NameError::TooLong { .. })));
    }

    #[test]
    fn an_empty_id_is_legal_and_an_endless_one_is_not() {
        let function_type = TypeName::from_static("a/b");
        assert_eq!(Address::new(function_type.clone(), "").unwrap().id(), "");
        assert!(Address::new(function_type, &"x".repeat(ID_BYTES_MAX + 1)).is_err());
    }
}
