//! Starts the programs of a module once, without a node, to see whether they serve the functions that the
//! module sends records to.

use std::os::unix::fs::DirBuilderExt;
use std::path::Path;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;
use std::{fs, iter};

use fogfun_core::admin::{NameCheck, Rename};
use fogfun_core::remote::call::{CallAttempt, CallKind, CallNumber, CallOutcome};
use fogfun_core::remote::config::UrlTemplate;
use fogfun_core::remote::outcome::judge;
use fogfun_core::remote::request::encode_request;
use fogfun_core::value::Address;
use fogfun_core::wiring::FunctionBinding;
use fogfun_core::wiring::Wiring;
use fogfun_disk::files::PathError;
use fogfun_host::connections::timeout::timeout;
use fogfun_host::event::ShellEvent;
use fogfun_host::programs::declaration::check_name;
use fogfun_host::programs::{ProgramRunner, ProgramStartError, SupervisorRole, role_of};
use fogfun_module::Application;
use fogfun_process::inbox::Inbox;
use fogfun_process::runtime;
use smol::LocalExecutor;

/// How long a program may take to accept calls. Chosen: ample for large imports on a small board, and half of
/// the service's `TimeoutStartSec`.
const START_TIMEOUT: Duration = Duration::from_secs(60);

/// Starts all programs, checks that they know the module's target functions and the new names in its renames,
/// and stops them again. No function runs.
pub(crate) fn try_programs(application: &Application) -> Result<(), ProgramsError> {
    with_programs(application, role_of(application), &Arc::default(), |executor, programs| {
        let check = async {
            programs.all_serve().await?;
            probe_targets(application, programs).await?;
            probe_renames(application, programs).await
        };
        smol::block_on(executor.run(timeout(START_TIMEOUT, check))).unwrap_or_else(|| Err(hanging(programs)))
    })
}

/// Runs the programs while `work` lasts, with their sockets in a temporary directory.
pub(crate) fn with_programs<T, E: From<PathError>>(
    application: &Application,
    role: SupervisorRole,
    inbox: &Arc<Inbox<ShellEvent>>,
    work: impl FnOnce(&Rc<LocalExecutor<'static>>, &Rc<ProgramRunner>) -> Result<T, E>,
) -> Result<T, E> {
    let sockets = std::env::temp_dir().join(format!("fogfun-{:08x}", fastrand::u32(..)));
    with_programs_in(&sockets, application, role, inbox, work)
}

/// Like [`with_programs`], in a directory that this creates and removes.
pub(crate) fn with_programs_in<T, E: From<PathError>>(
    sockets: &Path,
    application: &Application,
    role: SupervisorRole,
    inbox: &Arc<Inbox<ShellEvent>>,
    work: impl FnOnce(&Rc<LocalExecutor<'static>>, &Rc<ProgramRunner>) -> Result<T, E>,
) -> Result<T, E> {
    let created = fs::DirBuilder::new().mode(0o700).create(sockets);
    created.map_err(PathError::at(sockets))?;
    let executor = Rc::new(LocalExecutor::new());
    let programs = ProgramRunner::start(application, role, Some(sockets), &executor, inbox);
    let outcome = work(&executor, &programs);
    programs.end(&executor);
    for directory in [&runtime::directory(sockets), sockets] {
        let _left_behind = fs::remove_dir_all(directory);
    }
    outcome
}

fn hanging(programs: &ProgramRunner) -> ProgramsError {
    let name = programs.first_not_serving().map_or_else(|| "a program".to_owned(), |it| format!("`{it}`"));
    ProgramsError::Hangs { name }
}

async fn probe_renames(application: &Application, programs: &ProgramRunner) -> Result<(), ProgramsError> {
    for rename in application.renames() {
        if check_name(application, programs, &rename).await == NameCheck::Failed {
            return Err(ProgramsError::NameMismatch(rename));
        }
    }
    Ok(())
}

/// Sends a request without messages for each target in a program. An SDK refuses it if it lacks the function.
async fn probe_targets(application: &Application, programs: &ProgramRunner) -> Result<(), ProgramsError> {
    for target in application.target_functions() {
        let Some(FunctionBinding::Remote(endpoint)) = application.binding(&target) else { continue };
        let config = &application.endpoints[endpoint.0];
        let (UrlTemplate::Program(program), Some(url), Ok(address)) =
            (&config.url, config.url.url(&target), Address::new(target.clone(), "check"))
        else {
            continue;
        };

        let body = encode_request(&address, iter::empty(), iter::empty());
        let call = CallAttempt {
            number: CallNumber(0),
            endpoint,
            url,
            body,
            kind: CallKind::Probe,
            reply_bytes_max: None,
            is_extra: false,
        };
        let outcome = programs.perform(&call).await;

        let why = match judge(&outcome, &config.retry) {
            Ok(_) => continue,
            // An HTTP status such as 503 does not show that the function is missing, so the check passes.
            Err(failure) if failure.kind.is_down() && matches!(outcome, CallOutcome::Answered { .. }) => {
                continue;
            }
            Err(failure) => failure.text,
        };
        return Err(ProgramsError::TargetUnserved {
            program: program.to_string(),
            target: target.to_string(),
            why,
        });
    }
    Ok(())
}

/// Why the programs of a module do not serve the functions that it sends records to.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ProgramsError {
    #[error(transparent)]
    Sockets(#[from] PathError),
    #[error(transparent)]
    NotStarted(#[from] ProgramStartError),
    #[error("{}; use the same new name in module.yaml and in the code", .0.mismatch())]
    NameMismatch(Rename),
    #[error(
        "{name} does not accept calls after {START_TIMEOUT:?}; look for code that waits before the server \
         starts, such as a loop or a call to the network before `fogfun.serve`"
    )]
    Hangs { name: String },
    #[error("`{program}` does not serve the target `{target}`; does it bind that name? {why}")]
    TargetUnserved { program: String, target: String, why: String },
}
