//! How the commands show values, times and findings in a terminal.

pub(crate) mod check_result;
pub(crate) mod decode;
pub(crate) mod listener;
pub(crate) mod span;
pub(crate) mod terminal;
pub(crate) mod words;
