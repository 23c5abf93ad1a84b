//! The database behind all outputs to functions: a table for each output, in which the key is unique.
//!
//! [`simulation`](super::simulation) adds its faults. It shares no code with the output.

use std::collections::BTreeMap;

use serde::Deserialize;
use serde_json::Value;

#[derive(Default)]
pub(crate) struct Database {
    /// A constraint refuses each transaction in which a value has this text.
    pub(crate) refuses: Option<&'static str>,
    /// Each call that writes to this table hangs until the lock is gone.
    pub(crate) locked: Option<&'static str>,
    /// The rows of each table, in the order of their arrival.
    tables: BTreeMap<String, Vec<TableRow>>,
}

/// One delivery, as the function gets it.
#[derive(Clone, PartialEq, Debug, Deserialize)]
pub(crate) struct TableRow {
    pub(crate) key: String,
    pub(crate) id: String,
    pub(crate) value: Value,
}

/// Why a transaction has changed nothing.
pub(crate) struct ConstraintViolation;

/// A planted mistake of an output to a function.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum DeliveryMistake {
    /// A result has another key after each start.
    RenewsKey,
    /// A call has its results in reverse order.
    ReversesBatch,
    /// A call that has failed counts as delivered.
    TrustsFailure,
    /// A call that has failed counts as refused, so an outage makes dead letters.
    GivesUp,
    /// A call that was refused counts as delivered.
    HidesRefusal,
}

impl Database {
    /// Inserts the rows whose keys are new, in one transaction.
    pub(crate) fn insert(&mut self, table: &str, rows: &[TableRow]) -> Result<(), ConstraintViolation> {
        let is_bad = |row: &TableRow| self.refuses.is_some_and(|text| row.value.to_string().contains(text));
        if rows.iter().any(is_bad) {
            return Err(ConstraintViolation);
        }

        let stored = self.tables.entry(table.to_owned()).or_default();
        for row in rows {
            if stored.iter().all(|earlier| earlier.key != row.key) {
                stored.push(row.clone());
            }
        }
        Ok(())
    }

    pub(crate) fn rows(&self, table: &str) -> &[TableRow] {
        self.tables.get(table).map_or(&[], Vec::as_slice)
    }
}
