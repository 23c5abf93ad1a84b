//! Finds out whether this process runs in a pod, in another container, or directly on a machine.

use std::path::Path;

use fogfun_core::admin::Platform;

pub fn platform() -> Platform {
    detect(&|name| std::env::var_os(name).is_some(), &|path| Path::new(path).exists())
}

fn detect(has_variable: &dyn Fn(&str) -> bool, has_file: &dyn Fn(&str) -> bool) -> Platform {
    if has_variable("KUBERNETES_SERVICE_HOST") {
        return Platform::Pod;
    }
    // Docker and Podman each leave a file. A container that runs systemd is operated like a machine.
    let is_container = has_file("/.dockerenv") || has_file("/run/.containerenv");
    if is_container && !has_file("/run/systemd/system") { Platform::Container } else { Platform::Machine }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_platform_follows_from_a_variable_and_some_files() {
        let with = |found: &[&str]| detect(&|name| found.contains(&name), &|path| found.contains(&path));
        assert_eq!(with(&[]), "machine");
        assert_eq!(with(&["/.dockerenv"]), "container");
        assert_eq!(with(&["/run/.containerenv"]), "container");
        assert_eq!(with(&["/.dockerenv", "/run/systemd/system"]), "machine");
        assert_eq!(with(&["/.dockerenv", "KUBERNETES_SERVICE_HOST"]), "pod");
    }
}
