//! The names of the files that hold secrets.
//!
//! This is the only such list. `new` keeps these files out of git and images, and `deploy` treats them as
//! secret even if the module does not refer to them.

/// Patterns for a file's name in any directory. Only the first character may be `*`.
const PATTERNS: [&str; 19] = [
    "password",
    "passwords",
    "*-password",
    "*_password",
    "*.password",
    "passwd",
    "token",
    "*-token",
    "*_token",
    "*users",
    "*.env",
    ".env.local",
    "*-key",
    "*_key",
    "*.key",
    "*.pem",
    "*.p12",
    "secrets.yaml",
    "flink-module.yaml",
];

/// Whether the name at the end of `path` is that of a secret file.
pub(crate) fn has_secret_name(path: &str) -> bool {
    let name = path.rsplit_once('/').map_or(path, |(_, name)| name);
    PATTERNS.iter().any(|pattern| match pattern.strip_prefix('*') {
        Some(ending) => name.ends_with(ending),
        None => name == *pattern,
    })
}

/// Returns the lines for a `.gitignore`.
pub(crate) fn gitignore_lines() -> String {
    format!(
        "# Secret files, but no directories with such names. Add your own.\n{}\n!*/\n",
        PATTERNS.join("\n")
    )
}

/// Returns the lines for a `.dockerignore`. Its patterns cannot tell a file from a directory.
pub(crate) fn dockerignore_lines() -> String {
    let patterns = PATTERNS.map(|pattern| format!("**/{pattern}")).join("\n");
    format!(
        "# Secret files, but no code in directories with such names. Add your own, and mount them.\n\
         {patterns}\n!**/*.py\n!**/*.js\n\
         # Docker's legacy builder looks only into a directory whose name it finds here.\n\
         !users/*.py\n"
    )
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::path::Path;

    use super::*;

    #[test]
    fn only_the_name_of_a_file_makes_it_secret() {
        for path in ["token", "sites/north/north.password", ".env", "tls/ca-key.pem", "devices-users"] {
            assert!(has_secret_name(path), "{path}");
        }
        for path in ["north/page-key", "db_password", "api_token", ".env.local", "client.p12"] {
            assert!(has_secret_name(path), "{path}");
        }
        for path in ["users/prices.csv", "token.py", "subtoken", "access.acl"] {
            assert!(!has_secret_name(path), "{path}");
        }
    }

    #[test]
    fn the_manual_gives_its_secret_files_only_such_names() {
        let docs = Path::new(env!("CARGO_MANIFEST_DIR")).join("docs");
        let pages =
            ["guide", "reference"].into_iter().flat_map(|part| fs::read_dir(docs.join(part)).unwrap());
        let text: String = pages.filter_map(|page| fs::read_to_string(page.unwrap().path()).ok()).collect();

        for before in ["passwordFile: ", "keyFile: ", "usersFile: ", "{file:", "passwd --file ", "-keyout "] {
            let rests = text.split(before).skip(1);
            let paths = rests.filter_map(|rest| rest.split([' ', '\n', '`', ',', '}']).next());
            // The others lie outside the application's folder, or are placeholders.
            let in_folder: Vec<&str> = paths.filter(|path| path.starts_with(char::is_lowercase)).collect();
            assert!(!in_folder.is_empty(), "{before}");
            for path in in_folder {
                assert!(has_secret_name(path), "{before}{path}");
            }
        }
    }
}
