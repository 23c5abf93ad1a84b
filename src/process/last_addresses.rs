//! Remembers the addresses of host names, for use while the name server does not answer or fails.
//!
//! The name server is often a home router, which may fail together with a board. Each lookup still asks it,
//! but waits only briefly if the name was resolved before. A late answer is used for the next lookup.
//!
//! A board of a cluster restarts its process at each handover of leadership, so it also keeps the addresses
//! in a file. Each line has a name and its addresses.

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use super::detach;
use super::names;

static KNOWN: KnownAddresses = KnownAddresses::new();

/// Returns the name's addresses, or else those that it last had. Blocks.
pub fn resolve(host: &str, port: u16) -> io::Result<Vec<SocketAddr>> {
    let mut addresses = KNOWN.resolve(host, |host| names::resolve(host, 0))?;
    addresses.iter_mut().for_each(|address| address.set_port(port));
    Ok(addresses)
}

/// Loads the addresses that earlier processes have saved in the directory `data`, and saves new ones there
/// from now on.
pub fn keep_in(data: &Path) {
    KNOWN.keep_in(data.join("addresses"));
}

struct KnownAddresses {
    table: Mutex<AddressCache>,
    saving: Mutex<()>,
}

struct AddressCache {
    names: BTreeMap<String, CachedHost>,
    file: Option<PathBuf>,
}

#[derive(Default)]
struct CachedHost {
    addresses: Vec<SocketAddr>,
    /// Whether a thread is already waiting for the name server's answer for this name. No second one is
    /// started then, so that threads do not pile up while the server is silent.
    is_asked: bool,
    /// This name's addresses as last saved to disk.
    saved: Vec<SocketAddr>,
    saved_at: Option<Instant>,
}

impl KnownAddresses {
    const fn new() -> Self {
        Self {
            table: Mutex::new(AddressCache { names: BTreeMap::new(), file: None }),
            saving: Mutex::new(()),
        }
    }

    fn keep_in(&self, file: PathBuf) {
        let text = std::fs::read(&file).unwrap_or_default();
        let mut table = self.lock();
        for line in String::from_utf8_lossy(&text).lines().take(NAMES_MAX) {
            let Some((host, words)) = line.split_once(' ') else { continue };
            let saved: Vec<SocketAddr> = words.split(' ').filter_map(|word| word.parse().ok()).collect();
            table.names.insert(
                host.to_owned(),
                CachedHost { addresses: saved.clone(), saved, ..CachedHost::default() },
            );
        }
        table.file = Some(file);
    }

    fn resolve(
        &'static self,
        host: &str,
        ask: impl FnOnce(&str) -> io::Result<Vec<SocketAddr>> + Send + 'static,
    ) -> io::Result<Vec<SocketAddr>> {
        let last =
            |name: &mut CachedHost| (name.addresses.clone(), std::mem::replace(&mut name.is_asked, true));
        let known = self.lock().names.get_mut(host).filter(|name| !name.addresses.is_empty()).map(last);
        let Some((last, was_asked)) = known else { return self.note(host, ask(host)) };
        if was_asked {
            return Ok(last);
        }
        let name = host.to_owned();
        let (answer, answered) = std::sync::mpsc::channel();
        detach(move || drop(answer.send(self.note(&name, ask(&name)))));
        Ok(answered
            .recv_timeout(WAIT_MAX)
            .ok()
            .and_then(Result::ok)
            .filter(|new| !new.is_empty())
            .unwrap_or(last))
    }

    /// Records the name server's answer, and returns it.
    fn note(&'static self, host: &str, answer: io::Result<Vec<SocketAddr>>) -> io::Result<Vec<SocketAddr>> {
        let mut table = self.lock();
        if let Some(name) = table.names.get_mut(host) {
            name.is_asked = false;
        }
        let addresses = answer?;
        if !addresses.is_empty() && (table.names.len() < NAMES_MAX || table.names.contains_key(host)) {
            let name = table.names.entry(host.to_owned()).or_default();
            name.addresses.clone_from(&addresses);
            if name.begin_save()
                && let Some(file) = table.file.clone()
            {
                // Save on another thread, because the disk may hang.
                detach(move || self.save(&file));
            }
        }
        Ok(addresses)
    }

    fn save(&self, file: &Path) {
        let _one_at_a_time = self.saving.lock().unwrap_or_else(PoisonError::into_inner);
        let text = self.lock().text();
        if let Err(error) = std::fs::write(file, text) {
            log::warn!(
                "cannot save the DNS cache {}: {error}; after a restart, this board cannot resolve host \
                 names while DNS is down",
                file.display()
            );
        }
    }

    fn lock(&self) -> MutexGuard<'_, AddressCache> {
        self.table.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl AddressCache {
    fn text(&self) -> String {
        let line = |(host, name): (&String, &CachedHost)| {
            name.saved.iter().fold(host.clone(), |line, address| format!("{line} {address}")) + "\n"
        };
        self.names.iter().map(line).collect()
    }
}

impl CachedHost {
    /// Returns whether the file must be written, because the name has a new address and its last save is long
    /// enough ago. If so, notes the addresses as saved.
    fn begin_save(&mut self) -> bool {
        let is_new = self.addresses.iter().any(|address| !self.saved.contains(address));
        let is_due = is_new && self.saved_at.is_none_or(|at| at.elapsed() >= SAVE_EVERY);
        if is_due {
            // The first save for a name does not start the `SAVE_EVERY` interval, because it does not show
            // that the addresses change often.
            self.saved_at = (!self.saved.is_empty()).then(Instant::now);
            self.saved.clone_from(&self.addresses);
        }
        is_due
    }
}

/// How long a lookup waits for the name server before it uses the remembered addresses. A name server in the
/// house takes milliseconds.
const WAIT_MAX: Duration = Duration::from_millis(300);
/// The least time between saves for one name. A name in the cloud may have other addresses at each lookup.
const SAVE_EVERY: Duration = Duration::from_secs(600);
/// The most host names whose addresses are remembered. An endpoint's URL may have a different host for each
/// function.
const NAMES_MAX: usize = 256;

#[cfg(test)]
mod tests {
    use super::*;

    fn known() -> &'static KnownAddresses {
        Box::leak(Box::new(KnownAddresses::new()))
    }

    fn at(last: u8) -> Vec<SocketAddr> {
        vec![SocketAddr::from(([10, 0, 0, last], 0))]
    }

    fn fails(_: &str) -> io::Result<Vec<SocketAddr>> {
        Err(io::Error::other("no name server"))
    }

    fn wait_until(holds: impl Fn() -> bool) {
        let begin = Instant::now();
        while !holds() {
            assert!(begin.elapsed() < Duration::from_secs(30));
            std::thread::yield_now();
        }
    }

    #[test]
    fn a_silent_name_server_is_asked_once_and_its_late_answer_counts() {
        let known = known();
        known.resolve("attic", fails).unwrap_err();
        assert_eq!(known.resolve("attic", |_| Ok(at(1))).unwrap(), at(1));
        let (answer, answered) = std::sync::mpsc::channel();
        assert_eq!(known.resolve("attic", move |_| Ok(answered.recv().unwrap())).unwrap(), at(1));
        assert_eq!(known.resolve("attic", |_| Ok(at(9))).unwrap(), at(1));
        answer.send(at(2)).unwrap();
        wait_until(|| known.resolve("attic", fails).unwrap() == at(2));
    }

    #[test]
    fn the_next_process_needs_no_name_server() {
        let directory = tempfile::tempdir().unwrap();
        let with_file = || {
            let known = known();
            known.keep_in(directory.path().join("addresses"));
            known
        };
        std::fs::write(directory.path().join("addresses"), b"\xff\0\nattic 10.0").unwrap();
        let first = with_file();
        first.resolve("attic", fails).unwrap_err();
        first.resolve("attic", |_| Ok(at(1))).unwrap();
        first.resolve("cellar", |_| Ok(at(2))).unwrap();
        let has = |host, last| with_file().resolve(host, fails).is_ok_and(|found| found == at(last));
        wait_until(|| has("attic", 1) && has("cellar", 2));
    }
}
