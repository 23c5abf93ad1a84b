//! The stored form of an unfinished state migration, and of the old names of renamed states and functions.

use minicbor::{Decode, Encode};

use super::key::Key;
use super::value::to_cbor;
use crate::admin::{Action, MIGRATION_ID, Migration, Rename};

/// The key under which an unfinished state migration is stored. It also keeps older versions, which know no
/// migrations, from running the functions on partly migrated states. They read the key as an operation of an
/// invalid function type, so their start fails with an error that quotes it.
pub const MIGRATION_KEY: Key<'static> = Key::AsyncOperation {
    id: MIGRATION_ID,
    function_type: " has an unfinished state rename or delete: run a newer FogFun ",
    number: 0,
};

/// The key that stores the old names of all renamed states and function types. It also keeps older versions
/// of FogFun from starting, because they would run old code under an old name.
pub const FORMER_NAMES_KEY: Key<'static> = Key::AsyncOperation {
    id: MIGRATION_ID,
    function_type: " has states that module.yaml has renamed: run a newer FogFun ",
    number: 0,
};

/// Whether this key stores the unfinished migration, or the old names of renamed states. Every worker reads
/// these two keys.
#[inline]
pub fn is_migration_key(key: &[u8]) -> bool {
    key.ends_with(b"FogFun \0\0\0\0\0\0\0\0")
        && matches!(Key::decode(key), Some(MIGRATION_KEY | FORMER_NAMES_KEY))
}

/// The stages of a migration, in their order. All workers finish a stage before any begins the next.
#[derive(Encode, Decode, Clone, Copy, PartialEq, Eq, Debug)]
#[cbor(index_only)]
pub enum MigrationStage {
    /// Counts the states to migrate, and those whose new name is taken. This stage changes nothing, and is
    /// never stored.
    #[n(0)]
    Check,
    /// Deletes the states under the new name if the rename replaces them, and redirects timers to the new
    /// name.
    #[n(1)]
    Prepare,
    /// Moves or deletes what is stored under the old name.
    #[n(2)]
    Move,
}

#[derive(Encode, Decode)]
#[cbor(array)]
struct MigrationOnDisk {
    #[n(0)]
    stage: MigrationStage,
    #[n(1)]
    function_type: String,
    #[n(2)]
    name: Option<String>,
    /// The new name of a rename. `None` for a deletion.
    #[n(3)]
    to: Option<String>,
    #[n(4)]
    replace: bool,
}

pub fn encode_migration(migration: &Migration, stage: MigrationStage) -> Vec<u8> {
    let (to, replace) = match &migration.action {
        Action::Rename { to, replace } => (Some(to.clone()), *replace),
        Action::Delete => (None, false),
        Action::Count => unreachable!("a count ends with its check"),
    };
    let function_type = migration.function_type.clone();
    to_cbor(&MigrationOnDisk { stage, function_type, name: migration.name.clone(), to, replace })
}

pub fn decode_migration(bytes: &[u8]) -> Option<(Migration, MigrationStage)> {
    let MigrationOnDisk { stage, function_type, name, to, replace } = minicbor::decode(bytes).ok()?;
    let action = to.map_or(Action::Delete, |to| Action::Rename { to, replace });
    Some((Migration { function_type, name, action }, stage))
}

/// A rename of a state or function type that a module has declared, and whose data migration has begun.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RenameProgress {
    pub rename: Rename,
    /// Whether the migration is done, and no module without the rename has run since.
    pub is_settled: bool,
}

#[derive(Encode, Decode)]
#[cbor(array)]
struct FormerNameOnDisk {
    #[n(0)]
    function_type: String,
    #[n(1)]
    name: Option<String>,
    #[n(2)]
    to: String,
    #[n(3)]
    is_settled: bool,
}

pub fn encode_former_names(names: &[RenameProgress]) -> Vec<u8> {
    let on_disk = |former: &RenameProgress| {
        let Rename { function_type, name, to } = former.rename.clone();
        FormerNameOnDisk { function_type, name, to, is_settled: former.is_settled }
    };
    to_cbor(&names.iter().map(on_disk).collect::<Vec<_>>())
}

pub fn decode_former_names(bytes: &[u8]) -> Option<Vec<RenameProgress>> {
    let names: Vec<FormerNameOnDisk> = minicbor::decode(bytes).ok()?;
    let in_memory = |FormerNameOnDisk { function_type, name, to, is_settled }| RenameProgress {
        rename: Rename { function_type, name, to },
        is_settled,
    };
    Some(names.into_iter().map(in_memory).collect())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::state::key::address_of;

    #[test]
    fn a_migration_keeps_its_bytes() {
        let action = Action::Rename { to: "a/c".to_owned(), replace: true };
        let migration = Migration { function_type: "a/b".to_owned(), name: None, action };
        let bytes = b"\x85\x02\x63a/b\xf6\x63a/c\xf5";
        assert_eq!(encode_migration(&migration, MigrationStage::Move), bytes);
        assert_eq!(decode_migration(bytes), Some((migration, MigrationStage::Move)));
    }

    #[test]
    fn former_names_keep_their_bytes() {
        let rename = Rename { function_type: "a/b".to_owned(), name: None, to: "a/c".to_owned() };
        let names = vec![RenameProgress { rename, is_settled: true }];
        let bytes = b"\x81\x84\x63a/b\xf6\x63a/c\xf5";
        assert_eq!(encode_former_names(&names), bytes);
        assert_eq!(decode_former_names(bytes), Some(names));
    }

    #[test]
    fn the_keys_are_recognised_and_name_no_function() {
        for key in [MIGRATION_KEY, FORMER_NAMES_KEY] {
            assert!(is_migration_key(&key.to_vec()));
            let Key::AsyncOperation { id, function_type, .. } = key else { panic!() };
            assert_eq!(address_of(function_type, id), None);
        }
    }
}
