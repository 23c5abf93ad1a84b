//! The persisted states of an address: the newest value of each, from the working epoch, the log or the base.
//!
//! A rollback is a restart, so older versions of a value are never needed. A value stays in memory at least
//! until the epoch that wrote it is folded, and shadows the base's stale value until then.

use fogfun_core::function::FunctionError;
use fogfun_core::function::effects::{Change, Mutation, StateAccess, StateValue};
use fogfun_core::limits::SizeLimits;
use fogfun_core::state::base::{BaseError, BaseRead};
use fogfun_core::state::epoch::Epoch;
use fogfun_core::state::frame::FrameBuilder;
use fogfun_core::state::key::{Key, KeyKind, address_prefix};
use fogfun_core::state::value::encode_state;
use fogfun_core::value::Address;
use fogfun_core::value::payload::Payload;
use smol_str::SmolStr;

use super::WORKING;
use super::table::{CachedTable, Entries, read_state};

#[derive(Default, Debug)]
pub(crate) struct StateCache {
    states: Vec<CachedState>,
}

#[derive(Debug)]
struct CachedState {
    name: SmolStr,
    content: CachedContent,
}

#[derive(Debug)]
enum CachedContent {
    Unread,
    /// The entry with the empty subkey, if it exists. A persisted value has no other entries.
    Value {
        value: Option<StateValue>,
        /// The last epoch that wrote the value; 0 if it was only read.
        written: Epoch,
        heap_bytes: usize,
    },
    Table(Box<CachedTable>),
}

/// The stored entries that clearing a state must delete. They are read in advance, so that applying effects
/// cannot fail.
#[derive(Default)]
pub(crate) struct EntriesToDelete {
    subkeys: Vec<(SmolStr, Vec<Payload>)>,
    /// The memory that the deletes take until they are folded.
    pub(crate) bytes: usize,
}

impl StateCache {
    /// Prepares to clear a state by listing its entries in `deletes`. Stops and returns false once the
    /// deletes exceed `bytes_max`.
    pub(crate) fn prepare_clear(
        &mut self,
        address: &Address,
        base: &dyn BaseRead,
        name: &str,
        deletes: &mut EntriesToDelete,
        bytes_max: usize,
    ) -> Result<bool, BaseError> {
        if deletes.subkeys.iter().all(|(listed, _)| listed != name) {
            let (subkeys, bytes) = self.state(name).table(address).subkeys(base, bytes_max)?;
            deletes.subkeys.push((name.into(), subkeys));
            deletes.bytes += bytes;
        }
        Ok(deletes.bytes <= bytes_max)
    }

    pub(crate) fn delete(&mut self, address: &Address, deletes: EntriesToDelete) {
        for (name, subkeys) in deletes.subkeys {
            let table = self.state(&name).table(address);
            subkeys.into_iter().for_each(|subkey| table.set(subkey, None, WORKING));
        }
    }

    /// Applies a state change in the working epoch. Before a clear, the caller must [`delete`](Self::delete)
    /// the stored entries.
    ///
    /// Returns the bytes of the new value that an earlier one of this epoch has already taken in the frame.
    pub(crate) fn apply(&mut self, address: &Address, mutation: Mutation, account_bytes: usize) -> usize {
        let state = self.state(&mutation.name);
        let (subkey, value) = match mutation.change {
            Change::Put { subkey, value } => (subkey, Some(value)),
            Change::Delete { subkey } => (subkey, None),
            Change::Clear => {
                state.table(address).clear(account_bytes);
                return 0;
            }
        };
        if !state.is_value(&subkey) {
            state.table(address).set(subkey, value, WORKING);
            return 0;
        }

        let replaced_bytes = match (&state.content, &value) {
            (CachedContent::Value { value: Some(old), written: WORKING, .. }, Some(new)) => {
                old.value.len().min(new.value.len())
            }
            _ => 0,
        };
        state.set_value(value, WORKING);
        replaced_bytes
    }

    /// Writes the epoch's changes to the frame. Returns how many of the written entries will expire.
    pub(crate) fn cut(&mut self, address: &Address, epoch: Epoch, frame: &mut FrameBuilder) -> usize {
        let mut expiring = 0;
        let id = address.id();
        let function_type = address.function_type().as_str();
        for CachedState { name, content } in &mut self.states {
            let mut write = |subkey: &[u8], value: Option<&StateValue>| {
                let key = Key::State { id, function_type, name, subkey };
                expiring += usize::from(value.is_some_and(|value| value.expires_at_ms.is_some()));
                match value {
                    Some(value) => frame.put(&key, |out| encode_state(value, out)),
                    None => frame.delete(&key),
                }
            };
            match content {
                CachedContent::Value { value, written, .. } if *written == WORKING => {
                    *written = epoch;
                    write(&[], value.as_ref());
                }
                CachedContent::Table(table) => table.cut(epoch, write),
                CachedContent::Value { .. } | CachedContent::Unread => {}
            }
        }
        expiring
    }

    /// Visits each state with its name and the entries that shadow the base (`None` if deleted).
    pub(crate) fn visit<'a>(
        &'a self,
        mut visit: impl FnMut(&str, &mut dyn Iterator<Item = (&'a [u8], Option<&'a StateValue>)>),
    ) {
        for CachedState { name, content } in &self.states {
            match content {
                CachedContent::Value { value, .. } => {
                    visit(name, &mut std::iter::once((&[][..], value.as_ref())))
                }
                CachedContent::Table(table) => visit(name, &mut table.changes()),
                CachedContent::Unread => {}
            }
        }
    }

    /// Whether the base may lack the newest value of an entry.
    pub(crate) fn is_newer(&self, name: &str, subkey: &[u8], folded: Epoch) -> bool {
        self.states.iter().filter(|state| state.name == name).any(|state| match &state.content {
            CachedContent::Value { written, .. } => *written > folded,
            CachedContent::Table(table) => table.is_newer(subkey, folded),
            CachedContent::Unread => false,
        })
    }

    /// Whether all states may be evicted, given that the base holds every epoch up to `folded`.
    pub(crate) fn is_evictable(&self, folded: Epoch) -> bool {
        self.states.iter().all(|state| match &state.content {
            CachedContent::Value { written, .. } => *written <= folded,
            CachedContent::Table(table) => table.is_folded(folded),
            CachedContent::Unread => true,
        })
    }

    /// Evicts the states if the base holds them all.
    pub(crate) fn evict(&mut self, folded: Epoch) {
        if self.is_evictable(folded) {
            self.states.clear();
        }
    }

    /// Evicts the table entries that the base holds. This is possible even while the address is busy.
    pub(crate) fn shed(&mut self, folded: Epoch) {
        for state in &mut self.states {
            if let CachedContent::Table(table) = &mut state.content {
                table.shed(folded);
            }
        }
    }

    pub(crate) fn is_dirty(&self) -> bool {
        self.states.iter().any(|state| match &state.content {
            CachedContent::Value { written, .. } => *written == WORKING,
            CachedContent::Table(table) => table.is_dirty(),
            CachedContent::Unread => false,
        })
    }

    pub(crate) fn memory_bytes(&self) -> usize {
        match &self.states[..] {
            // Fast path: most addresses have one state, and each invocation calls this several times.
            [only] => only.memory_bytes(),
            all => all.iter().map(CachedState::memory_bytes).sum(),
        }
    }

    pub(crate) fn assert_sum(&self) {
        for state in &self.states {
            if let CachedContent::Table(table) = &state.content {
                table.assert_sum();
            }
        }
    }

    #[inline]
    fn state(&mut self, name: &str) -> &mut CachedState {
        let index = self.states.iter().position(|state| state.name == name).unwrap_or_else(|| {
            self.states.reserve_exact(1);
            self.states.push(CachedState { name: name.into(), content: CachedContent::Unread });
            self.states.len() - 1
        });
        &mut self.states[index]
    }
}

impl CachedState {
    fn is_value(&self, subkey: &[u8]) -> bool {
        subkey.is_empty() && !matches!(self.content, CachedContent::Table(_))
    }

    fn set_value(&mut self, value: Option<StateValue>, written: Epoch) {
        let heap_bytes = value.as_ref().map_or(0, StateValue::heap_bytes);
        self.content = CachedContent::Value { value, written, heap_bytes };
    }

    /// Returns the state as a table, in which a value becomes the entry with the empty subkey.
    fn table(&mut self, address: &Address) -> &mut CachedTable {
        if !matches!(self.content, CachedContent::Table(_)) {
            let mut table = CachedTable::new(address_prefix(KeyKind::State, address, Some(&self.name)));
            if let CachedContent::Value { value, written, .. } = &mut self.content {
                table.set(Payload::EMPTY, value.take(), *written);
            }
            self.content = CachedContent::Table(Box::new(table));
        }
        let CachedContent::Table(table) = &mut self.content else { unreachable!("made a table above") };
        table
    }

    fn memory_bytes(&self) -> usize {
        let heap_bytes = match &self.content {
            CachedContent::Value { heap_bytes, .. } => *heap_bytes,
            CachedContent::Table(table) => table.memory_bytes(),
            CachedContent::Unread => 0,
        };
        size_of::<Self>() + heap_bytes
    }
}

/// A running invocation's view of its address's states.
pub(crate) struct StateView<'a> {
    pub(crate) states: &'a mut StateCache,
    pub(crate) address: &'a Address,
    pub(crate) base: &'a dyn BaseRead,
    pub(crate) now_ms: u64,
    pub(crate) scratch: &'a mut Vec<u8>,
    /// The worker's memory limit, which bounds the read of a whole table.
    pub(crate) account_bytes: usize,
    pub(crate) check: SizeCheck<'a>,
}

/// Makes the read of a state fail if its value exceeds the size limit, as it can if it was stored under a
/// higher one. It also tells the worker through `too_large`, because a function may ignore the error.
pub(crate) struct SizeCheck<'a> {
    pub(crate) sizes: SizeLimits,
    pub(crate) too_large: &'a mut Option<String>,
}

impl SizeCheck<'_> {
    #[inline]
    fn value(&mut self, name: &str, value: &StateValue) -> Result<(), BaseError> {
        let Err(size) = self.sizes.check_value(value.value.len()) else { return Ok(()) };
        let text = self.too_large.insert(format!("state `{name}` is {size}"));
        Err(BaseError::Failed(text.clone()))
    }

    fn entries(&mut self, name: &str, entries: &Option<Entries>) -> Result<(), BaseError> {
        entries.iter().flat_map(Entries::values).try_for_each(|value| self.value(name, value))
    }
}

impl StateView<'_> {
    /// Returns all entries of a state, or `None` if they take more than `bytes_max`. It reads only about that
    /// much.
    pub(super) fn entries_within(
        &mut self,
        name: &str,
        bytes_max: usize,
    ) -> Result<Option<Entries>, BaseError> {
        let table = self.states.state(name).table(self.address);
        if table.is_known_to_exceed(bytes_max) {
            return Ok(None);
        }
        let entries = table.entries(self.base, self.now_ms, bytes_max)?;
        self.check.entries(name, &entries)?;
        Ok(entries)
    }
}

impl StateAccess for StateView<'_> {
    fn entry(&mut self, name: &str, subkey: &[u8]) -> Result<Option<&StateValue>, BaseError> {
        let state = self.states.state(name);
        if !subkey.is_empty() {
            state.table(self.address);
        } else if matches!(state.content, CachedContent::Unread) {
            let key = address_prefix(KeyKind::State, self.address, Some(name));
            state.set_value(read_state(self.base, &key, self.scratch)?, Epoch(0));
        }
        let found = match &mut state.content {
            CachedContent::Value { value, .. } => value.as_ref(),
            CachedContent::Table(table) => table.get(self.base, subkey, self.scratch)?,
            CachedContent::Unread => unreachable!("loaded above"),
        };
        let found = found.filter(|value| !value.is_expired(self.now_ms));
        if let Some(value) = found {
            self.check.value(name, value)?;
        }
        Ok(found)
    }

    fn entries(&mut self, name: &str) -> Result<Entries, FunctionError> {
        let bytes = self.account_bytes;
        let entries = self.states.state(name).table(self.address).entries(self.base, self.now_ms, bytes)?;
        self.check.entries(name, &entries)?;
        entries.ok_or_else(|| {
            FunctionError::new(format!(
                "state `{name}` is too large to read whole in a worker's {bytes} bytes of memory: \
                 read single entries, let entries expire, or raise `memory_bytes`"
            ))
        })
    }

    fn has_entries(&mut self, name: &str) -> Result<bool, FunctionError> {
        Ok(self.states.state(name).table(self.address).has_entries(self.base, self.now_ms)?)
    }

    fn last(&mut self, name: &str) -> Result<Option<Payload>, BaseError> {
        self.states.state(name).table(self.address).last(self.base)
    }
}
