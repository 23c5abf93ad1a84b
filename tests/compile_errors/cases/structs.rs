//! Mistakes in structs and their attributes.

use fogfun::objects::prelude::*;

#[derive(Default)]
struct Month;

#[derive(Default, State)]
struct Meter {
    month: Month,
}

#[derive(Default)]
struct Lamp;

#[function("home/lamp")]
impl Lamp {}

#[derive(Default, State)]
struct Door;

#[function("door")]
impl Door {}

fn main() {
    let _ = App::new("home").with::<Meter>();
}
