//! Chooses the part of an address's state that a request carries, from what the function has asked for.
//!
//! | the function has read | later requests of its type carry | the next request of that message carries |
//! |---|---|---|
//! | a value, or the end of a buffer | that value or end | |
//! | an entry of a table | the table, if it is small | that entry; after [`ENTRIES_MAX`], the table |
//! | a whole table or buffer | the table, if it is small | the table, if a call can carry it |

use std::collections::BTreeSet;

use fogfun_core::compute::request::{HelperRequest, StateRead};
use fogfun_core::function::effects::StateAccess;
use fogfun_core::limits::Limit;
use fogfun_core::state::base::BaseError;

use crate::states::StateView;

/// The states that a function type has read before. Every request to a helper process includes them in
/// advance, to save a round trip.
#[derive(Default)]
pub(super) struct TypeReads(BTreeSet<StateRead>);

/// The further reads that one message has asked for.
#[derive(Default)]
pub(super) struct MessageReads(Vec<StateRead>);

impl TypeReads {
    /// Adds `read` to the type's reads if possible. Returns whether every later request will carry its
    /// result.
    pub(super) fn learn(&mut self, read: &StateRead) -> bool {
        let is_of_table = !matches!(read, StateRead::Last(_))
            && !matches!(read, StateRead::Entry(_, key) if key.is_empty());
        if self.0.len() < TYPE_READS_MAX {
            self.0.insert(if is_of_table { StateRead::Whole(read.name().to_owned()) } else { read.clone() });
        }
        !is_of_table && self.0.contains(read)
    }

    pub(super) fn copy(
        &self,
        view: &mut StateView<'_>,
        request: &mut HelperRequest,
    ) -> Result<(), BaseError> {
        self.0.iter().try_for_each(|read| copy(read, view, request, SMALL_TABLE_BYTES.get()).map(drop))
    }
}

impl MessageReads {
    pub(super) fn add(&mut self, read: StateRead) {
        let asks_too_often = self.0.iter().filter(|other| other.name() == read.name()).count() >= ENTRIES_MAX;
        self.0.push(if asks_too_often { StateRead::Whole(read.name().to_owned()) } else { read });
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Copies the state that this message asked for into the request. Returns false if the reads are too
    /// many, or if a table takes more than `bytes_max` of memory.
    pub(super) fn copy(
        &self,
        view: &mut StateView<'_>,
        request: &mut HelperRequest,
        bytes_max: usize,
    ) -> Result<bool, BaseError> {
        for read in &self.0 {
            if !copy(read, view, request, bytes_max)? {
                return Ok(false);
            }
        }
        Ok(self.0.len() <= MESSAGE_READS_MAX)
    }
}

/// Adds the result of a read to a request. Returns false for a table that takes more than `bytes_max`.
fn copy(
    read: &StateRead,
    view: &mut StateView<'_>,
    request: &mut HelperRequest,
    bytes_max: usize,
) -> Result<bool, BaseError> {
    match read {
        StateRead::Entry(name, subkey) => request.add_entry(name, subkey, view.entry(name, subkey)?),
        StateRead::Last(name) => request.add_last(name, view.last(name)?.as_deref()),
        StateRead::Whole(name) => match view.entries_within(name, bytes_max)? {
            Some(entries) => request.add_whole(name, entries.iter()),
            None => return Ok(false),
        },
    }
    Ok(true)
}

/// A table up to this size in memory is sent whole with each request to a helper process. Copying that much,
/// about 100 small entries, costs the leader as much as one more call.
const SMALL_TABLE_BYTES: Limit<usize> = Limit { real: 16 * 1024, tiny: 1024 };
/// The most entries of one table that a message fetches one by one. Each costs a call, and repeats the
/// invocation.
const ENTRIES_MAX: usize = 4;
/// The most reads that are remembered for a function type. A function with more states must request the
/// others for each message.
const TYPE_READS_MAX: usize = 256;
/// The most extra state reads that a helper process may request for one message, at one call each. Beyond
/// this, the worker invokes the function itself.
const MESSAGE_READS_MAX: usize = 64;
