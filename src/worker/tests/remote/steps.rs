//! A program that does not know the step of sliding windows still gets its readings.

use fogfun_core::admin::windows::STATE_TYPENAME;
use fogfun_core::function::testing::Nothing;
use fogfun_core::function::{Handlers, Windows};
use fogfun_core::state::key::Key;
use fogfun_core::value::TypeName;

use super::*;

const RECENT: Windows = Windows::sliding("recent", Duration::from_secs(600), Duration::from_secs(60));

#[test]
fn the_readings_of_a_step_reach_a_program_that_lacks_its_state() {
    let meter = address("remote/a", "m");
    let add = |context: &mut Context<'_>, _: &TypedValue| Ok(RECENT.add(context, 1.0)?);
    let embedded =
        module(|_, _| Ok(())).bind(TypeName::from_static("remote/a"), Handlers::new().fallback(add));
    let mut bench = Bench::new(1, limits(), embedded);
    bench.pass_time(Duration::from_secs(1_200_000_000));
    (0..3).for_each(|_| bench.send(&meter, "reading"));
    bench.live();
    bench.fold();
    let is_step = |key: &Key<'_>| matches!(key, Key::State { name: "_step_recent", .. });
    assert_eq!(bench.stored(is_step), 1);

    bench.restart_with(1, module(|_, _| Ok(())));
    let mut older = Endpoint::new(|_| Some(Box::new(Nothing)), vec![("recent", STATE_TYPENAME)]);
    bench.send(&meter, "reading");
    bench.settle();
    bench.end_call(|body| older.answer(body));
    bench.settle();
    let request = bench.end_call(|body| older.answer(body));

    let windows = request.state[0].state_value.as_ref().unwrap();
    let windows: serde_json::Value = serde_json::from_slice(&windows.value).unwrap();
    assert_eq!(windows["open"][0]["value"]["count"], 3);
    bench.live();
    bench.fold();
    assert_eq!(bench.stored(is_step), 0);
}
