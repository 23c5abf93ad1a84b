//! The macros for Rust objects, `#[derive(State)]` and `#[function]`. They generate code that lists an
//! object's fields and methods, and passes arguments to a method.
//!
//! All behaviour is in the crate `fogfun-objects`. Generated code has the span of the user's code that it
//! stands for, so that the compiler's errors point there.

mod attributes;
mod function;
mod method;
mod reducers;
mod state;

use proc_macro::TokenStream;
use syn::{Error, parse_macro_input};

/// Stores each field of a struct as a state. The struct must also implement `Default`.
///
/// | attribute of a field | meaning |
/// |---|---|
/// | `#[stored("count")]` | the name of its state, for a field that was renamed |
/// | `#[publish("room/{id}/celsius")]` | each change is published, retained |
/// | `#[publish("room/{id}/target", settable)]` | a record on `room/{id}/target/set` also assigns the field |
/// | `#[home_assistant(unit = "°C")]` | the published field is a Home Assistant entity |
#[proc_macro_derive(State, attributes(stored, publish, home_assistant))]
pub fn state(item: TokenStream) -> TokenStream {
    state::expand(parse_macro_input!(item)).unwrap_or_else(Error::into_compile_error).into()
}

/// Makes a struct a stateful function. Its state is stored under the given name: `#[function("home/door")]`.
///
/// Each method of the `impl` is a message, so helpers belong into a second `impl`. A method takes `&self` or
/// `&mut self`, then `cx: &mut Cx<Self>` if it needs that, and then its arguments.
///
/// | attribute of a method | the method runs |
/// |---|---|
/// | `#[on("door/{id}")]` | for each record on this MQTT topic |
/// | `#[on("till/{id}", message_id = "uuid")]` | for each record whose JSON has a new value at that key |
/// | `#[on_schedule(every = "10 s")]` | for each tick of this schedule |
/// | `#[on_request]` | for `POST /NAMESPACE/NAME/ID/METHOD` |
/// | `#[on_window(Self::HOURS)]` | for each of these windows when it closes |
/// | `#[on_message]` | for each value that names no method |
/// | `#[on_forget]` | once after `cx.forget()`, when the last continuation and the last window have run |
/// | `#[then]` | with the answer to a question |
/// | `#[stored("remind")]` | under this stored name, after a rename |
///
/// The `impl` also declares its constants of the types `Output`, `Service` and `Task`. The attributes
/// `#[egress(…)]` and `#[home_assistant(…)]` give them further keys. Declare the object's tables and buffers
/// here too, because schedules and `fogfun check` know only these.
#[proc_macro_attribute]
pub fn function(arguments: TokenStream, item: TokenStream) -> TokenStream {
    let expanded = function::expand(parse_macro_input!(arguments), parse_macro_input!(item));
    expanded.into()
}
