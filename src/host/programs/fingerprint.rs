//! Fingerprints of the code that a node runs.
//!
//! Boards compare the narrow fingerprints from `hash_programs`, because their folders may differ in other
//! files. A node compares the wide fingerprint from `hash_application` with those of its own earlier starts.
//! A replica compares its fingerprint from [`hash_code`] with the node's.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::io::Read;
use std::path::{Path, PathBuf};

use fogfun_core::remote::program::Program;
use fogfun_disk::files::hash;
use fogfun_module::{Application, Specification};
use xxhash_rust::xxh3::xxh3_64_with_seed;

/// Hashes what a rollout changes: the FogFun binary, the program's command, and the sources and settings in
/// its folder.
pub(super) fn hash_application(program: &Program) -> u64 {
    // The binary's size tells builds of FogFun apart without reading the file.
    let build = Path::new("/proc/self/exe").metadata().map_or(0, |binary| binary.len());
    let mut sum = xxh3_64_with_seed(program.to_string().as_bytes(), build);
    for (_, hash) in hash_program(program) {
        sum = xxh3_64_with_seed(&hash.to_le_bytes(), sum);
    }
    for path in sources_in(&program.directory, ENTRIES_MAX) {
        let name = path.strip_prefix(&program.directory).unwrap_or(&path);
        let length = path.metadata().map_or(0, |file| file.len());
        sum = xxh3_64_with_seed(name.as_os_str().as_encoded_bytes(), sum.wrapping_add(length));
        sum = xxh3_64_with_seed(&head(&path), sum);
    }
    sum
}

/// Hashes the programs' commands, their time zone and all code in their folder except tests, but no settings
/// and no data.
pub fn hash_code(module: &Specification) -> u64 {
    // Hash the time zone's summer and winter offsets instead of its name, because one zone has several names.
    let offsets = SOLSTICES_MS.map(|unix_ms| module.time.zone.offset_hours(unix_ms));
    xxh3_64_with_seed(format!("{offsets:?}{}", listing_of_code(module)).as_bytes(), 0)
}

/// The application's version in a site's report. It is the same at all sites with the same code. Without
/// programs, the functions are in the binary.
pub(crate) fn version_of(module: &Specification) -> String {
    let listing = listing_of_code(module);
    let hash = if listing.is_empty() {
        hash_binary().map(|(_, hash)| hash)
    } else {
        Some(xxh3_64_with_seed(listing.as_bytes(), 0))
    };
    hash.map(|hash| format!("{:08x}", hash >> 32)).unwrap_or_default()
}

fn listing_of_code(module: &Specification) -> String {
    let mut listing = String::new();
    for (index, endpoint) in module.endpoints.iter().enumerate() {
        let Some(program) = endpoint.program() else { continue };
        listing += &format!("\0{index} {program}");
        for (name, hash) in hash_program(program) {
            listing += &format!("\0{name} {hash}");
        }
        for path in sources_in(&program.directory, CODE_ENTRIES_MAX) {
            let name = path.strip_prefix(&program.directory).unwrap_or(&path);
            if is_code(name) {
                listing += &format!("\0{} {}", name.display(), hash(&path, 0).unwrap_or(0));
            }
        }
    }
    listing
}

fn is_code(name: &Path) -> bool {
    let file = name.file_name().unwrap_or_default().to_string_lossy();
    let is_test = name.starts_with("tests") || file.starts_with("test_") || file.contains(".test.");
    !is_test && has_extension(name, &CODE_EXTENSIONS)
}

fn has_extension(path: &Path, extensions: &[&str]) -> bool {
    path.extension().is_some_and(|end| extensions.iter().any(|it| end == *it))
}

/// The files of code and settings in a folder, without those of hidden directories and installed packages.
fn sources_in(folder: &Path, entries_max: usize) -> BTreeSet<PathBuf> {
    let mut sources = BTreeSet::new();
    let mut unread = VecDeque::from([folder.to_owned()]);
    let mut room = entries_max;
    while let Some(directory) = unread.pop_front() {
        let Ok(entries) = directory.read_dir() else { continue };
        for entry in entries.flatten().take(room) {
            room -= 1;
            let path = entry.path();
            let is_hidden = entry.file_name().as_encoded_bytes().starts_with(b".");
            let is_source =
                has_extension(&path, &CODE_EXTENSIONS) || has_extension(&path, &SETTINGS_EXTENSIONS);
            if is_source && path.is_file() {
                sources.insert(path);
            } else if entry.file_type().is_ok_and(|it| it.is_dir()) && !is_hidden && !has_packages(&path) {
                unread.push_back(path);
            }
        }
    }
    sources
}

fn has_packages(directory: &Path) -> bool {
    directory.ends_with("node_modules") || directory.join("pyvenv.cfg").exists()
}

pub(crate) fn hash_binary() -> Option<(String, u64)> {
    Some((format!("binary for {}", platform()), hash(Path::new("/proc/self/exe"), 0).ok()?))
}

/// Returns the CPU architecture, and `-musl` if it applies. It labels a binary's fingerprint, because the
/// same source gives different machine code on each platform.
fn platform() -> String {
    format!("{}{}", std::env::consts::ARCH, if cfg!(target_env = "musl") { "-musl" } else { "" })
}

pub(crate) fn hash_programs(module: &Application) -> BTreeMap<String, u64> {
    let programs = module.endpoints.iter().filter_map(|endpoint| endpoint.program());
    let of_each = |program: &Program| hash_deployment(program).into_iter().chain(hash_program(program));
    programs.flat_map(|program| of_each(program)).take(FILES_MAX).collect()
}

/// Hashes the file `.deployed`, in which `fogfun deploy` has noted the version. That version covers the whole
/// folder and the environment variables.
fn hash_deployment(program: &Program) -> Option<(String, u64)> {
    Some(("deployment".to_owned(), hash(&program.directory.join(".deployed"), 0).ok()?))
}

/// Hashes each file that the program's arguments name, with the files that it imports. If they name none,
/// hashes the command itself, unless that is Python.
fn hash_program(program: &Program) -> Vec<(String, u64)> {
    let is_file = |word: &&String| program.directory.join(word).is_file();
    let mut names: Vec<&String> = program.words.iter().skip(1).filter(is_file).collect();
    if names.is_empty() {
        names.extend(program.words.first().filter(|word| is_file(word) && !word.contains("python")));
    }
    let of_file = |name: &String| {
        let path = program.directory.join(name);
        let hash = with_imports(&path).iter().try_fold(0, |seed, file| hash(file, seed)).ok()?;
        let is_native = head(&path).starts_with(b"\x7fELF");
        Some((if is_native { format!("{name} for {}", platform()) } else { name.clone() }, hash))
    };
    names.into_iter().filter_map(of_file).collect()
}

/// Returns `path` and the files that it may import: files with the same extension in the same directory,
/// whose names are mentioned in `path` or in another of the returned files.
fn with_imports(path: &Path) -> BTreeSet<PathBuf> {
    let entries =
        path.parent().and_then(|directory| directory.read_dir().ok()).into_iter().flatten().flatten();
    let is_alike = |other: &PathBuf| path.extension().is_some() && other.extension() == path.extension();
    let siblings: BTreeSet<PathBuf> = entries.map(|entry| entry.path()).filter(is_alike).collect();
    let mut found = std::iter::once(path.to_owned()).collect::<BTreeSet<_>>();
    let mut unread = vec![path.to_owned()];
    while let Some(file) = unread.pop()
        && found.len() < FILES_MAX
    {
        let text = String::from_utf8_lossy(&head(&file)).into_owned();
        let lines =
            text.lines().filter(|line| ["import", "require", "from"].iter().any(|it| line.contains(it)));
        let is_gap = |letter: char| !letter.is_alphanumeric() && !"_-".contains(letter);
        let words: BTreeSet<&str> = lines.flat_map(|line| line.split(is_gap)).collect();
        let is_named =
            |it: &&PathBuf| it.file_stem().is_some_and(|stem| words.contains(&*stem.to_string_lossy()));
        unread.extend(siblings.iter().filter(is_named).filter(|it| found.insert((*it).clone())).cloned());
    }
    found
}

/// The beginning of a file; empty if it cannot be read.
fn head(path: &Path) -> Vec<u8> {
    let mut bytes = Vec::new();
    let _unreadable =
        std::fs::File::open(path).and_then(|file| file.take(CHUNK_BYTES).read_to_end(&mut bytes));
    bytes
}

const CODE_EXTENSIONS: [&str; 6] = ["py", "js", "mjs", "cjs", "ts", "sh"];
const SETTINGS_EXTENSIONS: [&str; 5] = ["json", "yaml", "yml", "toml", "txt"];
/// The most directory entries that are examined for a fingerprint, from the top down. Chosen: far more than
/// an application has, and few enough for a module that lies in a home directory.
const ENTRIES_MAX: usize = 1024;
/// The most directory entries that are examined for the fingerprint that a node and a `fogfun replica`
/// compare. The folder may have many data files.
const CODE_ENTRIES_MAX: usize = 100_000;
/// Two dates, in June and December 2025, at which a time zone's offsets are sampled. All later versions of
/// the time zone database agree on them.
const SOLSTICES_MS: [u64; 2] = [1_750_464_000_000, 1_766_275_200_000];
/// The most code fingerprints that a board gossips, and the most files that one fingerprint covers.
const FILES_MAX: usize = 32;
const CHUNK_BYTES: u64 = 64 * 1024;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_fingerprint_covers_the_script_and_its_imports_but_not_its_interpreter() {
        let directory = tempfile::tempdir().unwrap();
        let words = ["./run", "-u", "f.py"].map(str::to_owned).into();
        let program = Program { words, directory: directory.path().to_owned(), processes: 1 };
        let changes = |name: &str, text: &str| {
            let before = hash_program(&program);
            std::fs::write(directory.path().join(name), text).unwrap();
            hash_program(&program) != before
        };
        assert!(changes("f.py", "import prices") && changes("prices.py", "from tax import rate"));
        assert!(changes("tax.py", "rate = 1") && changes("tax.py", "rate = 2"));
        assert!(!changes("run", "an interpreter") && !changes("test_f.py", "import f"));
        assert_eq!(hash_program(&program)[0].0, "f.py");
    }

    #[test]
    fn the_version_of_a_replica_changes_with_all_code_but_not_with_its_place_tests_or_data() {
        let version_with = |name: &str| {
            let directory = tempfile::tempdir().unwrap();
            let path = directory.path().join(name);
            std::fs::create_dir_all(path.parent().unwrap()).unwrap();
            std::fs::write(path, "1").unwrap();
            let file = directory.path().join("module.yaml").display().to_string();
            let text = "kind: io.statefun.endpoints.v2/http\nspec: {functions: a/*, program: python3 f.py}";
            hash_code(&Specification::parse(&file, text, &|_| None).unwrap())
        };
        let plain = version_with("README.md");
        for name in ["test_f.py", "tests/a.py", "cache.json", ".deployed"] {
            assert_eq!(version_with(name), plain, "{name}");
        }
        for name in ["f.py", "rooms/heating.py"] {
            assert_ne!(version_with(name), plain, "{name}");
        }
    }

    #[test]
    fn the_version_of_a_replica_has_its_time_zone_and_the_code_behind_many_files() {
        let directory = tempfile::tempdir().unwrap();
        let version_in = |zone: &str| {
            let file = directory.path().join("module.yaml").display().to_string();
            let text = "kind: io.statefun.endpoints.v2/http\nspec: {functions: a/*, program: python3 f.py}";
            hash_code(&Specification::parse(&file, text, &|_| Some(zone.to_owned())).unwrap())
        };
        assert_eq!(version_in("UTC"), version_in("Etc/UTC"));
        assert_ne!(version_in("UTC"), version_in("Europe/London"));
        for number in 0..ENTRIES_MAX {
            std::fs::write(directory.path().join(format!("{number}.png")), "").unwrap();
        }
        let before = version_in("UTC");
        std::fs::create_dir(directory.path().join("rooms")).unwrap();
        std::fs::write(directory.path().join("rooms/heating.py"), "").unwrap();
        assert_ne!(version_in("UTC"), before);
    }

    #[test]
    fn an_application_changes_with_its_packages_and_requirements_but_not_with_its_data() {
        let directory = tempfile::tempdir().unwrap();
        let program = Program {
            words: vec!["python3".to_owned()],
            directory: directory.path().to_owned(),
            processes: 1,
        };
        let changes = |name: &str, text: &str| {
            let before = hash_application(&program);
            let path = directory.path().join(name);
            std::fs::create_dir_all(path.parent().unwrap()).unwrap();
            std::fs::write(path, text).unwrap();
            hash_application(&program) != before
        };
        for name in ["rooms/heating/rules.py", "requirements.txt", "module.yaml"] {
            assert!(changes(name, "1") && changes(name, "2") && !changes(name, "2"), "{name}");
        }
        for name in
            ["data/served", "server.pem", "..2026/f.py", "node_modules/a.js", "e/pyvenv.cfg", "e/a.py"]
        {
            assert!(!changes(name, "1"), "{name}");
        }
    }
}
