//! The parts of the keys by which a [`FlowStatus`](super::FlowStatus) names its source and destination.
//!
//! A key is a prefix and a name. Scripts and the live page read the keys, so they are fixed.

pub const INGRESS_PREFIX: &str = "in:";
pub const FUNCTION_PREFIX: &str = "fn:";
pub const EGRESS_PREFIX: &str = "out:";
/// The name under which all HTTP ports are counted together.
pub const HTTP_NAME: &str = "http";
