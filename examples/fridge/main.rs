//! An application with embedded functions. `fridge.rs` has the function; `README.md` says how to try it.

use std::process::ExitCode;
use std::time::Duration;

use fogfun::Module;

mod fridge;

use fridge::{FRIDGE, fridge};

/// How long a fridge may be warm before the alarm; short for the sake of the demonstration.
const PATIENCE: Duration = Duration::from_secs(5);

const YAML: &str = include_str!("module.yaml");

fn main() -> ExitCode {
    fogfun::run(module().specification_embedded(YAML))
}

fn module() -> Module {
    Module::new().bind(FRIDGE, fridge(PATIENCE))
}

#[cfg(test)]
mod tests {
    use fogfun::function::effects::{DelayedEffect, Effects};
    use fogfun::testing::{Harness, Outcome, Run, Trouble};
    use fogfun::value::Address;

    use super::fridge::{ALARMS_OUT, Statistics, StillWarm, TOKEN};
    use super::*;

    fn at(id: &str) -> Address {
        Address::new(FRIDGE, id).unwrap()
    }

    fn alarms(effects: &Effects) -> Vec<String> {
        let records = effects.egress.iter().filter(|record| record.egress == ALARMS_OUT);
        records.map(|record| record.value.get().unwrap()).collect()
    }

    #[test]
    fn statistics_are_of_one_fridge_and_published_at_each_reading() {
        let mut harness = Harness::new(fridge(PATIENCE));
        harness.invoke(&at("cellar"), 7.0).unwrap();
        harness.invoke(&at("kitchen"), 4.0).unwrap();
        let effects = harness.invoke(&at("kitchen"), 5.0).unwrap();
        let published = effects.egress[0].value.get::<Statistics>().unwrap();
        let expected = Statistics { count: 2, minimum: 4.0, maximum: 5.0, mean: 4.5, last: 5.0 };
        assert_eq!(published, expected);
    }

    #[test]
    fn a_door_soon_closed_is_no_alarm() {
        let mut harness = Harness::new(fridge(PATIENCE));
        let effects = harness.invoke(&at("kitchen"), 9.0).unwrap();
        assert!(matches!(&effects.delayed[..], [DelayedEffect::Send { delay, .. }] if *delay == PATIENCE));
        assert!(harness.invoke(&at("kitchen"), 9.5).unwrap().delayed.is_empty());

        let effects = harness.invoke(&at("kitchen"), 5.0).unwrap();
        assert!(matches!(&effects.delayed[..], [DelayedEffect::Cancel { token }] if token == TOKEN));
        let effects = harness.invoke(&at("kitchen"), StillWarm).unwrap();
        assert!(alarms(effects).is_empty());
    }

    #[test]
    fn a_fridge_that_stays_warm_is_an_alarm_until_it_is_cold() {
        let mut harness = Harness::new(fridge(PATIENCE));
        for number in 1..=2 {
            harness.invoke(&at("kitchen"), 9.5).unwrap();
            let effects = harness.invoke(&at("kitchen"), StillWarm).unwrap();
            assert_eq!(alarms(effects), [format!("alarm {number}: 9.5 °C, warm for 5 s")]);
            assert!(alarms(harness.invoke(&at("kitchen"), 9.0).unwrap()).is_empty());
            let effects = harness.invoke(&at("kitchen"), 4.5).unwrap();
            assert_eq!(alarms(effects), [format!("all clear {number}: 4.5 °C")]);
        }
    }

    #[test]
    fn what_is_no_reading_changes_nothing() {
        let mut harness = Harness::new(fridge(PATIENCE));
        assert!(harness.invoke(&at("kitchen"), "warm".to_owned()).is_err());
        assert!(harness.state(&at("kitchen")).is_empty());
    }

    /// Each of 40 readings appears in the statistics once and in order, whatever fails.
    #[test]
    fn no_reading_is_lost_or_counted_twice_whatever_crashes() {
        let readings = (1..=40_u32).map(|number| f64::from(number) / 10.0);
        let run = Run::new(module(), YAML).unwrap();
        let run =
            readings.fold(run, |run, celsius| run.publish("fridge/cellar/temperature", celsius.to_string()));

        run.check(|outcome| {
            let published = outcome.texts("fridge/cellar/statistics");
            let is_right =
                |(place, text): (usize, &String)| text.contains(&format!("\"count\":{},", place + 1));
            match published.len() == 40 && published.iter().enumerate().all(is_right) {
                true => Ok(()),
                false => Err(format!("{published:#?}")),
            }
        })
        .seeds(0..30)
        .unwrap();
    }

    /// One alarm is followed by one all-clear. The clock does not jump here, since it measures the warm
    /// period.
    #[test]
    fn an_alarm_is_raised_once_whatever_crashes() {
        let is_alarm = |outcome: &mut Outcome<'_>| match &outcome.texts("fridge/kitchen/alarm")[..] {
            [alarm, clear] if alarm.starts_with("alarm 1: 9.5") && clear.starts_with("all clear 1: 4.5") => {
                Ok(())
            }
            other => Err(format!("{other:?}")),
        };

        Run::new(module(), YAML)
            .unwrap()
            .without(Trouble::ClockJump)
            .publish("fridge/kitchen/temperature", "9.5")
            // A full disk and a dozen deaths may keep the reading waiting meanwhile.
            .wait(120 * PATIENCE)
            .publish("fridge/kitchen/temperature", "4.5")
            .check(is_alarm)
            .seeds(0..30)
            .unwrap();
    }
}
