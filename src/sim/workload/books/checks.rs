//! Checks the states, results and dead letters of the counting workload against what it has published.

use std::collections::BTreeMap;

use fogfun_core::admin::{AdminReply, AdminRequest, DeadLetterEntry, DeadLetterFilter, DeadLetterSummary};
use fogfun_mqtt::config::Qos;

use super::arrivals::TopicArrivals;
use super::{
    COUNTER, EGRESS, PublishedCounts, SUBSCRIBER, Scenario, count_of, state_of, status, unproven_releases,
};
use crate::counting::{OVERSIZED, check_sequences, mirror_of, mirrored, without_repeats};
use crate::simulation::Simulation;

impl Scenario {
    /// Checks that every record was applied or is a dead letter, and that results arrived once and in order.
    pub(super) fn check(
        &self,
        simulation: &mut Simulation,
        published: &PublishedCounts,
        forgotten: usize,
    ) -> Result<(), String> {
        if simulation.posts_open() > 0 {
            return Err(format!("{} posted records have no answer", simulation.posts_open()));
        }
        let letters = dead_letters(simulation)?;
        let groups = dead_letter_groups(simulation)?;
        check_index(&letters, &groups)?;

        let mut dead = count_dead_letters(letters)?;
        if let (Qos::AtLeastOnce, Some(dead), Some(count)) =
            (self.qos_in, dead.counts.get_mut(OVERSIZED.0), published.counts.get(OVERSIZED.0))
        {
            // The ingress reads no message id from an oversized record, so a duplicate is another dead
            // letter.
            *dead = (*dead).min(*count);
        }
        let mut counts = published.counts.clone();
        for (id, count) in &mut counts {
            *count -= dead.counts.get(id).copied().unwrap_or(0);
        }
        self.check_dropped(simulation, published, &dead, &count_dropped(groups), &mut counts)?;
        if self.restores {
            let counts = remembered(simulation, counts, forgotten)?;
            self.check_counts(simulation, &counts)
        } else if self.drops {
            self.check_drops(simulation, &counts)
        } else {
            self.check_counts(simulation, &counts)
        }
    }

    /// Checks that published = applied + dead letters + dropped dead letters. The node counts dropped ones,
    /// but not by id. Sets `counts` to what was applied.
    fn check_dropped(
        &self,
        simulation: &mut Simulation,
        published: &PublishedCounts,
        dead: &PublishedCounts,
        dropped: &BTreeMap<String, i64>,
        counts: &mut BTreeMap<String, i64>,
    ) -> Result<(), String> {
        let garbage = dead.garbage + dropped.get("sim/in").copied().unwrap_or(0);
        // The ingress cannot deduplicate unreadable records.
        let has_repeats = self.qos_in == Qos::AtLeastOnce;
        if garbage < published.garbage || published.garbage < garbage && !has_repeats {
            return Err(format!("{garbage} records could not be read, of {}", published.garbage));
        }
        let dropped = dropped.get("sim/counter").copied().unwrap_or(0);
        if dropped == 0 {
            return Ok(());
        }
        let mut missing = 0;
        for (id, count) in counts {
            let found = count_of(simulation, "sim/counter", id);
            if *count < found {
                return Err(format!("{id} counts {found}, of {count}"));
            }
            missing += *count - found;
            *count = found;
        }
        let is_right = missing == dropped;
        is_right
            .then_some(())
            .ok_or_else(|| format!("{missing} are missing, {dropped} dead letters were dropped"))
    }

    /// Checks a run in which the broker drops records: published = applied + dropped, and received = emitted
    /// − dropped, by the broker's count.
    fn check_drops(&self, simulation: &mut Simulation, counts: &BTreeMap<String, i64>) -> Result<(), String> {
        let has_repeats = self.qos_out == Qos::AtLeastOnce || self.loses_sessions;
        let received = simulation.client(SUBSCRIBER).received().to_vec();
        let received = if has_repeats { without_repeats(&received) } else { received };
        let mut missing = 0;
        let mut late = 0;
        for (id, &count) in counts {
            let mirror = mirror_of(id);
            let found = count_of(simulation, "sim/counter", id);
            let found_of_mirror = count_of(simulation, "sim/mirror", &mirror);
            if count < found || found_of_mirror != mirrored(found) {
                return Err(format!("{id} counts {found} and {found_of_mirror}, of {count}"));
            }
            missing += count - found;
            for (topic, emitted) in
                [(format!("out/{id}"), found), (format!("mirror/{mirror}"), found_of_mirror)]
            {
                let of_topic = TopicArrivals::from_received(&received, &topic, emitted)?;
                missing += emitted - of_topic.came;
                late += of_topic.late;
                if of_topic.late > 0 && !has_repeats {
                    return Err(format!("{topic}: {} came after a later one", of_topic.late));
                }
            }
        }
        let dropped = i64::try_from(simulation.dropped_by_broker()).unwrap_or(i64::MAX);
        let logged = if self.loses_sessions {
            unproven_releases::lost_counts(simulation, &received).values().sum()
        } else {
            0
        };
        // A dropped record may have been a duplicate. A late record was dropped the first time.
        let lost_at_most = dropped + logged;
        let is_right = if has_repeats { missing + late <= lost_at_most } else { missing == dropped };
        if is_right {
            Ok(())
        } else {
            Err(format!("{missing} records are missing and {late} late, the broker dropped {dropped}"))
        }
    }

    fn check_counts(
        &self,
        simulation: &mut Simulation,
        counts: &BTreeMap<String, i64>,
    ) -> Result<(), String> {
        let both = |(id, &count): (&String, &i64)| {
            [(format!("out/{id}"), count), (format!("mirror/{}", mirror_of(id)), mirrored(count))]
        };
        let expected: BTreeMap<String, i64> = counts.iter().flat_map(both).collect();
        let received = simulation.client(SUBSCRIBER).received().to_vec();
        if self.qos_out == Qos::AtLeastOnce || self.loses_sessions {
            let records = without_repeats(&received);
            let checked = check_sequences(&records, &expected);
            if checked.is_err()
                && !(self.loses_sessions
                    && unproven_releases::is_loss_logged(simulation, &records, &expected))
            {
                return checked;
            }
        } else {
            check_sequences(&received, &expected)?;
        }
        for (id, &count) in counts {
            let mirror = mirror_of(id);
            let found = count_of(simulation, "sim/counter", id);
            let found_of_mirror = count_of(simulation, "sim/mirror", &mirror);
            if (found, found_of_mirror) != (count, mirrored(count)) {
                return Err(format!("{id} counts {found} and {found_of_mirror}, not {count}"));
            }
        }
        Ok(())
    }

    /// Adds the workers' status to an error, and the records of the topic with which the error begins.
    pub(super) fn explained(&self, simulation: &mut Simulation, error: &str) -> String {
        let topic = error.split(':').next().unwrap_or_default();
        let received = simulation.client(SUBSCRIBER).received().iter();
        let came: Vec<String> = received
            .filter(|publish| publish.topic == topic.as_bytes())
            .map(|publish| format!("{:?} {:?}", publish.payload, publish.user_properties))
            .collect();
        let counts = simulation.counts;
        format!("{error}; {counts:?}; {came:?}; {:?}", status(simulation))
    }
}

/// Checks that reads are linearizable: the answer includes every result received before the request.
pub(super) fn check_answer(simulation: &mut Simulation, id: &str) -> Result<(), String> {
    let topic = format!("out/{id}");
    let came =
        simulation.client(SUBSCRIBER).received().iter().filter(|publish| publish.topic == topic.as_bytes());
    let came = came.filter_map(|publish| String::from_utf8_lossy(&publish.payload).parse::<i64>().ok()).max();
    let count = state_of(simulation, COUNTER.as_str(), id, "count").unwrap_or(i64::MAX);
    match came {
        Some(came) if count < came => Err(format!("{id} counted {came}, but a later read gave {count}")),
        _ => Ok(()),
    }
}

/// Returns the actual counts. Fails if a record counted twice, or if more are missing than the broker has
/// forgotten and the node has logged.
fn remembered(
    simulation: &mut Simulation,
    counts: BTreeMap<String, i64>,
    forgotten: usize,
) -> Result<BTreeMap<String, i64>, String> {
    let logged = simulation.logged.get("repeat-suspected").map_or(0, Vec::len);
    let found: BTreeMap<String, i64> =
        counts.keys().map(|id| (id.clone(), count_of(simulation, "sim/counter", id))).collect();
    let missing: i64 = counts.values().sum::<i64>() - found.values().sum::<i64>();
    let is_doubled = counts.iter().any(|(id, count)| *count < found[id]);
    if is_doubled || forgotten + logged < usize::try_from(missing).unwrap_or(usize::MAX) {
        return Err(format!("{found:?} of {counts:?}: the broker forgot {forgotten}, told are {logged}"));
    }
    Ok(found)
}

fn dead_letters(simulation: &mut Simulation) -> Result<Vec<DeadLetterEntry>, String> {
    let letters = DeadLetterFilter::default();
    match simulation.ask(&AdminRequest::DeadLetterList { letters, after: None, entries_max: u32::MAX }) {
        Some(AdminReply::DeadLetters { letters, .. }) => Ok(letters),
        _ => Err("the request for dead letters got no answer".to_owned()),
    }
}

/// Returns the groups of dead letters of all workers.
fn dead_letter_groups(simulation: &mut Simulation) -> Result<Vec<DeadLetterSummary>, String> {
    let mut groups = Vec::new();
    for answer in status(simulation) {
        let AdminReply::Status(status) = answer else {
            return Err(format!("{answer:?} is no status"));
        };
        groups.extend(status.dead_letter_piles);
    }
    Ok(groups)
}

/// Checks that the index, from which `groups` come, agrees with the stored letters.
fn check_index(letters: &[DeadLetterEntry], groups: &[DeadLetterSummary]) -> Result<(), String> {
    let indexed: u64 = groups.iter().map(|group| group.letters).sum();
    if indexed != letters.len() as u64 {
        return Err(format!("{} dead letters are stored, but the index has {indexed}", letters.len()));
    }
    match groups.iter().find(|group| group.letters > 0 && group.newest.is_none()) {
        Some(group) => Err(format!("the index does not lead to the newest dead letter of {group:?}")),
        None => Ok(()),
    }
}

/// Counts dropped dead letters by function type, ingress or egress.
fn count_dropped(groups: Vec<DeadLetterSummary>) -> BTreeMap<String, i64> {
    let mut dropped = BTreeMap::new();
    for group in groups {
        *dropped.entry(group.of).or_default() += i64::try_from(group.dropped).unwrap_or(i64::MAX);
    }
    dropped
}

/// Counts the dead letters of counters, egress and ingress. A mirror's dead letter is an error.
fn count_dead_letters(letters: Vec<DeadLetterEntry>) -> Result<PublishedCounts, String> {
    let mut dead = PublishedCounts::default();
    for letter in letters {
        match (letter.function_type.as_str(), letter.kind.as_str()) {
            ("sim/counter", _) => *dead.counts.entry(letter.id).or_default() += 1,
            ("fogfun/session", _) if letter.id == EGRESS => *dead.counts.entry(letter.id).or_default() += 1,
            ("fogfun/session", "not-utf8") => dead.garbage += 1,
            ("fogfun/session", "too-large") => *dead.counts.entry(OVERSIZED.0.to_owned()).or_default() += 1,
            _ => return Err(format!("a dead letter that should not be: {letter:?}")),
        }
    }
    Ok(dead)
}
