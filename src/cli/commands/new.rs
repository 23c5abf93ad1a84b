//! The command `new`: writes a small application from the files in `templates/`.
//!
//! The templates are valid sources in the namespace `example`, so that tests and type checkers can read them.

use std::fs;
use std::path::Path;

use fogfun_host::programs::interpreter;

use crate::cli::application::secret_files;
use crate::cli::arguments::New;
use crate::cli::{Exit, Failure, print};

const MODULE: &str = include_str!("../templates/module.yaml");
const PYTHON: &[(&str, &str)] = &[
    ("functions.py", include_str!("../templates/functions.py")),
    ("test_functions.py", include_str!("../templates/test_functions.py")),
    ("requirements.txt", REQUIREMENTS),
    ("Dockerfile", PYTHON_IMAGE),
];
const APP: &[(&str, &str)] = &[
    ("app.py", include_str!("../templates/app.py")),
    ("test_app.py", include_str!("../templates/test_app.py")),
    ("requirements.txt", REQUIREMENTS),
    ("Dockerfile", PYTHON_IMAGE),
];
const REQUIREMENTS: &str =
    "# The packages that the functions import, one per line, apart from fogfun and statefun.\n";
const PYTHON_IMAGE: &str = include_str!("../templates/python.Dockerfile");
const JAVASCRIPT: &[(&str, &str)] = &[
    ("functions.js", include_str!("../templates/functions.js")),
    ("functions.test.js", include_str!("../templates/functions.test.js")),
    ("package.json", include_str!("../templates/package.json")),
    ("Dockerfile", include_str!("../templates/javascript.Dockerfile")),
];
// Cargo leaves a directory out of a package if it contains a file named Cargo.toml.
const RUST: &[(&str, &str)] = &[
    ("src/main.rs", include_str!("../templates/main.rs")),
    ("Cargo.toml", include_str!("../templates/manifest.toml")),
];
const RUST_APP: &[(&str, &str)] = &[
    ("src/main.rs", include_str!("../templates/objects.rs")),
    ("Cargo.toml", include_str!("../templates/manifest.toml")),
];
const CHECK_PATH: &str = "    # check the path to FogFun's sources in Cargo.toml\n";
const NOT_IN_GIT: &str = include_str!("../templates/gitignore");
const NOT_IN_IMAGE: &str = include_str!("../templates/dockerignore");
/// The longest application name. It leaves room in the names and client ids that are derived from it.
const NAME_BYTES_MAX: usize = 64;

pub(crate) fn new(arguments: &New) -> Result<Exit, Failure> {
    let directory = &arguments.name;
    let name = name_of(directory)?;
    let (files, module, prepare, test) = match (arguments.rust, arguments.javascript) {
        (false, false) if arguments.app => (APP, None, "", format!("{} -m unittest", python())),
        (true, false) if arguments.app => (RUST_APP, None, CHECK_PATH, "cargo test".to_owned()),
        (_, true) if arguments.app => {
            return Err(Failure::usage("--app writes Python or Rust: leave out --javascript"));
        }
        (false, false) => (PYTHON, Some(MODULE.to_owned()), "", format!("{} -m unittest", python())),
        (false, true) => {
            // The JavaScript SDK has no type for doubles, so the function takes JSON.
            let module = MODULE
                .replace("python3 functions.py", "node functions.js")
                .replace("format: number", "format: json");
            (JAVASCRIPT, Some(module), "    npm install\n", "npm test".to_owned())
        }
        (true, false) => {
            let without_endpoint = MODULE.split_once("---\n").map_or(MODULE, |(_, rest)| rest);
            (RUST, Some(without_endpoint.to_owned()), CHECK_PATH, "cargo test".to_owned())
        }
        (true, true) => {
            return Err(Failure::usage("choose --rust or --javascript, not both"));
        }
    };

    let shown = directory.display();
    if fs::read_dir(directory).is_ok_and(|mut entries| entries.next().is_some()) {
        return Err(format!("{shown} exists and is not empty; choose another name").into());
    }

    let mut files: Vec<(&str, String)> = files.iter().map(|&(file, text)| (file, text.to_owned())).collect();
    if files.iter().any(|(file, _)| *file == "Dockerfile") {
        files.push((".dockerignore", format!("{}\n{NOT_IN_IMAGE}", secret_files::dockerignore_lines())));
    }
    files.extend(module.map(|text| ("module.yaml", text)));
    files.push((".gitignore", format!("{}\n{NOT_IN_GIT}", secret_files::gitignore_lines())));

    for (file, text) in files {
        let path = directory.join(file);
        fs::create_dir_all(path.parent().unwrap_or(directory))
            .and_then(|()| fs::write(&path, text.replace("example", name)))
            .map_err(|error| format!("{}: {error}", path.display()))?;
        print(&format!("Created {}", path.display()));
    }

    if !(arguments.app || arguments.rust || arguments.javascript) {
        print("\nThis function uses StateFun's SDK. For a Python class, as in the tutorial, add --app.");
    }

    let program = std::env::args_os().next().unwrap_or_default();
    let program = match Path::new(&program) {
        // The printed command uses an absolute path, because a relative one would not work after its `cd`.
        path if path.iter().count() > 1 => std::path::absolute(path).unwrap_or_default(),
        name => name.to_owned(),
    };
    print(&format!(
        "\nRun it:\n    cd {shown}\n{prepare}    {} dev\nTest it:\n    {test}",
        program.display()
    ));
    print(&format!("Keep it running on a board:\n    {} deploy USER@BOARD", program.display()));
    Ok(Exit::Done)
}

/// Returns the directory's name if it is valid as a namespace, a topic level and a package name.
fn name_of(directory: &Path) -> Result<&str, Failure> {
    let name = directory.file_name().and_then(|name| name.to_str()).unwrap_or_default();
    let is_valid = name.starts_with(|first: char| first.is_ascii_alphabetic())
        && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte))
        && name.len() <= NAME_BYTES_MAX
        && name != "fogfun";
    let rule = "letters, digits, `-` and `_`, starting with a letter; `fogfun` is reserved";
    let invalid =
        || format!("`{}` is not a valid name: use up to {NAME_BYTES_MAX} {rule}", directory.display());
    if is_valid { Ok(name) } else { Err(Failure::usage(invalid())) }
}

/// Returns the command for the Python that runs the functions.
fn python() -> String {
    let active = std::env::var_os("VIRTUAL_ENV").map(|root| Path::new(&root).join("bin"));
    let inactive = interpreter::virtual_environment().filter(|own| Some(own) != active.as_ref());
    inactive.unwrap_or_default().join("python3").display().to_string()
}
