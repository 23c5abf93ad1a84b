//! Adds file and line to the panics of an application's code, so that a dead letter names them.
//!
//! Only the panic hook learns where a panic happened. It notes that for the thread, and a wrapper around each
//! function, router and operation raises the panic again with the location in its message.

use std::collections::VecDeque;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::{Arc, Mutex, Once, PoisonError};
use std::thread::{self, ThreadId};

use fogfun_core::function::router::{Downstream, Router};
use fogfun_core::function::{AsyncOperation, Context, FunctionError, StatefulFunction, panic_text};
use fogfun_core::value::TypedValue;
use fogfun_core::value::message::IngressRecord;
use fogfun_module::Module;

/// The most panic locations that are kept until the wrapper that catches the panic reads them. The limit is
/// needed because some threads have no such wrapper.
const PLACES_MAX: usize = 64;

/// The source location of each thread's last panic.
static PLACES: Mutex<VecDeque<(ThreadId, String)>> = Mutex::new(VecDeque::new());

/// Returns a module whose panic messages include file and line. The panic hook that was set before still
/// runs.
pub fn locate(module: Module) -> Module {
    static HOOK: Once = Once::new();
    HOOK.call_once(|| {
        let earlier_hook = std::panic::take_hook();
        std::panic::set_hook(Box::new(move |panic| {
            if let Some(place) = panic.location() {
                note_place(format!("{}, line {}", place.file(), place.line()));
            }
            earlier_hook(panic);
        }));
    });
    module
        .map_functions(|function| Box::new(WithPanicLocation(function)))
        .map_routers(|router| Box::new(WithPanicLocation(router)))
        .map_operations(|operation| Arc::new(WithPanicLocation(operation)))
}

fn note_place(place: String) {
    let thread = thread::current().id();
    let mut places = PLACES.lock().unwrap_or_else(PoisonError::into_inner);
    places.retain(|(other, _)| *other != thread);
    if places.len() == PLACES_MAX {
        places.pop_front();
    }
    places.push_back((thread, place));
}

fn take_place() -> Option<String> {
    let thread = thread::current().id();
    let mut places = PLACES.lock().unwrap_or_else(PoisonError::into_inner);
    let index = places.iter().position(|(other, _)| *other == thread)?;
    places.remove(index).map(|(_, place)| place)
}

#[inline]
fn located<T>(code: impl FnOnce() -> T) -> T {
    catch_unwind(AssertUnwindSafe(code)).unwrap_or_else(|panic| match take_place() {
        Some(place) => resume_unwind(Box::new(format!("{} ({place})", panic_text(&*panic)))),
        None => resume_unwind(panic),
    })
}

struct WithPanicLocation<T>(T);

impl StatefulFunction for WithPanicLocation<Box<dyn StatefulFunction>> {
    fn invoke(&mut self, context: &mut Context<'_>, message: &TypedValue) -> Result<(), FunctionError> {
        located(|| self.0.invoke(context, message))
    }
}

impl Router for WithPanicLocation<Box<dyn Router>> {
    fn route(
        &mut self,
        record: &IngressRecord,
        downstream: &mut Downstream<'_>,
    ) -> Result<(), FunctionError> {
        located(|| self.0.route(record, downstream))
    }
}

impl AsyncOperation for WithPanicLocation<Arc<dyn AsyncOperation>> {
    fn run(&self, request: &TypedValue) -> Result<TypedValue, FunctionError> {
        located(|| self.0.run(request))
    }
}
