//! The command `flink files`: creates the topics, writes Flink's files, and says what to do next.

use std::fs;
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use fogfun_core::admin::{FlinkStatus, FlinkStep, Status};
use fogfun_disk::files::read_small_text;
use fogfun_flink::files::{self, MODULE, ServeSettings};
use fogfun_flink::{FlinkApplication, IngressEgressMode, next_name, topics};
use fogfun_host::connections::probe;
use fogfun_kafka::config::KafkaConfig;
use fogfun_kafka::{ClusterProbe, NewTopic, PreparedTopic, TopicSetupError};
use fogfun_process::clock::wall_ms;
use fogfun_process::platform::platform;

use super::{active, gateway, print_differences};
use crate::Module;
use crate::cli::application::load::{is_this_machine, run_of_node};
use crate::cli::arguments::FlinkFiles;
use crate::cli::node::data::with_data;
use crate::cli::node::launch::{LaunchSettings, as_node};
use crate::cli::{Exit, Failure, print};
use crate::loading::link_functions;
use crate::loading::module_file::ModuleFile;

pub(super) fn write(module: Module, arguments: &FlinkFiles) -> Result<Exit, Failure> {
    let FlinkFiles { directory, functions, again, data, .. } = arguments;
    if directory.is_file() {
        return Err(Failure::usage(format!(
            "{} is a file: the first argument must be a directory",
            directory.display()
        )));
    }

    let source = ModuleSource::find(&module, arguments);
    let mut deployment = source.read(|| source.deployment(module))?;

    let mut url = "http://functions:8000".to_owned();
    let mut offset_ms = 0;
    let mut steps = vec![start_step(directory)];
    let mut has_left = false;
    if let IngressEgressMode::Node(config) = &deployment.edge {
        url.clone_from(&config.functions);
        let status = active(data).map_err(|Failure(exit, text)| {
            Failure(exit, format!("{text}. The files need the running node's clock: check `--data`"))
        })?;
        let flink = gateway(&status)?;
        deployment = under_name_of_attempt(deployment, flink, arguments)?;
        check_directory(directory, &deployment)?;
        offset_ms = clock_offset(&status, data, directory)?;
        steps = next_steps(flink, &deployment.name, arguments);
        has_left = flink.has_left();
    } else if *again {
        return Err(Failure::usage("--again prepares a move, but the module has no document for Flink"));
    } else {
        check_directory(directory, &deployment)?;
    }

    let url = functions.as_deref().unwrap_or(&url);
    let texts = source.read(|| source.texts(&deployment, url, offset_ms))?;
    let missing = source.read(|| prepare_topics(&deployment))?;
    if has_left && texts.iter().all(|(name, text)| stays_as_it_is(directory, name, text)) {
        steps.clear();
    }

    for (name, text) in texts {
        write_file(directory, name, &text)?;
    }

    if let IngressEgressMode::Node(_) = deployment.edge {
        print_differences();
    }
    print_advice(&deployment, url, &missing, &steps);
    Ok(Exit::Done)
}

/// Where the module comes from.
struct ModuleSource<'a> {
    /// `None` for the module that is built into this program.
    path: Option<PathBuf>,
    /// How the node was started, if the module is the running node's.
    launch: Option<LaunchSettings>,
    data: &'a Path,
}

impl<'a> ModuleSource<'a> {
    /// Uses the module from the command line, or else the running node's if that configures a move to Flink.
    fn find(module: &Module, arguments: &'a FlinkFiles) -> Self {
        let data = &arguments.data;
        let default = if module.embeds_specification() { None } else { Some(PathBuf::from("module.yaml")) };
        let is_of_node = arguments.module.is_none() && active(data).is_ok_and(|it| it.flink().is_some());
        let node = if is_of_node { run_of_node(data) } else { None };
        let Some((launch, run)) = node else {
            return Self { path: arguments.module.clone().or(default), launch: None, data };
        };
        let path = run.module.or(default).map(|path| launch.path(&path));
        if let Some(path) = &path {
            print(&format!("using {}, as the node does", path.display()));
        }
        Self { path, launch: Some(launch), data }
    }

    /// Runs `work`, which reads the module or its secrets. If the module is the running node's, `work` runs
    /// with the permissions of that node's user.
    fn read<T: Send>(&self, work: impl FnOnce() -> Result<T, Failure> + Send) -> Result<T, Failure> {
        if self.launch.is_none() {
            return work();
        }
        let remedy = platform().remedy_to_ask();
        let refusal =
            format!("cannot read the node's module as the node's user: name the module, or {remedy}");
        as_node(self.data, work).unwrap_or_else(|| Err(refusal.into()))
    }

    fn deployment(&self, module: Module) -> Result<FlinkApplication, Failure> {
        let variable = |name: &str| match &self.launch {
            Some(launch) => launch.variable(name),
            None => std::env::var(name).ok(),
        };
        let file = ModuleFile::read(&module.built_in(), self.path.as_deref())?;
        let wiring = if self.launch.is_some() { file.recall(self.data)? } else { file.ask()? };
        let (name, text) = file.with(&wiring);
        Ok(link_functions(module, &name, &text, &variable)?.deployment()?)
    }

    /// Returns each file's name and text.
    fn texts(
        &self,
        deployment: &FlinkApplication,
        url: &str,
        offset_ms: i64,
    ) -> Result<Vec<(&'static str, String)>, Failure> {
        let program = std::env::current_exe().unwrap_or_else(|_| PathBuf::from("fogfun"));
        let module =
            self.path.as_ref().map(|path| std::path::absolute(path).unwrap_or_else(|_| path.clone()));
        let serving = ServeSettings { url, program: &program, module: module.as_deref() };
        let read = |path: &Path| {
            read_small_text(path).map_err(|error| io::Error::other(format!("{}: {error}", path.display())))
        };
        Ok(files::files(deployment, &serving, offset_ms, &read)?)
    }
}

/// Checks that the Flink deployment has the `name` that the running node uses, and returns it. With `--again`
/// it gets the next name instead, for a new attempt to move.
fn under_name_of_attempt(
    deployment: FlinkApplication,
    flink: &FlinkStatus,
    arguments: &FlinkFiles,
) -> Result<FlinkApplication, Failure> {
    let problem = match (arguments.again, flink.is_here()) {
        (true, true) => return Ok(deployment.named(&next_name(&flink.name))),
        (true, false) if flink.has_left() => {
            "the application has already moved to Flink, so --again is not needed".to_owned()
        }
        (true, false) => "a move is under way: cancel it first with `fogfun flink move --cancel`".to_owned(),
        (false, _) if flink.name == deployment.name => return Ok(deployment),
        (false, _) => {
            format!(
                "the `name` for Flink is `{}` on the running node, but `{}` in this module",
                flink.name, deployment.name
            )
        }
    };
    Err(problem.into())
}

/// Refuses a directory with the files of another job, because its checkpoints belong to that job.
fn check_directory(directory: &Path, deployment: &FlinkApplication) -> Result<(), Failure> {
    let own = format!("fogfun/{}\"", deployment.own_topic());
    if read_small_text(&directory.join(MODULE)).is_ok_and(|before| !before.contains(&own)) {
        let directory = directory.display();
        return Err(
            format!("{directory} contains the files of another `name`: choose a new directory").into()
        );
    }
    Ok(())
}

/// Creates or checks the Kafka topics that FogFun adds for Flink. Returns all topics that Flink needs, and
/// that are not known to exist.
fn prepare_topics(deployment: &FlinkApplication) -> Result<Vec<String>, Failure> {
    let mut missing = files::topics(deployment);
    for (name, config) in topics::own(deployment) {
        match prepare_topic(&config, topics::WANTED) {
            Ok(topic) => {
                topics::judge(&name, &topic)?.iter().for_each(|line| print(line));
                missing.retain(|other| *other != name);
            }
            Err(why) => print(&format!("could not create or check the topic {name}: {why}")),
        }
    }
    Ok(missing)
}

/// Whether `flink files` would leave this file unchanged. Only Flink's module file is ever overwritten.
fn stays_as_it_is(directory: &Path, name: &str, text: &str) -> bool {
    let path = directory.join(name);
    if name == MODULE { read_small_text(&path).is_ok_and(|before| before == text) } else { path.exists() }
}

fn write_file(directory: &Path, name: &str, text: &str) -> Result<(), Failure> {
    let path = directory.join(name);
    if name != MODULE && path.exists() {
        let differs = ", which differs from what would be written now: check its addresses, or remove it and \
            run this again";
        let is_same = read_small_text(&path).is_ok_and(|kept| kept == text);
        print(&format!("kept {}{}", path.display(), if is_same { "" } else { differs }));
        return Ok(());
    }
    // Only its owner may read Flink's module file, because it may contain Kafka's password.
    let mode =
        [(MODULE, 0o600), (".sh", 0o755)].iter().find(|it| name.ends_with(it.0)).map_or(0o644, |it| it.1);
    let mut options = fs::File::options();
    fs::create_dir_all(directory)
        .and_then(|()| options.write(true).create(true).truncate(true).mode(mode).open(&path))
        .and_then(|mut file| file.write_all(text.as_bytes()))
        .map_err(|error| format!("{}: {error}", path.display()))?;
    print(&format!("wrote {}", path.display()));
    Ok(())
}

/// Returns the steps that remain for the user. `name` is the deployment's name in the new files.
fn next_steps(flink: &FlinkStatus, name: &str, arguments: &FlinkFiles) -> Vec<String> {
    let start = start_step(&arguments.directory);
    let order = format!("Run `{}`.", with_data("fogfun flink move", &arguments.data));
    match flink.step {
        _ if arguments.again => vec![
            format!(
                "Stop the job `{}` and its `serve`, for example with Ctrl-C in its start.sh.",
                flink.name
            ),
            format!("In module.yaml, change `name: {}` to `name: {name}`, on every board.", flink.name),
            "Restart the node, on every board.".to_owned(),
            start,
            order,
        ],
        FlinkStep::Here if flink.has_missed_move => {
            vec!["This `name` was already used for a move: see `fogfun status`.".to_owned()]
        }
        FlinkStep::Here => vec![start, order],
        FlinkStep::Check => vec![format!("{start} Use these files; the move waits for them.")],
        _ => vec!["Restart Flink from its newest checkpoint, as start.sh does.".to_owned()],
    }
}

fn start_step(directory: &Path) -> String {
    let script = directory.join("start.sh");
    let script = script.display();
    format!("Run `{script} fetch` once, and then `{script}`, which runs Flink and `serve`.")
}

fn print_advice(deployment: &FlinkApplication, url: &str, missing: &[String], steps: &[String]) {
    let places =
        [url.split('/').nth(2).unwrap_or_default(), &topics::own_cluster(deployment).bootstrap[0].host];
    if let Some(place) = places.into_iter().find(|place| is_this_machine(place)) {
        print(&format!(
            "Flink must run on this machine, and not in compose.yaml's containers, to reach {place}."
        ));
    }
    if !missing.is_empty() {
        print(&format!("The topics {} must exist: see create-topics.sh.", missing.join(", ")));
    }
    print(if steps.is_empty() { "No file has changed, so Flink can keep running." } else { "Next:" });
    steps.iter().zip(1..).for_each(|(step, number)| print(&format!("{number}. {step}")));
}

/// Returns Unix time minus runtime time. The functions' runtime time on Flink continues from the node's.
fn clock_offset(status: &Status, data: &Path, directory: &Path) -> Result<i64, Failure> {
    if ["here", "check"].contains(&gateway(status)?.step.as_str()) {
        return measure_offset(wall_ms, || Ok(active(data)?.node.runtime_ms));
    }
    // Reuses the old clock offset. The node's clock may have fallen behind while its board was off, and the
    // functions' time must not go back.
    let path = directory.join(MODULE);
    let before = read_small_text(&path).ok().and_then(|text| files::offset_in(&text));
    let lost = format!(
        "{}: not found. After a move, the new files need the clock offset from this file: copy it here from \
         Flink's machine",
        path.display()
    );
    Ok(before.ok_or(lost)?)
}

/// Returns Unix time minus runtime time. The node's answer may be delayed, so the fastest of several readings
/// is used. The wall clock is read first: the remaining error then never sets the functions' time back.
fn measure_offset(
    wall_ms: impl Fn() -> u64,
    runtime_ms: impl Fn() -> Result<u64, Failure>,
) -> Result<i64, Failure> {
    let mut quickest_ms = u64::MAX;
    let mut offset_ms = 0;
    for _ in 0..CLOCK_READINGS {
        let asked_ms = wall_ms();
        let answer_ms = runtime_ms()?;
        let took_ms = wall_ms().abs_diff(asked_ms);
        if took_ms < quickest_ms {
            quickest_ms = took_ms;
            offset_ms = asked_ms.cast_signed() - answer_ms.cast_signed();
        }
    }
    Ok(offset_ms)
}

/// How many times the node's clock is read to measure its offset.
const CLOCK_READINGS: usize = 5;

/// Creates the topic of an egress if it is missing, and otherwise finds out how it is set up.
fn prepare_topic(config: &Arc<KafkaConfig>, wanted: NewTopic) -> Result<PreparedTopic, TopicSetupError> {
    let mut preparation = ClusterProbe::new(Arc::clone(config), fastrand::u64(..)).with_topic(wanted);
    probe::run(&mut preparation);
    preparation.finish_topic()
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;

    #[test]
    fn a_late_answer_of_the_node_does_not_shift_the_time_on_flink() {
        let runtime_ms = Cell::new(0);
        let wall_ms = || 1_000_000 + runtime_ms.get();
        // The first request and its answer are each held up for 3 s.
        let ask = || {
            let delay_ms = if runtime_ms.get() == 0 { 3_000 } else { 0 };
            let answer_ms = runtime_ms.get() + delay_ms;
            runtime_ms.set(answer_ms + delay_ms);
            Ok(answer_ms)
        };
        assert_eq!(measure_offset(wall_ms, ask).ok(), Some(1_000_000));
    }
}
