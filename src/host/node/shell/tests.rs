//! Tests the shell with its real state machines, against the simulator's broker behind real sockets.

use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::path::Path;

use fogfun_core::admin::StateFilter;
use fogfun_core::function::testing::Nothing;
use fogfun_core::value::TypeName;
use fogfun_module::{Module, Specification};
use fogfun_mqtt::config::{BrokerConfig, Protocol, Role, SessionConfig};
use fogfun_mqtt::fake_broker::{self, BrokerInput, BrokerOutput, BrokerSettings};

use super::*;
use crate::node::snapshot_status::SnapshotStatus;
use crate::node::start::{StartOptions, StartPurpose, ask_offline, assemble};

pub(crate) fn session(
    port: u16,
    tls: Option<fogfun_core::value::credentials::TlsFiles>,
) -> Arc<SessionConfig> {
    Arc::new(SessionConfig {
        name: TypeName::from_static("test/session"),
        broker: BrokerConfig {
            host: "127.0.0.1".into(),
            port,
            protocol: Protocol::V5,
            tls,
            web_socket_path: None,
            alpn: None,
        },
        client_id: "test".into(),
        session_expiry: Duration::from_secs(60),
        user: None,
        password: None,
        keep_alive: Duration::from_secs(60),
        receive_maximum: 100,
        packet_bytes_max: 65_536,
        role: Role::Ingress { subscriptions: vec![].into() },
        shared: None,
        is_at_hub: false,
    })
}

/// Returns an ingress whose session belongs to `worker`, out of two workers.
fn ingress(worker: usize, port: u16) -> String {
    let owner = |name: &String| Placement::new(2).owner_of(name) == WorkerIndex(worker);
    let name = (0..).map(|number| format!("test/in-{number}")).find(owner).unwrap();
    format!(
        "kind: fogfun.mqtt.v1/ingress\nspec:\n  id: {name}\n  address: mqtt://127.0.0.1:{port}\n  topics:\n    \
         - {{topic: 'in/{{id}}', format: text, id: {{capture: id}}, targets: [test/a]}}\n"
    )
}

fn start(data: &Path, yaml: &str) -> StartOptions {
    let specification = Specification::parse("module.yaml", yaml, &|_| None).unwrap();
    let module = Module::new().function("test/a", || Nothing);
    StartOptions {
        application: Arc::new(Application::link(module, specification).unwrap()),
        board: fogfun_module::BoardProfile::default().with_workers(2).unwrap(),
        data: data.to_owned(),
        reload: None,
        metrics: None,
        kept: SnapshotStatus::default(),
        compute: crate::compute::ComputeOptions::default(),
        embedded: None,
        page: None,
    }
}

/// Serves one connection until the node closes it.
fn serve(mut stream: TcpStream) {
    let mut broker = fake_broker::Broker::new(BrokerSettings::default());
    let now = Instant::from_millis(1);
    broker.handle_input(now, BrokerInput::Accepted { connection: 0 });
    let mut bytes = [0; 1024];
    loop {
        // The read fails with a reset if the node closes with unread bytes.
        let count = stream.read(&mut bytes).unwrap_or(0);
        if count == 0 {
            return;
        }
        let bytes = bytes::Bytes::copy_from_slice(&bytes[..count]);
        broker.handle_input(now, BrokerInput::Received { connection: 0, bytes });
        while let Some(output) = broker.poll_output() {
            if let BrokerOutput::Transmit { bytes, .. } = output {
                let _closed_already = stream.write_all(&bytes);
            }
        }
    }
}

/// Returns the connection state of every session, from `status`.
fn connections(data: &Path) -> Vec<String> {
    let answer = admin::ask(data, &AdminRequest::Status).unwrap().unwrap();
    let answer: serde_json::Value = serde_json::from_str(&answer).unwrap();
    let workers = answer["workers"].as_array().unwrap();
    let sessions = workers.iter().flat_map(|worker| worker["sessions"].as_array().unwrap());
    sessions.map(|session| session["connection"].as_str().unwrap().to_owned()).collect()
}

#[test]
fn sessions_of_both_threads_connect_and_a_stop_closes_them() {
    let data = tempfile::tempdir().unwrap();
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = listener.local_addr().unwrap().port();
    let yaml = [ingress(0, port), ingress(1, port)].join("---\n");
    let (shell, _) = assemble(start(data.path(), &yaml), StartPurpose::Serve, None).unwrap();
    let main = shell.inbox();
    // A worker's functions never change threads, so the shell runs on this one.
    let path = data.path().to_owned();
    let world = std::thread::spawn(move || {
        let served: Vec<_> = (0..2)
            .map(|_| listener.accept().unwrap().0)
            .map(|stream| std::thread::spawn(move || serve(stream)))
            .collect();
        while connections(&path) != ["connected", "connected"] {
            std::thread::yield_now();
        }
        main.push(ShellEvent::Stop);
        served.into_iter().for_each(|served| served.join().unwrap());
    });
    shell.run().unwrap();
    world.join().unwrap();
    assert!(admin::ask(data.path(), &AdminRequest::Status).unwrap().is_none(), "the socket is closed");
}

#[test]
fn at_rest_no_socket_is_opened_and_a_question_is_answered() {
    let data = tempfile::tempdir().unwrap();
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    listener.set_nonblocking(true).unwrap();
    let yaml = ingress(0, listener.local_addr().unwrap().port());
    let (shell, _) = assemble(start(data.path(), &yaml), StartPurpose::Change, None).unwrap();
    shell.inbox().push(ShellEvent::Stop);
    shell.run().unwrap();
    let board = fogfun_module::BoardProfile::default().with_workers(2).unwrap();
    let request = AdminRequest::StateList { states: StateFilter::default(), after: None, entries_max: 10 };
    // The first node's threads release the directory only when they end.
    let is_held = |error: &str| error.contains("in use") || error.contains("already open");
    let answer = loop {
        match ask_offline(board.clone(), data.path(), request.clone()) {
            Err(error) if is_held(&error.to_string()) => std::thread::yield_now(),
            answer => break answer.unwrap().0,
        }
    };
    assert_eq!(answer, r#"{"answer":"state","entries":[],"next":null}"#);
    assert!(listener.accept().is_err());
}
