//! Promise: at a real broker, a dry run leaves no trace, and a live `dev` leaves no session of its own.

use std::net::TcpListener;

use super::*;

const DRY_RUN: &str = "fogfun dev --page off --dry-run";
const QUESTION: &str = "Dry run or live?";

#[test]
fn a_dry_run_hears_the_broker_and_leaves_no_trace() {
    let Some((mut user, broker)) = user_with_broker() else { return };
    // Stands for the service's HTTP ingress, a web server and Kafka.
    let taken = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = taken.local_addr().unwrap().port();
    let module = format!(
        "kind: io.statefun.endpoints.v2/http
spec: {{functions: app/*, program: python3 functions.py}}
---
kind: fogfun.mqtt.v1/broker
spec: {{address: 'mqtt://${{BROKER}}'}}
---
kind: fogfun.mqtt.v1/ingress
spec:
  id: app/in
  clientId: service
  topics: [{{topic: '$share/all/app/{{id}}/temperature', format: number, targets: [app/room]}}]
---
kind: fogfun.mqtt.v1/egress
spec: {{id: app/reports, topic: 'app/{{caller.id}}/report', format: text, homeAssistant: {{component: sensor}}}}
---
kind: fogfun.metrics.v1/mqtt
spec: {{node: attic}}
---
kind: fogfun.http.v1/ingress
spec: {{id: app/hooks, port: {port}, targets: [app/room]}}
---
kind: fogfun.http.v1/egress
spec: {{id: app/web, url: 'http://127.0.0.1:{port}/', format: text}}
---
kind: io.statefun.kafka.v1/egress
spec: {{id: app/log, address: '127.0.0.1:{port}', topic: log, format: text}}
"
    );
    user.save("module.yaml", &module);
    let send = "    for to in ('app/web', 'app/log'): fogfun.send_egress(context, to, 'hi')\n    celsius =";
    user.edit("functions.py", "    celsius =", send);
    user.run("fogfun check").unwrap();
    let house = Subscriber::start(user.port, Version::Mqtt5, "", "#", Qos::ExactlyOnce);
    user.publish("-m 1 -r");
    user.start_as(DRY_RUN);
    user.expect("out  app/a/report reading 1: 1.0");
    user.expect("out  log a:hi");
    user.expect("hi -> not sent");
    user.enter("app/a/temperature 99999");
    user.expect("out  app/a/report reading 2: 99999.0");
    user.publish("-m 2");
    user.expect("out  app/a/report reading 3: 2.0");
    user.interrupt();
    user.publish("-m 3");
    let heard = house.wait_for(3, WAIT_MAX, Duration::ZERO);
    assert_eq!(heard.iter().map(|record| record.text()).collect::<Vec<_>>(), ["1", "2", "3"]);
    for trace in [" service ", "$share", "fogfun-metrics", "fogfun-app"] {
        assert!(!broker.log().contains(trace), "{}", broker.log());
    }
    taken.set_nonblocking(true).unwrap();
    assert!(taken.accept().is_err());
    user.run("test ! -e data && ! ls ../fogfun-dev-*").unwrap();
}

#[test]
fn a_dry_run_logs_in_at_the_listener_of_the_service() {
    let (Some(mut service), Some(mut user)) = (User::with_python(), User::with_python()) else { return };
    service.create("");
    service.run("echo secret >password && fogfun passwd --file users ada <password").unwrap();
    let login = "listener\n  user: ada\n  passwordFile: password";
    let listener =
        format!("kind: fogfun.mqtt.v1/listener\nspec: {{port: {}, usersFile: users}}", service.port);
    service.edit("module.yaml", "mqtt://${BROKER:-localhost}", login);
    service.edit("module.yaml", "# Records in.", &format!("{listener}\n---\n#"));
    service.start_as("fogfun run --page off");
    service.expect(SERVING);
    user.directory.clone_from(&service.directory);
    user.start_as(DRY_RUN);
    user.enter("app/typed/temperature 99999");
    user.expect("out  app/typed/report reading 1:");
    // On a busy machine the dry run may subscribe only at its second attempt, so the record is retained.
    service.publish("-m 1 -r -u ada -P secret");
    user.expect("out  app/a/report reading 1:");
    let states = || service.run("fogfun state list").unwrap();
    wait_until("the service counts", WAIT_MAX, || states().contains("count"));
    assert!(!states().contains("typed"));
    user.edit("module.yaml", login, "listener");
    user.expect("give the ingress a `user` and `passwordFile`");
    let refusal = user.run("fogfun dev --page off --live --data other").unwrap_err();
    assert!(refusal.contains("If that is your service, give --dry-run"), "{refusal}");
}

#[test]
fn a_terminal_is_asked_at_the_start_and_when_a_reload_names_a_real_broker() {
    const ON_TERMINAL: &str =
        "../venv/bin/python -c 'import pty, sys; pty.spawn(sys.argv[1:])' fogfun dev --page off";
    let Some((mut user, broker)) = user_with_broker() else { return };
    let house = Subscriber::start(user.port, Version::Mqtt5, "", "app/+/temperature", Qos::ExactlyOnce);
    let answer = |user: &mut User, answer: &str, room: &str| {
        user.expect(QUESTION);
        user.enter(answer);
        user.enter(&format!("app/{room}/temperature 1"));
        user.expect(&format!("out  app/{room}/report reading 1: 1.0 {room}"));
        user.enter("\x03");
        user.dev.take().unwrap().wait().unwrap();
    };
    // The function's report says which kind of run it believes to be in.
    user.edit("functions.py", "import fogfun", "import fogfun, os");
    user.edit("functions.py", "°C", "{'dry' if os.getenv('FOGFUN_DRY_RUN') == '1' else 'live'}");
    user.port = free_port();
    user.start_as(ON_TERMINAL);
    user.expect(PROMPT);
    user.edit("module.yaml", "${BROKER:-localhost}", &format!("127.0.0.1:{}", broker.port));
    answer(&mut user, "", "dry");
    user.start_as(ON_TERMINAL);
    answer(&mut user, "what?\nl", "live");
    assert_eq!(house.wait_for(1, WAIT_MAX, Duration::ZERO)[0].topic, "app/live/temperature");
}

#[test]
fn a_live_dev_warns_and_ends_its_session_until_run_uses_its_data() {
    let Some((mut user, _broker)) = user_with_broker() else { return };
    assert!(!gets_record_of_pause(&mut user));
    assert!(user.output().contains("retained records again"));
    user.start_as("fogfun run --page off");
    user.expect(SERVING);
    user.interrupt();
    assert!(gets_record_of_pause(&mut user));
}

#[test]
fn a_session_with_a_named_client_id_stays() {
    let Some((mut user, _broker)) = user_with_broker() else { return };
    user.edit("module.yaml", "  topics:", "  clientId: mine\n  topics:");
    assert!(gets_record_of_pause(&mut user));
}

/// Returns whether the function gets a record that was published between two live runs.
fn gets_record_of_pause(user: &mut User) -> bool {
    user.start();
    user.expect(PROMPT);
    assert!(user.output().contains("warning: `dev` is live"));
    user.interrupt();
    user.publish("-m 7777");
    user.start_as("fogfun dev --page off --live");
    user.enter("app/a/temperature 5");
    user.expect(": 5.0");
    assert!(!user.output().contains("is live"));
    let calls = user.run("fogfun why app/room a").unwrap();
    user.interrupt();
    calls.contains("7777")
}

fn user_with_broker() -> Option<(User, Mosquitto)> {
    let mut user = User::with_python()?;
    let broker = Mosquitto::start(Tuning::Tuned)?;
    let missing = "not installed (Debian: apt install mosquitto-clients)".to_owned();
    is_there("mosquitto_pub", crate::support::program("mosquitto_pub").ok_or(missing))?;
    user.port = broker.port;
    user.create("");
    Some((user, broker))
}

impl User {
    /// Publishes a reading as a device of the house.
    fn publish(&self, options: &str) {
        let port = self.port;
        self.run(&format!("mosquitto_pub -h 127.0.0.1 -p {port} -q 2 -t app/a/temperature {options}"))
            .unwrap();
    }
}

#[test]
fn a_dry_run_drops_repeats_and_refuses_a_record_without_its_message_id() {
    let Some((mut user, _broker)) = user_with_broker() else { return };
    let module = "kind: fogfun.python.v1/app
spec: {file: tills.py}
---
kind: fogfun.mqtt.v1/broker
spec: {address: 'mqtt://${BROKER}'}
";
    let tills = r#"from fogfun import *
app = App("app")
class Till(Function, app=app):
    total: int = 0
    report = Output("total", int)
    @on("app/{id}/temperature", message_id="uuid")
    def sold(self, *, cents: int):
        self.total += cents
        self.report(self.total)
"#;
    user.save("module.yaml", module);
    user.save("tills.py", tills);
    user.publish(r#"-r -m '{"uuid": "a", "cents": 1}'"#);
    user.start_as(DRY_RUN);
    user.expect("out  total 1");

    user.publish(r#"-m '{"uuid": "a", "cents": 1}'"#);
    user.publish(r#"-m '{"cents": 10}'"#);
    user.expect("the record has no message id");
    user.enter(r#"app/a/temperature {"uuid": "a", "cents": 1}"#);
    user.enter(r#"app/a/temperature {"uuid": "b", "cents": 100}"#);
    user.expect("out  total 101");
}

#[test]
fn a_dry_run_that_is_killed_leaves_no_folder() {
    let Some((mut user, _broker)) = user_with_broker() else { return };
    user.start_as(DRY_RUN);
    user.expect("fogfun why --data");
    user.run("ls ../fogfun-dev-*").unwrap();
    user.kill();
    wait_until("the folder is gone", WAIT_MAX, || user.run("! ls ../fogfun-dev-*").is_ok());
}

#[test]
fn a_node_that_is_still_starting_ends_with_dev_and_leaves_no_folder() {
    // Stands for a node that has no signal handler of FogFun yet, and that creates its directory late.
    const CARGO: &str = r#"#!/bin/sh
        [ "$1" = run ] || exit 0
        while [ "$1" != --data ]; do shift; done
        trap 'sleep 1; mkdir -p "$2/log"; touch ended; exit' TERM
        touch started
        for _ in $(seq 700); do sleep 0.1; done"#;
    let Some((mut user, _broker)) = user_with_broker() else { return };
    user.save("Cargo.toml", "");
    user.save("../bin/cargo", CARGO);
    user.run("chmod +x ../bin/cargo").unwrap();
    user.start_as(DRY_RUN);
    wait_until("the node starts", WAIT_MAX, || user.directory.join("started").exists());
    user.kill();
    wait_until("the node ends", WAIT_MAX, || user.directory.join("ended").exists());
    wait_until("the folder is gone", WAIT_MAX, || user.run("! ls ../fogfun-dev-*").is_ok());
}
