//! Detects changes of an application's files by polling, which also works on network and container mounts.
//!
//! A change to a source file, or to a data file that the program reads, causes a reload. A change to a file
//! that the program writes never does, so that a function with a log or a cache does not reload itself.
//!
//! | language | how `dev` learns of reads and writes |
//! |---|---|
//! | Python | the module `fogfun` appends them to a report: `r` or `w`, the path, and a zero byte |
//! | JavaScript | a line of the source names the file, beside a word such as `require` or `writeFile` |

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::fs;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

const SOURCES: [&str; 11] = ["py", "js", "mjs", "cjs", "ts", "rs", "go", "jar", "toml", "yaml", "yml"];
const JAVASCRIPT: [&str; 4] = ["js", "mjs", "cjs", "ts"];
const JAVASCRIPT_READS: [&str; 3] = ["require(", "import", "readFile"];
const JAVASCRIPT_WRITES: [&str; 4] = ["writeFile", "appendFile", "WriteStream", "rename"];
const IGNORED_DIRECTORIES: [&str; 3] = ["node_modules", "target", "__pycache__"];
/// The directory entries examined per scan of a watched folder, breadth first. It bounds the cost in a
/// large tree.
const ENTRIES_MAX: usize = 2_000;

/// The modification time and length of each file.
type FileTimes = BTreeMap<PathBuf, (Option<SystemTime>, u64)>;

pub(super) struct ProjectFileWatcher {
    root: PathBuf,
    /// Further files and folders of the application, which may lie outside of `root`.
    others: Vec<PathBuf>,
    report: PathBuf,
    last: FileTimes,
    /// A changed file that is not reported yet.
    changed: Option<PathBuf>,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum FileAccess {
    Read,
    Written,
}

impl ProjectFileWatcher {
    pub(super) fn new(root: &Path, report: &Path) -> Self {
        let _none_yet = fs::remove_file(report);
        let last = scan(root, &[]);
        Self { root: root.to_owned(), others: Vec::new(), report: report.to_owned(), last, changed: None }
    }

    /// Replaces the further files and folders to watch. Call it before a build, because it may forget
    /// changes that are not reported yet.
    pub(super) fn watch_also(&mut self, others: Vec<PathBuf>) {
        if others != self.others {
            self.last = scan(&self.root, &others);
            self.others = others;
        }
    }

    /// Scans the files. Returns a changed file only once a later scan finds no more changes, because editors
    /// save in several steps.
    pub(super) fn poll_change(&mut self) -> Option<PathBuf> {
        let before = std::mem::replace(&mut self.last, scan(&self.root, &self.others));
        let mut paths = self.last.keys().chain(before.keys().filter(|path| !self.last.contains_key(*path)));
        let Some(path) = paths.find(|path| before.get(*path) != self.last.get(*path) && self.counts(path))
        else {
            return self.changed.take();
        };
        self.changed = Some(path.strip_prefix(&self.root).unwrap_or(path).to_owned());
        None
    }

    fn counts(&self, path: &Path) -> bool {
        match self.use_in_python(path).max(self.use_in_javascript(path)) {
            Some(used) => used == FileAccess::Read,
            None => has_extension(path, &SOURCES) && !is_hidden(path),
        }
    }

    fn use_in_python(&self, path: &Path) -> Option<FileAccess> {
        let of_deleted = || Some(path.parent()?.canonicalize().ok()?.join(path.file_name()?));
        let report = fs::read(&self.report).ok()?;
        let real = path.canonicalize().ok().or_else(of_deleted)?;
        let entries = report.split(|byte| *byte == 0).filter_map(<[u8]>::split_first);
        let of_path = entries.filter(|(_, path)| *path == real.as_os_str().as_bytes());
        of_path.map(|(letter, _)| if *letter == b'r' { FileAccess::Read } else { FileAccess::Written }).max()
    }

    fn use_in_javascript(&self, path: &Path) -> Option<FileAccess> {
        let name = path.file_name()?.to_str()?;
        let is_named = |line: &&str| line.split(['"', '\'', '`', '/']).any(|part| part == name);
        let use_in = |line: &str| {
            let has = |words: &[&str]| words.iter().any(|word| line.contains(word));
            has(&JAVASCRIPT_WRITES)
                .then_some(FileAccess::Written)
                .or(has(&JAVASCRIPT_READS).then_some(FileAccess::Read))
        };
        let sources = self.last.keys().filter(|source| has_extension(source, &JAVASCRIPT));
        let texts = sources.filter_map(|source| fs::read_to_string(source).ok());
        texts.filter_map(|text| text.lines().filter(is_named).filter_map(use_in).max()).max()
    }
}

fn has_extension(path: &Path, extensions: &[&str]) -> bool {
    path.extension().is_some_and(|own| extensions.iter().any(|extension| own == *extension))
}

fn is_hidden(path: &Path) -> bool {
    path.file_name().is_some_and(|name| name.as_bytes().starts_with(b"."))
}

fn scan(root: &Path, others: &[PathBuf]) -> FileTimes {
    let mut files = FileTimes::new();
    let mut seen = BTreeSet::new();
    scan_folder(root, &mut seen, &mut files);
    for path in others {
        match fs::metadata(path) {
            Ok(found) if found.is_file() => {
                files.insert(path.clone(), (found.modified().ok(), found.len()));
            }
            _ => scan_folder(path, &mut seen, &mut files),
        }
    }
    files
}

/// Adds the files below `root`, except in the folders that are `seen`. A link may lead to one of those.
fn scan_folder(root: &Path, seen: &mut BTreeSet<PathBuf>, files: &mut FileTimes) {
    let mut directories = VecDeque::from([root.to_owned()]);
    let mut budget = ENTRIES_MAX;
    while budget > 0
        && let Some(directory) = directories.pop_front()
    {
        if !directory.canonicalize().is_ok_and(|real| seen.insert(real)) {
            continue;
        }
        for entry in fs::read_dir(directory).into_iter().flatten().flatten().take(budget) {
            budget -= 1;
            let path = entry.path();
            let Ok(found) = fs::metadata(&path) else { continue };
            if found.is_file() {
                files.insert(path, (found.modified().ok(), found.len()));
            } else if found.is_dir() && !is_ignored(&path) {
                directories.push_back(path);
            }
        }
    }
}

fn is_ignored(directory: &Path) -> bool {
    is_hidden(directory)
        || IGNORED_DIRECTORIES.iter().any(|name| directory.ends_with(name))
        || directory.join("pyvenv.cfg").exists()
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::symlink;

    use super::*;

    #[test]
    fn a_linked_folder_is_watched_once() {
        let app = tempfile::tempdir().unwrap();
        let shared = tempfile::tempdir().unwrap();
        symlink(shared.path(), app.path().join("shared")).unwrap();
        symlink(app.path(), shared.path().join("back")).unwrap();
        let mut files = ProjectFileWatcher::new(app.path(), &app.path().join("report"));
        fs::write(shared.path().join("words.py"), "").unwrap();
        assert_eq!([files.poll_change(), files.poll_change()], [None, Some("shared/words.py".into())]);
        assert_eq!(files.last.len(), 1);
    }

    #[test]
    fn a_data_file_counts_if_the_program_only_reads_it() {
        let app = tempfile::tempdir().unwrap();
        let root = app.path().canonicalize().unwrap();
        let source = "require('./a.json')\nreadFileSync('b.json')\nwriteFileSync('b.json')\n";
        fs::write(root.join("functions.js"), source).unwrap();
        let mut files = ProjectFileWatcher::new(&root, &root.join("report"));
        let report = format!("r{0}/.env\0r{0}/c.csv\0w{0}/c.csv\0w{0}/d.yaml\0", root.display());
        fs::write(root.join("report"), report).unwrap();
        let names = ["a.json", "b.json", ".env", "c.csv", "d.yaml", "e.yaml", ".#f.py", "log.txt"];
        let reloads = |name: &&str| {
            fs::write(root.join(name), "").unwrap();
            files.poll_change().or(files.poll_change()).is_some()
        };
        assert_eq!(names.into_iter().filter(reloads).collect::<Vec<_>>(), ["a.json", ".env", "e.yaml"]);
    }
}
