//! Ride sharing: passengers ask for rides, cells of the map know which drivers are near, drivers accept or
//! not. How to try it is in `README.md`.
//!
//! ```text
//! app ─ ask ─→ passenger ─ request ─→ ride ─ find ─→ cell: a driver that is free near by, or none
//!                  ▲                  │ ▲ │
//!                  └──── arrived ─────┘ │ └─ offer ─→ driver ─→ app
//!                                       └── answer ────┘ ▲ ─ accept, decline, drop off ─ app
//! ```

use std::process::ExitCode;

use fogfun::Module;
use fogfun::objects::App;

mod cell;
mod driver;
mod passenger;
mod ride;
mod words;

fn app() -> App {
    App::new("rides")
        .with::<passenger::Passenger>()
        .with::<ride::Ride>()
        .with::<cell::Cell>()
        .with::<driver::Driver>()
}

fn main() -> ExitCode {
    fogfun::run(Module::from(app()).specification_embedded(include_str!("module.yaml")))
}
