//! A node inside a program, and the simulator's faults of brokers and cards.

use std::net::SocketAddr;

use fogfun::testing::Trouble;
use fogfun::{Module, Node, NodeBuilder, NodeError};

fn is_error<T: std::error::Error + Send + Sync + 'static>() {}

#[test]
fn a_node_inside_a_program() {
    let _: fn(Module, &'static str) -> NodeBuilder = Node::builder;
    let _: fn(&Node) -> bool = Node::is_running;
    let _: fn(Node) -> Result<(), NodeError> = Node::stop;
    let _: [fn(NodeBuilder, &'static str) -> NodeBuilder; 2] = [NodeBuilder::module_file, NodeBuilder::board];
    let _: fn(NodeBuilder, u16) -> NodeBuilder = NodeBuilder::workers;
    let _: [fn(NodeBuilder, SocketAddr) -> NodeBuilder; 2] = [NodeBuilder::page, NodeBuilder::metrics];
    let _: fn(NodeBuilder) -> Result<Node, NodeError> = NodeBuilder::start;
    is_error::<NodeError>();
}

#[test]
fn faults_of_the_simulator() {
    let _ = [Trouble::TrustedDup, Trouble::ForgottenSubscription, Trouble::RenamedIngress, Trouble::NoBroker];
    let _ = [Trouble::HangingConnect, Trouble::LostCard, Trouble::MistakenRecovery, Trouble::Restore];
}
