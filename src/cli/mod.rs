//! The command line: parses the arguments, runs a command, and turns its result into an exit code.
//!
//! `commands` has one entry for each command. What several of them share is in `application`, `node` and
//! `display`.

#![cfg_attr(
    not(all(feature = "flink", feature = "tools")),
    allow(
        dead_code,
        reason = "some options and functions are used only by commands that this build leaves out"
    )
)]

mod application;
mod arguments;
mod bare_names;
mod commands;
mod display;
mod help;
mod node;

use std::error::Error;
use std::process::ExitCode;

use fogfun_core::support::DataFeatures;
use fogfun_host::compute::helper::{self, HELPER_COMMAND};
use fogfun_host::programs::shim::{SHIM_COMMAND, shim};
use fogfun_process::logger::printable;

use self::application::cargo;
#[cfg(feature = "tools")]
use self::application::environment;
use self::commands::run_command;
#[cfg(feature = "tools")]
use self::commands::{demo, deploy};
use self::display::terminal;
use self::node::{addresses, data};
use crate::Module;

/// How a command ended; the process's exit code.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub(crate) enum Exit {
    Done = 0,
    Failed = 1,
    Usage = 2,
    NotFound = 3,
    /// The node is degraded: storage lost epochs, and the operator has not accepted the loss.
    Degraded = 4,
    Interrupted = 130,
}

/// The exit code and error message of a failed command.
#[derive(Debug)]
pub(crate) struct Failure(pub(crate) Exit, pub(crate) String);

impl Failure {
    fn usage(text: impl Into<String>) -> Self {
        Self(Exit::Usage, text.into())
    }

    #[cfg(not(all(feature = "flink", feature = "tools")))]
    fn without(feature: &str) -> Self {
        Self::usage(fogfun_core::admin::wording::lacks_feature(feature))
    }
}

/// Lets `?` fail a command with any error, or with a text.
impl<E: Into<Box<dyn Error>>> From<E> for Failure {
    fn from(error: E) -> Self {
        Self(Exit::Failed, error.into().to_string())
    }
}

/// Runs the complete command line with the functions of `module`, and returns the exit code for `main`.
///
/// `docs/reference/commands.md` lists the commands.
pub fn run(module: Module) -> ExitCode {
    run_as(BinaryKind::OfUser, module)
}

/// The `main` of the stock binary.
#[doc(hidden)]
pub fn run_stock() -> ExitCode {
    run_as(BinaryKind::Stock, Module::new())
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum BinaryKind {
    Stock,
    OfUser,
}

fn run_as(binary: BinaryKind, module: Module) -> ExitCode {
    fogfun_process::logger::install();
    fogfun_process::open_files::raise_limit();
    let module = fogfun_host::panics::locate(module);
    let arguments: Vec<String> =
        std::env::args_os().map(|argument| argument.to_string_lossy().into_owned()).collect();
    ExitCode::from(main(binary, module, &arguments) as u8)
}

fn main(binary: BinaryKind, module: Module, arguments: &[String]) -> Exit {
    let arguments: Vec<&str> = arguments.iter().map(String::as_str).collect();
    let (program, rest) = arguments.split_first().map_or(("fogfun", &[][..]), |(first, rest)| (*first, rest));

    // FogFun itself runs these hidden commands, which the parser of the command line does not know.
    #[cfg(feature = "tools")]
    if let Some((&demo::NODE_COMMAND, rest)) = rest.split_first() {
        return ended(demo::node(rest));
    }
    if let Some((&SHIM_COMMAND, words)) = rest.split_first() {
        return ended(shim(words).map(|()| Exit::Done).map_err(Failure::from));
    }
    if rest == [HELPER_COMMAND] {
        let failed = |error| format!("a helper process cannot start: {error}").into();
        return ended(helper::serve(module).map(|()| Exit::Done).map_err(failed));
    }
    if rest == [cargo::OBJECTS_COMMAND] {
        if let Some(objects) = module.built_in().objects {
            print(&format!("{}{objects}", cargo::DESCRIPTION_MARK));
        }
        return Exit::Done;
    }
    if rest == [FORMATS_COMMAND] {
        print(&format!("{VERSION} features {}", DataFeatures::ALL.0));
        return Exit::Done;
    }

    let name = std::path::Path::new(program).file_name().and_then(|name| name.to_str()).unwrap_or("fogfun");
    if let ["--version" | "-V"] = rest {
        print(VERSION);
        return Exit::Done;
    }

    let rest = &addresses::with_address_split(rest)[..];
    #[cfg(feature = "tools")]
    if let Some((board, words)) = deploy::on::split(rest) {
        return ended(deploy::commands::run_on(board, &words));
    }
    #[cfg(not(feature = "tools"))]
    if rest.contains(&"--on") && help::parse(name, rest).is_err() {
        return ended(Err(Failure::without("tools")));
    }

    let mut top = match help::parse(name, rest) {
        Ok(top) => top,
        Err(argh::EarlyExit { output, status: Ok(()) }) => {
            print(&output);
            return Exit::Done;
        }
        Err(argh::EarlyExit { output, status: Err(()) }) => {
            print_error(&output);
            return Exit::Usage;
        }
    };

    // This comes before cargo starts an application, so that its `main` has the variable from the start.
    #[cfg(feature = "tools")]
    if let Err(error) = environment::mark_dry_run(&top.command) {
        return ended(Err(format!("cannot restart this program for a dry run: {error}").into()));
    }
    if binary == BinaryKind::Stock
        && let Err(why) = cargo::pass_on(&top.command, rest)
    {
        return ended(Err(why.into()));
    }
    if !rest.contains(&"--data") {
        match data::choose(&mut top.command, data::OF_SERVICE.as_ref()) {
            Ok(Some(note)) => print_error(&note),
            Ok(None) => {}
            Err(failure) => return ended(Err(failure)),
        }
    }
    if let Err(failure) = bare_names::complete(&mut top.command) {
        return ended(Err(failure));
    }

    let directory = data::directory_of(&mut top.command);
    ended(run_command(top.command, module).map_err(|Failure(exit, text)| match directory {
        Some(directory) => Failure(exit, data::with_data_in(&text, &directory)),
        None => Failure(exit, text),
    }))
}

fn ended(done: Result<Exit, Failure>) -> Exit {
    done.unwrap_or_else(|Failure(exit, text)| {
        print_error(&text);
        exit
    })
}

/// Prints a line to standard output, with control characters escaped.
pub(crate) fn print(text: &str) {
    terminal::put(&format!("{}\n", printable(text.trim_end(), LAYOUT)));
}

fn print_error(text: &str) {
    use std::io::Write;
    let _closed = writeln!(std::io::stderr(), "{}", printable(text.trim_end(), LAYOUT));
}

/// Control characters that are printed unescaped.
const LAYOUT: &[char] = &['\n', '\t'];

const VERSION: &str = concat!("fogfun ", env!("CARGO_PKG_VERSION"), env!("FOGFUN_VERSION_SUFFIX"));
/// The hidden command by which `deploy` finds out whether two programs read each other's data.
const FORMATS_COMMAND: &str = "describe-formats";
