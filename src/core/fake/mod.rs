//! An endpoint in memory, with its faults. Unit tests and the simulator share it.

pub mod endpoint;
