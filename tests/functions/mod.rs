//! Functions in other processes, `fogfun dev`, the examples and the demo.

mod agreement;
mod classes;
mod clocks;
mod cores;
mod demo;
mod dev;
mod endpoints;
mod examples;
mod flink;
mod frames;
mod hangs;
pub(crate) mod objects;
mod processes;
mod programs;
mod python;
mod questions;
mod recipes;
mod records;
mod renamed;
mod replay;
mod replicas;
mod rollout;
mod rust;
mod schedules;
mod sdks;
mod stage;
mod water;
