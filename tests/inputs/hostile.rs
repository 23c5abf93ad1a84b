//! Promise: any external bytes are accepted or rejected, without a panic and within a memory bound.
//!
//! Each parser (`tests/inputs/hostile/targets.rs`) gets every input of its corpus, and then random mutations:
//! changed bits, bytes and lengths, and removed, repeated or spliced ranges. A slow parser gets fewer
//! rounds. `FOGFUN_HOSTILE_FACTOR` multiplies the rounds, and `SEED` repeats a run. `tests/fuzz` runs the
//! same parsers under coverage-guided cargo-fuzz.

mod targets;

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::Path;

use allocation_counter::measure;
use targets::{TARGETS, Target};

use crate::support::Seeded;
use crate::support::effort::{quick_or_thorough, seed};

/// The maximum size of an input.
const INPUT_BYTES_MAX: usize = 64 * 1024;
/// The default seed.
const SEED: u64 = 0x0F06_F0F0;

#[test]
fn the_epoch_log_takes_any_bytes() {
    attack("epoch_log", 200);
}

#[test]
fn a_session_takes_anything_from_a_broker() {
    attack("mqtt_session", 1_500);
}

#[test]
fn the_listener_takes_anything_from_its_clients() {
    attack("mqtt_listener", 400);
}

#[test]
fn a_web_socket_may_carry_anything() {
    attack("web_socket", 600);
}

#[test]
fn a_batch_from_kafka_may_hold_anything() {
    attack("kafka_batch", 5_000);
}

#[test]
fn a_request_or_a_parcel_from_flink_may_hold_anything() {
    attack("flink_request", 400);
}

#[test]
fn a_module_may_say_anything() {
    attack("module_yaml", 50);
}

#[test]
fn the_admin_socket_may_be_told_anything() {
    attack("admin", 5_000);
}

#[test]
fn an_endpoint_may_answer_anything() {
    attack("remote_reply", 5_000);
}

#[test]
fn a_program_may_answer_its_frames_with_anything() {
    attack("program_replies", 500);
}

#[test]
fn keys_and_values_may_be_anything() {
    attack("state", 10_000);
}

#[test]
fn another_board_may_say_anything() {
    attack("board", 3_000);
}

#[test]
fn a_snapshot_may_hold_anything() {
    attack("snapshot", 4_000);
}

#[test]
fn a_journal_or_a_replay_file_may_hold_anything() {
    attack("journal", 150);
}

#[test]
fn a_reader_that_holds_too_much_or_panics_is_found() {
    let hoarder = Target {
        name: "admin",
        run: |data| assert!(!vec![1_u8; data.len() * 1_000].is_empty()),
        bytes_max: 1_000,
        bytes_per_byte_max: 100,
    };
    assert!(attempt(&hoarder, &[0; 100]).unwrap_err().contains("bytes at once"));
    let panics = Target { run: |data| assert!(data.is_empty()), ..hoarder };
    assert!(attempt(&panics, &[0]).is_err());
    assert_eq!(attempt(&panics, &[]), Ok(()));
}

fn attack(name: &str, rounds: u64) {
    let target = TARGETS.iter().find(|target| target.name == name).unwrap();
    let corpus = corpus(name);
    assert!(!corpus.is_empty(), "there is a corpus");
    let factor = std::env::var("FOGFUN_HOSTILE_FACTOR").ok().and_then(|text| text.parse().ok());
    let factor = factor.unwrap_or(quick_or_thorough(1, 10));
    let mut seeded = Seeded(fastrand::Rng::with_seed(seed(SEED)));
    for input in &corpus {
        tell(target, input);
    }
    for _ in 0..rounds * factor {
        tell(target, &changed(&corpus, &mut seeded));
    }
}

/// Runs one input. If it fails, saves it to a file and panics with the path.
fn tell(target: &Target, input: &[u8]) {
    if let Err(text) = attempt(target, input) {
        let path = std::env::temp_dir().join(format!("fogfun-hostile-{}", target.name));
        std::fs::write(&path, input).unwrap();
        panic!("{}: {text}; the input is {}", target.name, path.display());
    }
}

fn attempt(target: &Target, input: &[u8]) -> Result<(), String> {
    let mut ended = Ok(());
    let used = measure(|| ended = catch_unwind(AssertUnwindSafe(|| (target.run)(input))));
    ended.map_err(|_| "it panicked".to_owned())?;
    let bound = target.bytes_max + input.len() * target.bytes_per_byte_max;
    if bound as u64 <= used.bytes_max {
        return Err(format!(
            "{} bytes at once for {}, at most {bound} were said",
            used.bytes_max,
            input.len()
        ));
    }
    Ok(())
}

fn corpus(name: &str) -> Vec<Vec<u8>> {
    let directory = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/fuzz/corpus").join(name);
    let mut paths: Vec<_> =
        std::fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().path()).collect();
    paths.sort();
    paths.iter().map(|path| std::fs::read(path).unwrap()).collect()
}

/// An input of the corpus, changed in one to eight ways.
fn changed(corpus: &[Vec<u8>], seeded: &mut Seeded) -> Vec<u8> {
    let any =
        |seeded: &mut Seeded, below: usize| usize::try_from(seeded.within(0, below.max(1) as u64)).unwrap();
    let mut input = corpus[any(seeded, corpus.len())].clone();
    for _ in 0..=any(seeded, 8) {
        let at = any(seeded, input.len() + 1);
        let longest = 1 << any(seeded, 8);
        let until = (at + 1 + any(seeded, longest)).min(input.len()).max(at);
        match any(seeded, 8) {
            0 => drop(input.drain(at..until)),
            1 => input.truncate(at),
            2 => {
                let piece = input[at..until].to_vec();
                input.splice(at..at, piece);
            }
            3 => {
                let other = &corpus[any(seeded, corpus.len())];
                let from = any(seeded, other.len());
                let piece = other[from..(from + any(seeded, 64)).min(other.len())].to_vec();
                input.splice(at..at, piece);
            }
            4 => {
                let number = [0, 1, 0x7F, 0x80, 0xFF, 0xFFFF, u64::from(u32::MAX), u64::MAX][any(seeded, 8)];
                let bytes = number.to_le_bytes();
                let length = 1 << any(seeded, 4);
                input.splice(at..(at + length).min(input.len()).max(at), bytes[..length].to_vec());
            }
            _ => {
                if let Some(byte) = input.get_mut(at) {
                    match any(seeded, 2) {
                        0 => *byte ^= 1 << any(seeded, 8),
                        _ => *byte = u8::try_from(any(seeded, 256)).unwrap(),
                    }
                }
            }
        }
    }
    input.truncate(INPUT_BYTES_MAX);
    input
}
