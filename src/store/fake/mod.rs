//! A disk and a base in memory, with their faults. Unit tests and the simulator share them.

pub mod base;
pub mod disk;
