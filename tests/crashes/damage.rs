//! Promise: whatever storage does to one file of a single board, each answer is right or withheld, and after
//! the repair each id is right or listed.
//!
//! Each case damages a copy of one data directory, starts a node on it, sends records, and runs
//! `doctor --accept`. `FOGFUN_DAMAGE_CASES` sets the number of cases, and `SEED` the first case's seed.
//!
//! A loss in the log is the exception: the node continues from the last good epoch. It must be degraded from
//! its start on, and no id may go back behind the base.

use std::collections::BTreeMap;
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::time::Duration;

use crate::support::node::PATIENCE;
use crate::support::worn::{BLOCK_BYTES, Files, IDS, Worn, is_listed};
use crate::support::{nightly, say, wait_until};

/// Each id has this many visits in the base.
const FOLDED: u64 = 3;
/// The ids below this one have one more visit in the log.
const IDS_IN_LOG: usize = 60;

#[derive(Clone, Copy, Debug)]
enum Damage {
    FlippedBit,
    ZeroedSector,
    ZeroedBlock,
    OlderBlock,
    MisplacedBlock,
    Truncation,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Outcome {
    Harmless,
    RepairedWithoutLoss,
    IdsListed,
    EpochsListed,
}

#[test]
fn damage_to_any_file_gives_no_wrong_answer_and_no_unlisted_loss() {
    let number = |name| std::env::var(name).ok().map(|text| text.parse::<u64>().unwrap());
    let cases = number("FOGFUN_DAMAGE_CASES").unwrap_or(if nightly() { 5_000 } else { 24 });
    let (mut worn, history) = Worn::after(usize::try_from(FOLDED).unwrap());
    worn.node.start();
    worn.visit(0..IDS_IN_LOG, 10);
    worn.node.stop();
    let whole = worn.files();
    let mut outcomes = BTreeMap::<Outcome, u64>::new();
    for seed in (number("SEED").unwrap_or(0)..).take(usize::try_from(cases).unwrap()) {
        let mut random = fastrand::Rng::with_seed(seed);
        let mut files = whole.clone();
        eprintln!("SEED={seed}: {}", damage(&mut files, &history, &mut random));
        worn.put(&files);
        *outcomes.entry(run(&mut worn, &mut random)).or_default() += 1;
    }
    say(&format!("damage campaign, {cases} cases: {outcomes:?}"));
}

/// Damages the used part of one file, and describes that.
fn damage(files: &mut Files, history: &[Files], random: &mut fastrand::Rng) -> String {
    use Damage::*;
    let path: PathBuf = match random.u8(..10) {
        0..6 => "base/data.mdb".into(),
        6 => files.keys().filter(|path| path.to_string_lossy().contains("/log-")).max().unwrap().clone(),
        _ => random
            .choice(files.iter().filter(|(_, bytes)| !bytes.is_empty()).collect::<Vec<_>>())
            .unwrap()
            .0
            .clone(),
    };
    let kinds = [FlippedBit, ZeroedSector, ZeroedBlock, OlderBlock, MisplacedBlock, Truncation];
    let kind = random.choice(kinds).unwrap();
    let bytes = files.get_mut(&path).unwrap();
    let used = bytes.iter().rposition(|byte| *byte != 0).map_or(1, |last| last + 1);
    let (at, other) = (random.usize(..used), random.usize(..used));
    let older = random.choice(history).unwrap().get(Path::new(&path)).cloned().unwrap_or_default();
    let block = |file: &[u8], at: usize| file.get(at - at % BLOCK_BYTES..).unwrap_or_default().to_vec();
    let (size, new) = match kind {
        FlippedBit => (1, vec![bytes[at] ^ 1 << random.u8(..8)]),
        ZeroedSector => (512, Vec::new()),
        ZeroedBlock => (BLOCK_BYTES, Vec::new()),
        OlderBlock => (BLOCK_BYTES, block(&older, at)),
        MisplacedBlock => (BLOCK_BYTES, block(bytes, other)),
        Truncation => {
            bytes.truncate(at);
            (1, Vec::new())
        }
    };
    let new = new.into_iter().chain(std::iter::repeat(0));
    bytes.iter_mut().skip(at - at % size).take(size).zip(new).for_each(|(byte, new)| *byte = new);
    format!("{kind:?} in {} at {at}", path.display())
}

fn run(worn: &mut Worn, random: &mut fastrand::Rng) -> Outcome {
    // The least and the greatest count that is right for each id.
    let mut right: Vec<(u64, u64)> =
        (0..IDS).map(|id| FOLDED + u64::from(id < IDS_IN_LOG)).map(|n| (n, n)).collect();
    let mut has_lost_epochs = false;
    if starts(worn) {
        has_lost_epochs = worn.command(&["status", "--json"]).1.contains("lost epochs");
        if has_lost_epochs {
            right.iter_mut().for_each(|(least, _)| *least = FOLDED);
        }
        let ids: Vec<usize> = (random.usize(..12)..IDS).step_by(12).collect();
        for (&id, answer) in ids.iter().zip(worn.visit(ids.clone(), 1)) {
            let (least, greatest) = right[id];
            assert!(answer.is_none_or(|count| least < count && count <= greatest + 1), "id {id}: {answer:?}");
            // A record without an answer may have been accepted.
            right[id] = answer.map_or((least, greatest + 1), |count| (count, count));
        }
        worn.node.ask_to_stop();
        worn.node.wait_end(PATIENCE).expect("the node stops");
    }
    let (code, said) = worn.command(&["doctor", "--accept"]);
    assert_eq!(code, Some(0), "{said}");
    if !std::mem::replace(&mut has_lost_epochs, said.contains("lost epochs")) && has_lost_epochs {
        right.iter_mut().for_each(|(least, _)| *least = FOLDED);
    }
    worn.node.start();
    let is_right = |(id, count): &(usize, u64)| (right[*id].0..=right[*id].1).contains(count);
    let wrong: Vec<(usize, u64)> = worn.counts().into_iter().enumerate().filter(|it| !is_right(it)).collect();
    assert!(wrong.iter().all(|(id, _)| is_listed(&said, *id)), "{wrong:?}\n{said}");
    assert_eq!(worn.node.status().1, Some(0), "{}", worn.node.log_tail());
    worn.node.kill();
    match said.contains("key group") && !said.contains("has every entry") {
        _ if has_lost_epochs => Outcome::EpochsListed,
        true => Outcome::IdsListed,
        false if said.starts_with("accepted") => Outcome::RepairedWithoutLoss,
        false => Outcome::Harmless,
    }
}

/// Whether the node starts. A refused start must end with exit code 1.
fn starts(worn: &mut Worn) -> bool {
    worn.node.start_with(&[]);
    let mut ended = None;
    wait_until("the node starts or ends", PATIENCE, || {
        ended = worn.node.wait_end(Duration::ZERO);
        ended.is_some() || UnixStream::connect(worn.node.data().join("admin.sock")).is_ok()
    });
    assert!(ended.is_none_or(|status| status.code() == Some(1)), "{ended:?}\n{}", worn.node.log_tail());
    ended.is_none()
}
