//! Reads from the kernel's files which board this is, and which disks hold a directory.
//!
//! | fact | source | if that is missing |
//! |---|---|---|
//! | model | `/proc/device-tree/model`, which Docker hides | `Model` in `/proc/cpuinfo` of a Pi's kernel |
//! | device | `/sys/dev/block/MAJOR:MINOR` of the directory | the source in `/proc/self/mountinfo` |
//! | disks | the parent of a partition, and the `slaves` of LUKS, LVM or RAID | the device itself |
//!
//! A volume of a container has the device number of the host's file system, and `/sys` lists the host's
//! devices. Btrfs has numbers of its own, but names its device as the mount's source. An overlay or a network
//! file system has neither, so its disk stays unknown. `/dev` is not needed; the service cannot see it.
//!
//! Sources: `Documentation/ABI/testing/sysfs-dev` and `block/genhd.c` of Linux, proc_pid_mountinfo(5), and
//! `arch/arm64/kernel/cpuinfo.c` of the Raspberry Pi's kernel.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use fogfun_module::{Disk, Hardware};
use rustix::fs::{major, minor};

/// Reads the board's model, and the disks that hold the data directory (or its nearest ancestor if it does
/// not exist yet).
pub fn read(data: &Path) -> Hardware {
    let root = Path::new("/");
    let directory = nearest_real(data);
    let disks = fs::metadata(&directory).map(|found| {
        let number = format!("{}:{}", major(found.dev()), minor(found.dev()));
        disks(root, &number, &directory)
    });
    Hardware { model: model(root), disks: disks.unwrap_or_default() }
}

/// Returns the real path of `path`, or of its nearest ancestor that exists.
pub(crate) fn nearest_real(path: &Path) -> PathBuf {
    let absolute = std::path::absolute(path).unwrap_or_default();
    absolute.ancestors().find_map(|above| above.canonicalize().ok()).unwrap_or_default()
}

fn model(root: &Path) -> Option<String> {
    let of_cpuinfo = || {
        let text = read_text(&root.join("proc/cpuinfo"))?;
        let mut entries = text.lines().filter_map(|line| line.split_once(':'));
        entries.find(|(name, _)| name.trim() == "Model").map(|(_, model)| model.to_owned())
    };
    let model = read_text(&root.join("proc/device-tree/model")).or_else(of_cpuinfo)?;
    Some(model.trim_end_matches('\0').trim().to_owned())
}

/// Returns the physical disks that hold `directory`. `number` is its device number, as `MAJOR:MINOR`.
fn disks(root: &Path, number: &str, directory: &Path) -> Vec<Disk> {
    let of_mount = || {
        let mounts = read_text(&root.join("proc/self/mountinfo"))?;
        let source = root.join("dev").join(mount_of(&mounts, directory)?.source.strip_prefix("/dev/")?);
        // Resolve symbolic links, because `/dev/mapper/NAME` is a link to the device name that `/sys` uses.
        let source = source.canonicalize().unwrap_or(source);
        root.join("sys/class/block").join(source.file_name()?).canonicalize().ok()
    };
    let device = root.join("sys/dev/block").join(number).canonicalize().ok().or_else(of_mount);
    device.map(|device| disks_under(&device, STACKED_DEVICES_MAX)).unwrap_or_default()
}

/// Two fields of a line of `/proc/self/mountinfo`.
pub(crate) struct Mount<'a> {
    source: &'a str,
    /// The options of the file system, separated by commas.
    pub(crate) options: &'a str,
}

/// Returns the innermost mount that contains `directory`. Among several mounts on the same mount point, the
/// last one listed counts.
pub(crate) fn mount_of<'a>(mounts: &'a str, directory: &Path) -> Option<Mount<'a>> {
    let escaped = directory.to_str()?.replace('\\', r"\134").replace(' ', r"\040").replace('\t', r"\011");
    let holding = mounts.lines().filter_map(|line| {
        let (mount, file_system) = line.split_once(" - ")?;
        let point = mount.split(' ').nth(4)?;
        let source = file_system.split(' ').nth(1)?;
        let options = file_system.split(' ').nth(2)?;
        Path::new(&escaped).starts_with(point).then_some((point, Mount { source, options }))
    });
    holding.max_by_key(|(point, _)| point.len()).map(|(_, mount)| mount)
}

/// Returns the physical disks under a block device, through partitions, LUKS, LVM and RAID. `device` is its
/// directory in `/sys/devices`.
fn disks_under(device: &Path, depth_max: usize) -> Vec<Disk> {
    let whole = match device.parent() {
        Some(parent) if device.join("partition").exists() => parent,
        _ => device,
    };
    let entries = fs::read_dir(whole.join("slaves")).into_iter().flatten().flatten();
    let lower: Vec<PathBuf> = entries.filter_map(|entry| entry.path().canonicalize().ok()).collect();
    if !lower.is_empty() && depth_max > 0 {
        return lower.iter().flat_map(|lower| disks_under(lower, depth_max - 1)).collect();
    }
    let name = whole.file_name().unwrap_or_default().to_string_lossy().into_owned();
    // A loop device is a file on a disk that is not known here.
    if name.starts_with("loop") {
        return Vec::new();
    }
    let is_removable = read_text(&whole.join("removable")).is_some_and(|flag| flag.trim() == "1");
    vec![Disk { name, is_removable }]
}

fn read_text(path: &Path) -> Option<String> {
    fs::read(path).ok().map(|bytes| String::from_utf8_lossy(&bytes).into_owned())
}

/// The most layers of block devices that are followed down to a disk. Chosen: LVM on LUKS on RAID has three.
const STACKED_DEVICES_MAX: usize = 8;

#[cfg(test)]
mod tests {
    use super::*;

    const CARD: &str = "sys/devices/platform/emmc2bus/fe340000.mmc/mmc_host/mmc0/mmc0:aaaa/block/mmcblk0";
    const STICK: &str = "sys/devices/platform/scb/usb2/2-1/2-1:1.0/host0/target0:0:0/0:0:0:0/block/sda";
    const ENCRYPTED: &str = "sys/devices/virtual/block/dm-0";
    const PI_4: &str = "Raspberry Pi 4 Model B Rev 1.4";

    /// The kernel's files of a Raspberry Pi with a card, an encrypted device on it, and a USB stick.
    struct Root(tempfile::TempDir);

    impl Root {
        fn new() -> Self {
            let root = Self(tempfile::tempdir().unwrap());
            let partition = format!("{CARD}/mmcblk0p2");
            root.write(&format!("{CARD}/removable"), "0\n");
            root.write(&format!("{partition}/partition"), "2\n");
            root.write(&format!("{STICK}/removable"), "1\n");
            root.write(&format!("{STICK}/sda1/partition"), "1\n");
            root.link(&format!("{ENCRYPTED}/slaves/mmcblk0p2"), &partition);
            root.link("sys/dev/block/179:2", &partition);
            root.link("sys/class/block/mmcblk0p2", &partition);
            root.link("sys/dev/block/8:1", &format!("{STICK}/sda1"));
            root.link("sys/dev/block/254:0", ENCRYPTED);
            root
        }

        fn place(&self, name: &str) -> PathBuf {
            let path = self.0.path().join(name);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            path
        }

        fn write(&self, name: &str, text: &str) {
            fs::write(self.place(name), text).unwrap();
        }

        fn link(&self, name: &str, target: &str) {
            std::os::unix::fs::symlink(self.0.path().join(target), self.place(name)).unwrap();
        }

        fn disks(&self, number: &str, directory: &str) -> Vec<Disk> {
            disks(self.0.path(), number, Path::new(directory))
        }
    }

    fn card() -> Disk {
        Disk { name: "mmcblk0".to_owned(), is_removable: false }
    }

    #[test]
    fn the_model_is_found_also_where_a_container_hides_the_device_tree() {
        let root = Root::new();
        root.write("proc/cpuinfo", "processor\t: 0\nmodel\t\t: 58\nmodel name\t: A PC\n");
        assert_eq!(model(root.0.path()), None);
        root.write("proc/cpuinfo", &format!("processor\t: 0\n\nRevision\t: c03114\nModel\t\t: {PI_4}\n"));
        assert_eq!(model(root.0.path()).as_deref(), Some(PI_4));
        root.write("proc/device-tree/model", "Hardkernel ODROID-C4\0");
        assert_eq!(model(root.0.path()).as_deref(), Some("Hardkernel ODROID-C4"));
    }

    #[test]
    fn a_partition_and_an_encrypted_device_lead_to_their_disk() {
        let root = Root::new();
        assert_eq!(root.disks("179:2", "/data"), [card()]);
        assert_eq!(root.disks("254:0", "/data"), [card()]);
        assert_eq!(root.disks("8:1", "/data"), [Disk { name: "sda".to_owned(), is_removable: true }]);
    }

    #[test]
    fn a_volume_on_btrfs_is_found_by_its_mount_and_an_overlay_is_not() {
        let root = Root::new();
        root.write(
            "proc/self/mountinfo",
            "700 600 0:52 / / rw,relatime master:1 - overlay overlay rw,lowerdir=/a\n\
             710 700 0:30 /volumes/a /my\\040data rw - btrfs /dev/mmcblk0p2 rw,subvol=/\n\
             720 710 0:60 / /my\\040data/remote rw - nfs4 attic:/share rw\n",
        );
        assert_eq!(root.disks("0:41", "/my data/node"), [card()]);
        assert_eq!(root.disks("0:52", "/my database"), []);
        assert_eq!(root.disks("0:60", "/my data/remote/node"), []);
    }

    #[test]
    fn a_directory_that_does_not_exist_yet_is_on_the_disk_of_its_parent() {
        let parent = tempfile::tempdir().unwrap();
        assert_eq!(read(&parent.path().join("data/node")), read(parent.path()));
    }
}
