//! What an operator uses: commands, snapshots, the page, and data of released versions.

mod at_rest;
mod busy_directory;
mod damaged_groups;
mod damaged_snapshots;
mod data_in_ram;
mod deploy;
mod first_line;
mod install;
mod interrupted_commands;
mod log_lines;
mod looping_timer;
pub(crate) mod page;
mod refusals;
mod released;
mod repair;
mod service_files;
mod sites;
mod snapshot;
mod status_counts;
mod status_shape;
mod watched;
