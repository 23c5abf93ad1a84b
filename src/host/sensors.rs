//! Reads host name, temperature, power state and free space from the kernel's files, where they exist.

use std::path::{Path, PathBuf};

use fogfun_advice::metrics::HostSensors;

/// Reads the sensors. The throttling flags come from the firmware, which may take some milliseconds.
pub fn read() -> HostSensors {
    read_below(Path::new("/sys"))
}

fn read_below(sys: &Path) -> HostSensors {
    HostSensors {
        temperature_milli: read_file(sys.join("class/thermal/thermal_zone0/temp"))
            .and_then(|text| text.parse().ok()),
        throttled: throttled(sys),
        is_under_voltage: is_under_voltage(sys),
    }
}

/// Reads the Raspberry Pi firmware's throttling flags from sysfs. The device is `soc/soc:firmware`; on a Pi
/// 5, both names also contain an address.
fn throttled(sys: &Path) -> Option<u32> {
    let mut devices = entries(sys.join("devices/platform"), "soc").flat_map(|soc| entries(soc, "firmware"));
    let text = devices.find_map(|firmware| read_file(firmware.join("get_throttled")))?;
    u32::from_str_radix(text.trim_start_matches("0x"), 16).ok()
}

/// Reads the under-voltage alarm of the hwmon device `rpi_volt`, which also exists in kernels without
/// `get_throttled`.
fn is_under_voltage(sys: &Path) -> Option<bool> {
    let is_it = |device: &PathBuf| read_file(device.join("name")).as_deref() == Some("rpi_volt");
    let device = entries(sys.join("class/hwmon"), "hwmon").find(is_it)?;
    read_file(device.join("in0_lcrit_alarm")).map(|alarm| alarm != "0")
}

/// The entries of a directory that have `word` in their name.
fn entries(directory: PathBuf, word: &str) -> impl Iterator<Item = PathBuf> {
    let all = std::fs::read_dir(directory).into_iter().flatten().flatten();
    all.filter(move |entry| entry.file_name().to_string_lossy().contains(word)).map(|entry| entry.path())
}

/// Returns the size and the free space of the file system that holds `path`.
pub(crate) fn storage_bytes(path: &Path) -> Option<[u64; 2]> {
    let found = rustix::fs::statvfs(path).ok()?;
    Some([found.f_blocks, found.f_bavail].map(|blocks| blocks.saturating_mul(found.f_frsize)))
}

/// The host name; empty if unavailable.
pub fn host_name() -> String {
    read_file("/proc/sys/kernel/hostname").unwrap_or_default()
}

fn read_file(path: impl AsRef<Path>) -> Option<String> {
    std::fs::read_to_string(path).ok().map(|text| text.trim().to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn power_with(files: &[(&str, &str)]) -> (Option<u32>, Option<bool>) {
        let sys = tempfile::tempdir().unwrap();
        for (name, text) in files {
            std::fs::create_dir_all(sys.path().join(name).parent().unwrap()).unwrap();
            std::fs::write(sys.path().join(name), text).unwrap();
        }
        let sensors = read_below(sys.path());
        (sensors.throttled, sensors.is_under_voltage)
    }

    #[test]
    fn under_voltage_is_read_from_the_firmware_and_from_hwmon() {
        for firmware in ["soc/soc:firmware", "soc@107c000000/soc@107c000000:firmware"] {
            let file = format!("devices/platform/{firmware}/get_throttled");
            assert_eq!(power_with(&[(&file, "50005\n")]), (Some(0x5_0005), None));
        }
        let other = [("class/hwmon/hwmon0/name", "pmic\n"), ("class/hwmon/hwmon0/in0_lcrit_alarm", "1\n")];
        assert_eq!(power_with(&other), (None, None));
        for (alarm, is_low) in [("0\n", false), ("1\n", true)] {
            let own =
                [("class/hwmon/hwmon3/name", "rpi_volt\n"), ("class/hwmon/hwmon3/in0_lcrit_alarm", alarm)];
            assert_eq!(power_with(&[other, own].concat()), (None, Some(is_low)));
        }
    }
}
