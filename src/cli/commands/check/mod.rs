//! The command `check`: validates a module and its code without a node, and lists what they declare.

mod classes;
mod describe;
mod harness;

use fogfun_core::admin::CertificateStatus;
use fogfun_core::connector::ConnectorRole;
use fogfun_host::connections::tls;
use fogfun_module::{Application, Specification};
use fogfun_mqtt::config::IDENTITY;
use fogfun_process::clock::wall_ms;
use fogfun_schedule::SchedulesConfig;
use fogfun_schedule::rule::ScheduleRule;

use self::classes::class_lines;
use self::describe::describe;
use self::harness::{read_wiring, serve_harness};
use super::state::suspected_renames;
use crate::cli::application::load::{module_text, print_warnings};
use crate::cli::application::start_check::try_programs;
use crate::cli::arguments::Check;
use crate::cli::{Exit, Failure, print, print_error};
use crate::loading::link;
use crate::loading::module_file::{ModuleFile, OBJECTS_MARK};
use crate::loading::review::Review;
use crate::{Module, loading};

pub(crate) fn check(module: Module, arguments: &Check) -> Result<Exit, Failure> {
    if arguments.translate {
        let (name, text) = module_text(&module.built_in(), arguments.module.as_deref())?;
        print(&fogfun_module::translate(&name, &text).map_err(|errors| errors.to_string())?);
        return Ok(Exit::Done);
    }

    let board = loading::board::load(&arguments.board)?;
    let file = ModuleFile::read(&module.built_in(), arguments.module.as_deref())?;
    let describes = arguments.describe || arguments.ticks.is_some();
    let serves_harness = describes && std::env::var_os("FOGFUN_HARNESS").is_some();
    let given_wiring = if serves_harness { read_wiring()? } else { None };
    let review = match given_wiring {
        Some(wiring) => Review { wiring, ..Review::default() },
        _ if describes => Review { wiring: file.ask()?, ..Review::default() },
        _ => accept(file.review(&arguments.data)?)?,
    };

    if arguments.wiring {
        return print_wiring(&file, &review);
    }

    let (name, text) = file.with(&review.wiring);
    if describes {
        // Parses the module without reading its password files, which a machine that only runs tests lacks.
        let parsed = Specification::parse(&name, &text, &|name: &str| std::env::var(name).ok());
        let parsed =
            parsed.and_then(|parsed| parsed.with_board(&board)).map_err(|errors| errors.to_string())?;
        print(&describe(&parsed, arguments.ticks.as_ref()).to_string());
        if serves_harness {
            serve_harness(&parsed)?;
        }
        return Ok(Exit::Done);
    }

    suspected_renames::check(&review, &arguments.data)?;
    let application = link(module, &name, &text, &board, None)?;
    print_warnings(&application, &review);
    check_tls(&application)?;
    if arguments.start {
        try_programs(&application)?;
    }

    print(&format!("valid: {name}"));
    print_contents(&application, &review);
    for obstacle in &application.flink_incompatibilities {
        print(&format!("It cannot move to Flink: {obstacle}"));
    }
    print_next_ticks(&application);

    if !arguments.start
        && file.app.is_none()
        && application.endpoints.iter().any(|endpoint| endpoint.is_program())
    {
        print(
            "Your code was not checked. `fogfun check --start` also starts it and looks for its functions.",
        );
    }
    if application.endpoints.iter().any(|endpoint| !endpoint.is_program()) {
        print("Functions behind a URL were not called, so their names and code are not checked.");
    }
    Ok(Exit::Done)
}

fn print_wiring(file: &ModuleFile, review: &Review) -> Result<Exit, Failure> {
    if !file.has_wiring() {
        return Err(format!("{} names no Python application", file.name).into());
    }
    let wiring = file.whole_wiring(&review.wiring);
    print(file.own_documents.documents(wiring.trim_start_matches(OBJECTS_MARK)).trim_end());
    Ok(Exit::Done)
}

/// Loads each certificate and key, and warns of certificates that expire soon or have expired.
fn check_tls(application: &Application) -> Result<(), Failure> {
    let connectors = application.connectors();
    let connectors = connectors.iter().map(|config| (config.name().as_str(), config.tls_files()));
    let metrics = application.metrics.iter().map(|metrics| ("metrics", metrics.broker.tls.as_ref()));
    let endpoints = application.endpoints.iter().map(|endpoint| {
        (
            "an endpoint",
            Some(&endpoint.transport.tls).filter(|files| files.ca.is_some() || files.client.is_some()),
        )
    });
    for (name, files) in connectors.chain(metrics).chain(endpoints) {
        files.map(tls::config).transpose().map_err(|error| format!("{name}: {error}"))?;
    }
    if let Some(tls) = application.listener.as_ref().and_then(|listener| listener.tls.as_ref()) {
        fogfun_host::connections::listener::server_config(tls)
            .map_err(|error| format!("the listener: {error}"))?;
    }

    for certificate in tls::expiry::read(&application.certificate_files()) {
        if let Some(warning) = certificate.warning(wall_ms()) {
            print_error(&format!("warning: {warning}. {}", CertificateStatus::ADVICE));
        }
    }
    Ok(())
}

/// Prints the warnings about the code, such as the effect of edits on stored data. Fails if a method is
/// marked to receive an input but can never be called.
fn accept(review: Review) -> Result<Review, Failure> {
    review.warnings().for_each(|warning| print_error(&format!("warning: {warning}")));
    if review.unserved.is_empty() { Ok(review) } else { Err(review.unserved.join("\n").into()) }
}

/// Prints the ingresses, egresses and functions under the names that their author has given them.
fn print_contents(application: &Application, review: &Review) {
    let list = |names: Vec<String>| if names.is_empty() { "none".to_owned() } else { names.join(", ") };
    let declared = application.connectors().into_iter().filter(|it| it.role() != ConnectorRole::SharedOutbox);
    let connectors = declared.map(|config| config.name().to_string()).collect();
    print(&format!("Ingresses and egresses: {}", list(connectors)));
    let namespaces = application.namespaces().map(|namespace| format!("{namespace}/*"));
    let functions = application.function_types().map(ToString::to_string).chain(namespaces).collect();
    print(&format!("Functions: {}", list(functions)));
    for line in class_lines(application, review.declarations.as_deref().unwrap_or_default()) {
        print(&line);
    }
    for session in application.sessions().filter(|session| !session.client_id.contains(IDENTITY)) {
        if let Some(broker) = session.broker_name() {
            let whose = if session.shared.is_some() { "the shared session" } else { session.name.as_str() };
            print(&format!("At the broker `{broker}`, {whose} has the client id {}", session.client_id));
        }
    }
}

/// Prints the next three times of each schedule.
fn print_next_ticks(application: &Application) {
    for (_, config) in application.connectors_of_kind::<SchedulesConfig>() {
        for schedule in &config.schedules {
            let next = |after_ms: &u64| schedule.rule.next(*after_ms, &config.zone);
            let times = std::iter::successors(next(&wall_ms()), next).take(3);
            let times = match times.map(|time_ms| config.zone.format(time_ms)).collect::<Vec<_>>().join(", ")
            {
                _ if matches!(schedule.rule, ScheduleRule::Start) => "at each start".to_owned(),
                none if none.is_empty() => "never again".to_owned(),
                times => times,
            };
            print(&format!("{} `{}`: {times}", config.name, schedule.name));
        }
    }
}
