//! A `History` behaves as a bounded deque, and stores what Python's deque stores.

use std::collections::VecDeque;

use fogfun::objects::generated::Slot;
use fogfun::objects::prelude::*;
use fogfun::value::json::JSON_TYPENAME;
use serde::Serialize;
use serde::de::DeserializeOwned;

type Row = (f64, String);

fn stored(history: &dyn Slot) -> Vec<u8> {
    let mut json = Vec::new();
    history.write(&mut json).unwrap();
    json
}

fn loaded<T: Serialize + DeserializeOwned + 'static, const N: usize>(json: &[u8]) -> History<T, N> {
    let mut history = History::default();
    history.load(JSON_TYPENAME, json).unwrap();
    history
}

#[test]
fn seeded_calls_and_edits_agree_with_a_deque() {
    let mut random = fastrand::Rng::with_seed(1);
    let mut plain = VecDeque::<Row>::new();
    let mut json = b"[]".to_vec();
    for step in 0..3_000 {
        let mut history = loaded::<Row, 40>(&json);
        match random.u32(..100) {
            0 => {
                history.clear();
                plain.clear();
            }
            1..20 => assert_eq!(history.pop_front().unwrap(), plain.pop_front()),
            _ => {
                let row = (f64::from(step) / 8.0, format!("ä,\t\n]{step}"));
                history.push(row.clone()).unwrap();
                plain.push_back(row);
                plain.drain(..plain.len().saturating_sub(40));
            }
        }

        assert_eq!(plain, history.to_vec().unwrap());
        assert_eq!((history.len(), history.last().unwrap()), (plain.len(), plain.back().cloned()));
        json =
            if random.u32(..10) == 0 { serde_json::to_vec_pretty(&plain).unwrap() } else { stored(&history) };
        assert_eq!(serde_json::from_slice::<VecDeque<Row>>(&json).unwrap(), plain);
    }
}

#[test]
fn it_continues_the_lines_of_python_and_keeps_the_newest_of_too_many() {
    let lines = |numbers: std::ops::Range<u32>| {
        let rows: Vec<_> = numbers.map(|number| format!("[{number}, 1]")).collect();
        format!("[\t\n{}]", rows.join(",\n"))
    };
    let mut history = loaded::<(u32, u32), 40>(lines(0..40).as_bytes());
    history.push((7, 7)).unwrap();
    assert_eq!(stored(&history), lines(1..40).replace("]]", "],\n[7,7]]").as_bytes());
    assert_eq!(stored(&loaded::<(u32, u32), 40>(lines(0..50).as_bytes())), lines(10..50).as_bytes());
}

#[test]
fn nan_and_stored_items_of_another_type_are_refused() {
    let mut history = History::<f64, 40>::default();
    assert!(history.push(f64::NAN).is_err());
    (0..40).for_each(|number| history.push(number.into()).unwrap());
    assert!(History::<Row, 40>::default().load(JSON_TYPENAME, &stored(&history)).is_err());
}

#[test]
fn a_field_keeps_the_newest_readings() -> Result {
    #[derive(Default, State)]
    struct Machine {
        recent: History<f64, 35>,
    }
    #[function("plant/machine")]
    impl Machine {
        #[on("machine/{id}")]
        fn reading(&mut self, celsius: f64) -> Result {
            self.recent.push(celsius)
        }
    }

    let mut harness = Harness::new(App::new("plant").with::<Machine>())?;
    for celsius in 0..40 {
        harness.publish("machine/press", celsius.to_string())?;
    }
    assert_eq!(harness.object::<Machine>("press")?.recent.to_vec()?, Vec::from_iter((5..40).map(f64::from)));
    Ok(())
}
