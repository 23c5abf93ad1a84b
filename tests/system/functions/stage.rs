//! A node that takes records over HTTP, and starts `programs/troubled.py` or another program.

use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::path::{Path, PathBuf};

use serde_json::Value;

use crate::support::fetched::{is_there, python_sdk};
use crate::support::mosquitto::free_port;
use crate::support::node::{Node, WAIT_MAX};
use crate::support::wait_until;

pub(super) const FUNCTIONS: &str = include_str!("programs/troubled.py");

/// The variables that choose the transport of `fogfun.serve`.
pub(super) const FRAMES: (&str, &str) = ("FOGFUN_FRAMES", "");
pub(super) const HTTP: (&str, &str) = ("FOGFUN_FRAMES", "off");

pub(super) struct Stage {
    pub(super) node: Node,
    port: u16,
}

pub(super) fn python() -> Option<PathBuf> {
    is_there("the python SDK", python_sdk())
}

/// A `PATH` in which `python3` has the SDK.
pub(super) fn path_with_python() -> Option<String> {
    Some(format!("{}:{}", python()?.parent()?.display(), std::env::var("PATH").unwrap()))
}

impl Stage {
    /// `endpoint` has the keys of the endpoint besides `functions`.
    pub(super) fn new(endpoint: &str) -> Self {
        let port = free_port();
        let module = format!(
            "kind: io.statefun.endpoints.v2/http\nspec: {{functions: home/*, {endpoint}}}\n---\n\
             kind: fogfun.http.v1/ingress\nspec: {{id: home/in, port: {port}}}\n"
        );
        let node = Node::new(Path::new(env!("CARGO_BIN_EXE_fogfun")), &module, &["--page", "off"]);
        node.write_file("functions.py", FUNCTIONS);
        Self { node, port }
    }

    /// `more` has further keys of the endpoint.
    pub(super) fn with_python(more: &str) -> Option<Self> {
        Some(Self::new(&format!("program: {} functions.py, {more}", python()?.display())))
    }

    /// `code` is the `app.py` of an application named `home`.
    pub(super) fn with_app(code: &str) -> Option<Self> {
        let path = format!("PATH={}", path_with_python()?);
        let port = free_port();
        let module = format!(
            "kind: fogfun.python.v1/app\nspec: {{file: app.py}}\n---\n\
             kind: fogfun.http.v1/ingress\nspec: {{id: home/http, port: {port}}}\n"
        );
        let mut node = Node::new(Path::new(env!("CARGO_BIN_EXE_fogfun")), &module, &["--page", "off"]);
        node.start_through(&["env", &path]);
        node.write_file("app.py", code);
        Some(Self { node, port })
    }

    pub(super) fn start(&mut self, environment: &[(&str, &str)]) {
        let module = ("PYTHONPATH", concat!(env!("CARGO_MANIFEST_DIR"), "/src/python"));
        self.node.start_with(&[&[module], environment].concat());
        self.node.wait_ready();
        wait_until("the port is open", WAIT_MAX, || TcpStream::connect(("127.0.0.1", self.port)).is_ok());
    }

    /// Sends a record to `home/<address>`, and returns when it is accepted.
    pub(super) fn send(&self, address: &str, text: &str) {
        let response = self.post(address, "", text);
        assert!(response.starts_with("HTTP/1.1 202"), "{response}\n{}", self.node.log_tail());
    }

    /// Sends a record to `home/<address>`, and returns the function's reply.
    pub(super) fn ask(&self, address: &str, text: &str) -> String {
        let response = self.post(address, "prefer: wait=30\r\n", text);
        assert!(response.starts_with("HTTP/1.1 200"), "{response}\n{}", self.node.log_tail());
        response.split_once("\r\n\r\n").unwrap().1.to_owned()
    }

    pub(super) fn program(&self) -> Value {
        self.node.status().0["node"]["programs"][0].clone()
    }

    /// The output of a command, with its lines joined.
    pub(super) fn says(&self, command: &[&str]) -> String {
        let output = self.node.command(command).stdout;
        String::from_utf8_lossy(&output).split_whitespace().collect::<Vec<_>>().join(" ")
    }

    /// The content of a file beside module.yaml; empty if there is none.
    pub(super) fn read(&self, name: &str) -> String {
        std::fs::read_to_string(self.node.module_path().with_file_name(name)).unwrap_or_default()
    }

    pub(super) fn post(&self, address: &str, headers: &str, text: &str) -> String {
        post(self.port, address, headers, text)
    }
}

/// Posts a text to `home/<address>`, and returns the whole response.
pub(super) fn post(port: u16, address: &str, headers: &str, text: &str) -> String {
    let mut stream = TcpStream::connect(("127.0.0.1", port)).unwrap();
    stream.set_read_timeout(Some(2 * WAIT_MAX)).unwrap();
    let request = format!(
        "POST /home/{address} HTTP/1.1\r\nhost: localhost\r\nconnection: close\r\n\
             content-type: text/plain\r\ncontent-length: {}\r\n{headers}\r\n{text}",
        text.len()
    );
    stream.write_all(request.as_bytes()).unwrap();
    let mut response = String::new();
    stream.read_to_string(&mut response).unwrap();
    response
}
