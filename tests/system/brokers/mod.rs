//! MQTT sessions against real brokers.

mod forgetful_broker;
mod former_sessions;
mod home_assistant;
mod makers;
mod metrics;
mod mixed_backlog;
mod ready_line;
mod rig;
mod session_mosquitto;
