//! The demo's simulated fridges. They stay near 4 °C unless a door is open, and some doors are left open.
//!
//! The simulation is deterministic: the caller supplies the seed and the elapsed time.

use std::time::Duration;

use fastrand::Rng;

/// The interval between two readings of a fridge.
pub(super) const READING_PERIOD: Duration = Duration::from_millis(50);
/// Room temperature, towards which a fridge with an open door drifts, in degrees Celsius.
const ROOM_CELSIUS: f64 = 21.0;
/// The temperature towards which a closed fridge drifts, in degrees Celsius.
const INSIDE_CELSIUS: f64 = 4.0;
/// The fraction of the temperature difference that vanishes per second while the door is open.
const WARMING_PER_SECOND: f64 = 0.25;
/// The fraction of the temperature difference that vanishes per second while the door is closed.
const COOLING_PER_SECOND: f64 = 0.9;
/// How often a door is opened, per second.
const OPENED_PER_SECOND: f64 = 0.12;
/// On average one in this many door openings is a long one, in which the door is forgotten for seconds.
const FORGOTTEN_OF: u32 = 2;
const NAMES: [&str; 12] = [
    "kitchen", "cellar", "garage", "bar", "office", "studio", "garden", "attic", "bakery", "clinic",
    "canteen", "camper",
];

#[derive(Debug)]
pub(super) struct SimulatedFridges {
    random: Rng,
    fridges: Vec<SimulatedFridge>,
}

#[derive(Debug)]
pub(super) struct SimulatedFridge {
    pub(super) name: String,
    pub(super) celsius: f64,
    /// Seconds until the door closes; 0 if it is closed.
    pub(super) open_seconds: f64,
}

impl SimulatedFridges {
    pub(super) fn new(count: usize, seed: u64) -> Self {
        let mut random = Rng::with_seed(seed);
        let fridges = (0..count).map(|index| SimulatedFridge {
            name: name_of(index),
            celsius: INSIDE_CELSIUS + random.f64() * 2.0,
            open_seconds: 0.0,
        });
        let fridges = fridges.collect();
        Self { random, fridges }
    }

    pub(super) fn advance(&mut self, seconds: f64) {
        for fridge in &mut self.fridges {
            if fridge.is_open() {
                fridge.open_seconds = (fridge.open_seconds - seconds).max(0.0);
            } else if self.random.f64() < OPENED_PER_SECOND * seconds {
                let is_forgotten = self.random.u32(0..FORGOTTEN_OF) == 0;
                let longest = if is_forgotten { 6.0 } else { 1.0 };
                fridge.open_seconds = longest * (0.5 + self.random.f64() / 2.0);
            }
            let (towards, part) = if fridge.is_open() {
                (ROOM_CELSIUS, WARMING_PER_SECOND)
            } else {
                (INSIDE_CELSIUS, COOLING_PER_SECOND)
            };
            let noise = (self.random.f64() - 0.5) * 0.2;
            fridge.celsius += (towards - fridge.celsius) * (part * seconds).min(1.0) + noise;
        }
    }

    pub(super) fn all(&self) -> &[SimulatedFridge] {
        &self.fridges
    }
}

impl SimulatedFridge {
    pub(super) fn is_open(&self) -> bool {
        self.open_seconds > 0.0
    }

    /// Formats the temperature with one decimal.
    pub(super) fn reading(&self) -> String {
        format!("{:.1}", self.celsius)
    }
}

/// Returns a unique name: `kitchen` at first, `kitchen-2` once all names are used.
fn name_of(index: usize) -> String {
    let round = index / NAMES.len();
    let place = index % NAMES.len();
    let name = NAMES.get(place).copied().unwrap_or("fridge");
    match round {
        0 => name.to_owned(),
        _ => format!("{name}-{}", round + 1),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fridges_have_names_of_their_own_and_repeat_from_their_seed() {
        let mut one = SimulatedFridges::new(30, 7);
        let mut other = SimulatedFridges::new(30, 7);
        let names: std::collections::BTreeSet<&str> =
            one.all().iter().map(|fridge| fridge.name.as_str()).collect();
        assert_eq!(names.len(), 30);
        for _ in 0..100 {
            one.advance(0.05);
            other.advance(0.05);
        }
        let readings = |fridges: &SimulatedFridges| {
            fridges.all().iter().map(SimulatedFridge::reading).collect::<Vec<_>>()
        };
        assert_eq!(readings(&one), readings(&other));
    }

    #[test]
    fn some_get_warm_and_all_stay_between_inside_and_room() {
        let mut fridges = SimulatedFridges::new(8, 3);
        let mut warmest = f64::MIN;
        for _ in 0..1000 {
            fridges.advance(0.05);
            for fridge in fridges.all() {
                assert!((0.0..25.0).contains(&fridge.celsius), "{}", fridge.celsius);
                warmest = warmest.max(fridge.celsius);
            }
        }
        assert!(warmest > 8.0, "no door was left open: {warmest}");
    }
}
