//! The data of a site with open questions, which each commit wrote before it was ended by SIGKILL.
//!
//! The order `ada` waits in an `ask_all` with one answer of two. The other stock, `rum`, waits for a web
//! service. The values 1 to 5 wait for the declared session `north`, and again for the broker `hub`.
//!
//! Both questions have a timeout of 50 years, so they are open on any date before December 2076.

use std::path::Path;
use std::time::Duration;

use super::python::{MODULE, path_with_sdk};
use super::unpack;
use super::web_service::serve_echo;
use crate::support::mosquitto::{Mosquitto, Tuning, free_port};
use crate::support::node::{Node, WAIT_MAX};
use crate::support::subscriber::Subscriber;
use crate::support::wire::{Qos, Version};

const SAMPLES: [Sample; 9] = [
    Sample { archive: "b7648e9/questions", key: "5fa0509f13588df9-19-1-77b1e607" },
    Sample { archive: "8ab88cc/questions", key: "cc930364516508b3-19-1-77b1e607" },
    Sample { archive: "0d7a165/questions", key: "e16af3b9fcaabf25-19-1-77b1e607" },
    Sample { archive: "da97ada/questions", key: "cc3ac85c6d97b21c-19-1-77b1e607" },
    Sample { archive: "8a4b1a8/questions", key: "fee147815be875a5-19-1-77b1e607" },
    Sample { archive: "54eec73/questions", key: "5956cc13d7d7fffc-19-1-77b1e607" },
    Sample { archive: "fab3bac/questions", key: "aa1a93c9510dc149-19-1-77b1e607" },
    Sample { archive: "5141983/questions", key: "8482e9d96bffdd6b-19-1-77b1e607" },
    Sample { archive: "9552750/questions", key: "46d4cd699f4364ee-19-1-77b1e607" },
];

struct Sample {
    archive: &'static str,
    /// The `Idempotency-Key` with which the sample's commit sends the waiting question. With another key, a
    /// service would charge twice.
    key: &'static str,
}

/// A node on a sample, and the port of its listener.
struct Site {
    node: Node,
    port: u16,
}

impl Site {
    fn start(archive: &str, web: u16, hub: u16) -> Option<Self> {
        let path = path_with_sdk()?;
        let port = free_port();
        let mut node = Node::new(Path::new(env!("CARGO_BIN_EXE_fogfun")), "", &["--page", "off"]);
        unpack(archive, &node);
        node.start_with(&[
            ("PATH", &path),
            ("PYTHONPATH", MODULE),
            ("PORT", &port.to_string()),
            ("WEB", &web.to_string()),
            ("HUB", &hub.to_string()),
        ]);
        node.wait_ready();
        Some(Self { node, port })
    }

    /// The report is retained, so the subscriber may come after it.
    fn reports(&self) -> Vec<String> {
        received(&Subscriber::start(self.port, Version::Mqtt5, "s", "report/#", Qos::ExactlyOnce), 1)
    }
}

/// Waits for `count` records, and returns the topic and the text of each. On a machine without a trusted
/// clock, a stored question first waits a minute for one.
fn received(subscriber: &Subscriber, count: usize) -> Vec<String> {
    let records = subscriber.wait_for(count, 4 * WAIT_MAX, Duration::from_millis(200));
    records.iter().map(|record| format!("{} {}", record.topic, record.text())).collect()
}

#[test]
fn open_questions_get_their_answers() {
    for Sample { archive, key } in SAMPLES {
        let (web, requests) = serve_echo(200);
        let Some(mut site) = Site::start(archive, web, free_port()) else { return };
        let expected = ["report/ada both: in stock, 3 with /charges/rum 3"];
        assert_eq!(site.reports(), expected, "{}", site.node.log_tail());
        assert_eq!(Vec::from_iter(requests.try_iter().map(|request| request.idempotency_key)), [key]);
        assert!(site.node.ask(&["timers"])["timers"][0].is_null(), "both timeouts are cancelled");
        assert!(site.node.dead_letters().is_empty(), "{}", site.node.log_tail());
        assert!(site.node.status().0["node"]["degraded"].is_null(), "{}", site.node.log_tail());
        site.node.stop();
    }
}

#[test]
fn an_open_question_that_is_refused_reaches_its_continuation_and_the_status() {
    for Sample { archive, .. } in SAMPLES {
        let (web, _requests) = serve_echo(402);
        let Some(mut site) = Site::start(archive, web, free_port()) else { return };
        let reports = site.reports();
        assert!(reports.len() == 1 && reports[0].contains("402"), "{reports:?}\n{}", site.node.log_tail());
        let (status, _) = site.node.status();
        let failed = &status["workers"][0]["failed_questions"][0];
        assert_eq!(
            (failed["asked"].as_str(), failed["count"].as_u64()),
            (Some("shop/bank"), Some(1)),
            "{status}"
        );
        assert!(failed["reason"].is_string() && failed["last_ms"].is_u64(), "{failed}");
        site.node.stop();
    }
}

#[test]
fn the_queues_of_a_site_are_whole() {
    for Sample { archive, .. } in SAMPLES {
        let Some(hub) = Mosquitto::start(Tuning::Tuned) else { return };
        let at_hub = Subscriber::start(hub.port, Version::Mqtt5, "s", "from/#", Qos::ExactlyOnce);
        let Some(mut site) = Site::start(archive, free_port(), hub.port) else { return };
        let north = Subscriber::start(site.port, Version::Mqtt5, "north", "unused", Qos::ExactlyOnce);
        for (subscriber, topic) in [(at_hub, "from/south/ada"), (north, "to/north/ada")] {
            let expected = Vec::from_iter((1..=5).map(|number| format!("{topic} {number}")));
            assert_eq!(received(&subscriber, 5), expected, "{}", site.node.log_tail());
        }
        site.node.stop();
    }
}
