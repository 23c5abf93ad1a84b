//! The commands `state export` and `state import`, for which the objects of a type are a table.

mod cells;
mod export;
mod import;
mod reader;
mod rounding;
mod stored;
mod summary;

pub(in crate::cli) use export::{export, visit_rows};
pub(in crate::cli) use import::import;
pub(in crate::cli) use reader::names_of;

/// The column that names each row's object.
const ID: &str = "id";
