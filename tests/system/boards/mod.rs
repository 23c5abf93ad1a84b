//! Several boards: failover, membership, repair, and functions on all of them.

mod board_faults;
mod cluster;
mod compute;
mod cuts;
mod fitness;
mod http;
mod listener;
mod lost_logs;
mod no_broker;
mod recover;
mod rename;
mod scripts;
mod shared_snapshots;
mod takeovers;
mod twins;
