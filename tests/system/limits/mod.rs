//! What a node may use: memory, storage and system calls.

mod board_files;
mod bounds;
mod open_files;
