//! Reads the objects of one class for a list, a few at a time.

use fogfun_core::function::effects::StateValue;
use fogfun_core::state::base::BaseRead;
use fogfun_core::state::key::Key;
use fogfun_core::value::TypeName;
use smol_str::SmolStr;

use super::{PageBoundary, SearchControl, SearchFilter, StateSearch, after_address};
use crate::task_error::TaskError;

/// Takes an id, and the name and the first entry of each of its states.
type ObjectVisitor<'a> = dyn FnMut(&str, &[(SmolStr, StateValue)]) -> Result<(), TaskError> + 'a;

impl<B: BaseRead> StateSearch<'_, B> {
    /// Visits the next ids of a function type, each with all its states. Returns the cursor to continue
    /// from; `None` after this worker's last id.
    pub(crate) fn visit_slice(
        &self,
        function_type: &TypeName,
        after: &[u8],
        visit: &mut ObjectVisitor<'_>,
    ) -> Result<Option<Vec<u8>>, TaskError> {
        let wanted =
            SearchFilter { function_type: Some(function_type.to_string()), ..SearchFilter::default() };
        let mut current_id = String::new();
        let mut states = Vec::new();
        let mut visited = Ok(());

        let end = self.visit_states(&wanted, after, PageBoundary::Slice, &mut |key, value| {
            let Some(Key::State { id, name, subkey, .. }) = Key::decode(key) else {
                return SearchControl::On;
            };
            if id != current_id {
                if !states.is_empty() {
                    visited = visit(&current_id, &states);
                }
                states.clear();
                id.clone_into(&mut current_id);
            }

            states.push((name.into(), value));
            match subkey {
                _ if visited.is_err() => SearchControl::Stop,
                [] => SearchControl::On,
                _ => SearchControl::ToNextState,
            }
        })?;
        visited?;
        if !states.is_empty() {
            visit(&current_id, &states)?;
        }

        // The last key may be in a table, whose further entries must not count as another object.
        Ok(end.map(|end| match Key::decode(&end) {
            Some(Key::State { id, function_type, .. }) => after_address(function_type, id),
            _ => end,
        }))
    }
}
