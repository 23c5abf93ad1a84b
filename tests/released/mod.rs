//! Promise: a program that was written for a released commit compiles, and its tests pass.
//!
//! Each folder has that commit's examples, without those whose code is that of an earlier folder. `new` is
//! what `fogfun new --rust` wrote. The files say `super::` in place of `crate::`, so that they need no test
//! program of their own. Never change them.
#![allow(dead_code, unused_imports, reason = "main functions are not called")]
#![allow(clippy::all, reason = "released programs stay as they were")]

#[allow(deprecated, reason = "these programs use earlier names")]
#[path = "6b05614"]
mod commit_6b05614 {
    #[path = "counting/main.rs"]
    mod counting;
    #[path = "fridge/main.rs"]
    mod fridge;
    #[path = "payment/main.rs"]
    mod payment;
    #[path = "rides/main.rs"]
    mod rides;
    #[path = "trouble/main.rs"]
    mod trouble;
    #[path = "visitors/main.rs"]
    mod visitors;
}

#[path = "251d80b"]
mod commit_251d80b {
    #[path = "counting/main.rs"]
    mod counting;
    #[path = "fridge/main.rs"]
    mod fridge;
    mod names;
    #[path = "payment/main.rs"]
    mod payment;
    #[path = "rides/main.rs"]
    mod rides;
    #[path = "thermostat/main.rs"]
    mod thermostat;
    #[path = "trouble/main.rs"]
    mod trouble;
    #[path = "visitors/main.rs"]
    mod visitors;
}

#[path = "35cf874"]
mod commit_35cf874 {
    #[path = "costly/main.rs"]
    mod costly;
    mod names;
}

#[path = "638647f"]
mod commit_638647f {
    #[path = "rides/driver.rs"]
    mod driver;
    #[path = "../251d80b/rides/words.rs"]
    mod words;
}

#[path = "0b7a19d"]
mod commit_0b7a19d {
    #[path = "fridge/main.rs"]
    mod fridge;
    mod names;
    #[path = "new/main.rs"]
    mod new;
    #[path = "payment/main.rs"]
    mod payment;
    #[path = "rides/main.rs"]
    mod rides;
    #[path = "thermostat/main.rs"]
    mod thermostat;
    #[path = "visitors/main.rs"]
    mod visitors;
}

#[path = "ef6d19e"]
mod commit_ef6d19e {
    mod names;
}

#[path = "b7648e9"]
mod commit_b7648e9 {
    mod names;
}

#[path = "8ab88cc"]
mod commit_8ab88cc {
    mod names;
}

// `shelf` runs as a node, so it is the example `released_shelf`.
#[path = "0d7a165"]
mod commit_0d7a165 {
    #[path = "billing/main.rs"]
    mod billing;
    mod names;
    #[path = "new/main.rs"]
    mod new;
    #[path = "order/main.rs"]
    mod order;
}

#[path = "da97ada"]
mod commit_da97ada {
    mod names;
}

#[path = "54eec73"]
mod commit_54eec73 {
    mod names;
    #[path = "thermostat/main.rs"]
    mod thermostat;
}
