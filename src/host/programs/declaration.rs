//! Asks a program what it declares for a function, and checks a rename of a state or function type against
//! that.

use fogfun_core::admin::{NameCheck, Rename};
use fogfun_core::remote::call::{CallAttempt, CallKind, CallNumber, EndpointIndex};
use fogfun_core::remote::declaration::FunctionDeclaration;
use fogfun_core::remote::outcome::{AttemptResult, judge};
use fogfun_core::value::{Address, TypeName};
use fogfun_core::wiring::{FunctionBinding, Wiring};
use fogfun_module::Application;

use super::ProgramRunner;

/// Asks the program whether its code declares the new name of `rename`. The check always passes for a
/// function that is not in a program which the node starts.
pub async fn check_name(application: &Application, programs: &ProgramRunner, rename: &Rename) -> NameCheck {
    if let Some(function_type) = rename.present_type()
        && application.is_in_program(&function_type)
        && let Some(FunctionBinding::Remote(endpoint)) = application.binding(&function_type)
        && let Some(call) = declaration_call(application, endpoint, function_type)
    {
        let outcome = programs.perform(&call).await;
        return judge_name(rename, &judge(&outcome, &application.endpoints[endpoint.0].retry));
    }
    NameCheck::Passed
}

/// The call that a program answers with a [`FunctionDeclaration`].
pub(crate) fn declaration_call(
    application: &Application,
    endpoint: EndpointIndex,
    function_type: TypeName,
) -> Option<CallAttempt> {
    let url = application.endpoints[endpoint.0].url.url(&function_type)?;
    let body = FunctionDeclaration::request(&Address::new(function_type, "check").ok()?);
    Some(CallAttempt {
        number: CallNumber(0),
        endpoint,
        url,
        body,
        kind: CallKind::Probe,
        reply_bytes_max: None,
        is_extra: false,
    })
}

fn judge_name(rename: &Rename, result: &AttemptResult) -> NameCheck {
    let has_name = match result {
        Ok(reply) => match FunctionDeclaration::decode(&reply.body) {
            Some(FunctionDeclaration::States(names)) => rename.name.is_none() || names.contains(&rename.to),
            Some(FunctionDeclaration::NotServed) => false,
            None => true,
        },
        // An SDK answers with an error if it lacks the function.
        Err(failure) if failure.kind.has_response() => false,
        Err(_) => return NameCheck::Unanswered,
    };
    if has_name { NameCheck::Passed } else { NameCheck::Failed }
}
