//! The copies of one record are no burst, and raise no alarm.

use super::*;

const WIRING: &str = "
kind: fogfun.time.v1/settings
spec: {catchUp: 0}
---
kind: fogfun.mqtt.v1/ingress
spec:
  id: test/in
  address: mqtt://broker
  methodKeys: {test/till/sold: [cents]}
  topics:
    - {topic: 'till/{id}', format: json, targets: [test/till], method: sold, messageId: {jsonPointer: /n, scope: method}}
";

impl Till {
    fn taking_cents() -> Self {
        let ear = Ear::default();
        Self { bench: Bench::with_application(1, limits(), application_of(&ear, WIRING)), ear }
    }

    /// Publishes a record whose `signal` the method does not take.
    fn relay(&mut self, number: u32, cents: u32, signal: u32) {
        self.publish("till/a", format!(r#"{{"n":{number},"cents":{cents},"signal":{signal}}}"#));
    }

    /// Presses a button with an id of 8 bits, of which gateways relay nine copies. Returns how many count.
    fn press(&mut self, presses: u32, signal: impl Fn(u32, u32) -> u32) -> usize {
        for press in 0..presses {
            self.bench.pass_time(Duration::from_secs(1));
            (0..9).for_each(|copy| self.relay(press % 256, 1, signal(press, copy)));
            self.bench.live();
        }
        self.counted().len()
    }

    /// Reports five gas readings, each twenty times. Returns how many count.
    fn report_gas(&mut self) -> usize {
        for telegram in 0..100 {
            self.bench.pass_time(Duration::from_secs(10));
            self.relay(telegram / 20, 700 + telegram / 20, telegram);
        }
        self.counted().len()
    }
}

#[test]
fn a_button_with_a_short_id_counts_each_press_once() {
    let mut button = Till::taking_cents();
    assert_eq!(button.press(700, |press, copy| press * 9 + copy), 700);
    assert_eq!(button.letters().1, 0);
}

#[test]
fn a_button_with_a_steady_signal_loses_no_press() {
    assert_eq!(Till::taking_cents().press(3_000, |_, copy| copy % 3), 3_000);
}

#[test]
fn a_meter_that_repeats_its_last_reading_raises_no_alarm() {
    let mut meter = Till::taking_cents();
    assert_eq!(meter.report_gas(), 5);
    assert_eq!(meter.letters(), (95, 0));
}

#[test]
fn after_another_reuse_equal_arguments_are_no_copy() {
    let mut till = Till::taking_cents();
    for sale in 0..12 {
        till.relay(7, if sale == 1 { 250 } else { 100 }, sale);
    }
    assert_eq!(till.counted().len(), 1);
    assert_eq!(till.letters(), (0, 11));
}
