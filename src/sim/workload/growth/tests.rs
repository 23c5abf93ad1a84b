//! A year in fast motion.

use super::*;
use crate::swarm::{self, Trouble};

const DAY_MINUTES: u64 = 24 * 60;

/// The broker of the egress is away for a day each month. The nightly form has 200 devices and a new id every
/// minute; the short form has four months and fewer records.
#[test]
fn a_year_ends_with_the_storage_and_memory_of_its_second_month() {
    let is_nightly = std::env::var_os("FOGFUN_NIGHTLY").is_some();
    let (months, devices, minutes) = if is_nightly { (12, 200, 1) } else { (4, 20, 60) };
    let mut plan = swarm::plan(0, &Trouble::ALL.into());
    plan.faults.broker.queue_max = usize::MAX;
    let mut site = GrowthRun::new(plan, StdDuration::from_mins(100 * minutes), None).unwrap();
    let mut number = 0;
    let mut peaks = Vec::new();
    for month in 1..=months {
        let mut stored_bytes = 0;
        for day in 0..31 {
            site.simulation.set_absent_broker((day == 15).then_some(EGRESS));
            for _ in 0..DAY_MINUTES / minutes {
                site.publish(number % devices, number);
                site.wait(Duration::from_secs(60 * minutes));
                number += 1;
            }
            receive(&mut site.simulation, &mut site.received).unwrap();
            assert_eq!(site.received == site.published, day != 15, "month {month}, day {day}");
            let logged = std::mem::take(&mut site.simulation.logged);
            assert_eq!(logged.get("nothing-comes-in"), None);
            stored_bytes = stored_bytes.max(site.simulation.stored_bytes());
        }
        let memory_percent = std::mem::take(&mut site.simulation.memory_percent_max);
        println!("month {month}: {stored_bytes} bytes stored, {memory_percent} % of the memory account");
        peaks.push((stored_bytes, memory_percent));
    }
    let second = peaks[1];
    let last = peaks[months - 1];
    assert!(last.0 <= second.0 + second.0 / 10 && last.1 <= second.1 + 5, "{peaks:?}");
    assert!(peaks.iter().all(|(_, memory_percent)| *memory_percent <= 100), "{peaks:?}");
    site.wait(Duration::from_secs(100 * 60 * minutes));
    site.finish().unwrap();
}
