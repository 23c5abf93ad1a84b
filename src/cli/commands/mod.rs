//! One module for each command.

pub(crate) mod call;
pub(crate) mod check;
pub(crate) mod cluster;
#[cfg(feature = "tools")]
pub(crate) mod demo;
#[cfg(feature = "tools")]
pub(crate) mod deploy;
#[cfg(feature = "tools")]
pub(crate) mod dev;
pub(crate) mod dlq;
pub(crate) mod doctor;
#[cfg(feature = "flink")]
pub(crate) mod flink;
pub(crate) mod install;
#[cfg(feature = "tools")]
pub(crate) mod logs;
pub(crate) mod messages;
#[cfg(feature = "tools")]
pub(crate) mod new;
pub(crate) mod passwd;
#[cfg(feature = "tools")]
pub(crate) mod replay;
pub(crate) mod replica;
pub(crate) mod run;
#[cfg(feature = "flink")]
pub(crate) mod serve;
#[cfg(feature = "sim")]
pub(crate) mod sim;
pub(crate) mod sites;
pub(crate) mod snapshot;
pub(crate) mod state;
pub(crate) mod status;
pub(crate) mod timers;
pub(crate) mod top;
pub(crate) mod uninstall;
pub(crate) mod why;

use super::arguments::Command;
#[cfg(not(feature = "tools"))]
use super::node::excerpt;
use super::{Exit, Failure};
use crate::Module;

pub(super) fn run_command(command: Command, module: Module) -> Result<Exit, Failure> {
    match command {
        #[cfg(feature = "tools")]
        Command::New(new) => new::new(&new),
        #[cfg(feature = "tools")]
        Command::Dev(dev) => dev::dev(&module, &dev),
        Command::Run(run) => run::run(module, &run),
        Command::Replica(arguments) => replica::replica(module, &arguments),
        Command::Check(check) => check::check(module, &check),
        #[cfg(feature = "tools")]
        Command::Demo(demo) => demo::demo(&demo),
        Command::State(state) => state::state(state.command),
        Command::Call(arguments) => call::call(&arguments),
        Command::Dlq(dlq) => dlq::dlq(dlq.command),
        Command::Messages(messages) => messages::messages(messages.command),
        Command::Cluster(cluster) => cluster::cluster(&cluster.command),
        Command::Snapshot(snapshot) => snapshot::snapshot(&snapshot.command),
        #[cfg(feature = "flink")]
        Command::Flink(arguments) => flink::flink(module, &arguments.command),
        #[cfg(feature = "flink")]
        Command::Serve(serve) => serve::serve(module, &serve),
        Command::Status(status) => status::status(&status),
        #[cfg(feature = "tools")]
        Command::Logs(logs) => logs::logs(&logs),
        Command::Top(top) => top::top(&top),
        Command::Why(why) => why::why(why),
        #[cfg(feature = "tools")]
        Command::Replay(arguments) if arguments.on.is_some() || arguments.file.is_some() => {
            deploy::commands::adopt_variables(arguments.on.as_deref())
                .and_then(|()| replay::replay(module, &arguments))
        }
        #[cfg(feature = "tools")]
        Command::Replay(arguments) => replay::replay(module, &arguments),
        Command::Sites(arguments) => sites::sites(&arguments),
        Command::Timers(timers) => timers::timers(timers),
        Command::Doctor(doctor) => doctor::doctor(&module, &doctor),
        Command::Passwd(arguments) => passwd::passwd(&arguments),
        #[cfg(feature = "tools")]
        Command::Deploy(arguments) => deploy::commands::deploy(&arguments),
        Command::Install(install) => install::install(&install, &module.built_in()),
        Command::Uninstall(uninstall) => uninstall::uninstall(&uninstall),
        #[cfg(not(feature = "tools"))]
        Command::Replay(arguments) => excerpt::send(&arguments),
        #[cfg(not(feature = "tools"))]
        Command::New(_) | Command::Dev(_) | Command::Demo(_) | Command::Logs(_) | Command::Deploy(_) => {
            Err(Failure::without("tools"))
        }
        #[cfg(not(feature = "flink"))]
        Command::Flink(_) | Command::Serve(_) => Err(Failure::without("flink")),
        #[cfg(feature = "sim")]
        Command::Sim(arguments) => sim::sim(&arguments),
        #[cfg(not(feature = "sim"))]
        Command::Sim(_) => Err(Failure::usage(
            "this program was built without its simulator: `cargo run --profile simulator --features sim --bin fogfun -- sim`",
        )),
    }
}
