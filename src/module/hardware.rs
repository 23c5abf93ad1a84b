//! How `--board auto` chooses the pause between commits, based on the board and the data directory's disk.
//!
//! | the data is on | Raspberry Pi | another machine |
//! |---|---|---|
//! | an SD card, eMMC or a USB stick | the pause of its board file | the pause of `rpi3bplus` |
//! | another disk | no pause | no pause |
//! | a disk that cannot be found | the pause of its board file | no pause |
//!
//! `--board auto` chooses only the pause between commits, which also determines the log's compression. All
//! other limits are those of the board file `generic`, so whatever fits into `generic` fits here.
//! `host::process::hardware` reads the kernel's files.

use super::BoardProfile;

/// What the kernel says about this machine.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Hardware {
    /// The model in the device tree, such as `Raspberry Pi 4 Model B Rev 1.4`. A PC has none.
    pub model: Option<String>,
    /// The disks that hold the data directory: several under RAID, and none if they cannot be found.
    pub disks: Vec<Disk>,
}

/// A whole disk, as opposed to a partition or a device that is stacked on others.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Disk {
    /// The kernel's name, such as `mmcblk0` or `sda`.
    pub name: String,
    /// Whether the disk reports a removable medium, as card readers and most USB sticks do.
    pub is_removable: bool,
}

impl Hardware {
    /// The minimum time between two commits that suits this hardware, in milliseconds.
    pub fn epoch_pause_ms(&self) -> u64 {
        let family = self.raspberry_family();
        // Most Raspberry Pis run on an SD card, and a needless pause between commits does less harm than a
        // worn card.
        let may_be_card = self.disks.is_empty() && family.is_some();
        if self.card().is_none() && !may_be_card {
            return 0;
        }
        let name = match family {
            Some("4" | "4S" | "400") => "rpi4",
            Some("5" | "500" | "500+") => "rpi5",
            _ => "rpi3bplus",
        };
        let Ok(board) = BoardProfile::named(name) else { unreachable!("the built-in boards are valid") };
        board.epoch_pause_ms
    }

    /// Names the board and the disk, for the log and for `doctor`.
    pub fn describe(&self) -> String {
        let disk = match (self.card(), self.disks.first()) {
            (Some(card), _) => format!("the data is on the SD card or USB stick {}", card.name),
            (None, Some(disk)) => format!("the data is on the disk {}", disk.name),
            (None, None) if self.raspberry_family().is_some() => "the data is probably on a card".to_owned(),
            (None, None) => "the data is on an unknown disk".to_owned(),
        };
        match &self.model {
            Some(model) => format!("{disk} of a {model}"),
            None => disk,
        }
    }

    fn card(&self) -> Option<&Disk> {
        self.disks.iter().find(|disk| disk.name.starts_with("mmcblk") || disk.is_removable)
    }

    /// The word of the model that names the generation of a Raspberry Pi: `3`, `400` or `Zero`.
    fn raspberry_family(&self) -> Option<&str> {
        let rest = self.model.as_deref()?.strip_prefix("Raspberry Pi ")?;
        rest.strip_prefix("Compute Module ").unwrap_or(rest).split(' ').next()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pause_ms(model: Option<&str>, disks: &[(&str, bool)]) -> u64 {
        let disk = |&(name, is_removable): &(&str, bool)| Disk { name: name.to_owned(), is_removable };
        Hardware { model: model.map(str::to_owned), disks: disks.iter().map(disk).collect() }.epoch_pause_ms()
    }

    const CARD: (&str, bool) = ("mmcblk0", false);
    const PI_4: Option<&str> = Some("Raspberry Pi 4 Model B Rev 1.4");

    #[test]
    fn a_card_gets_the_pause_of_its_board() {
        for (model, expected) in [
            ("Raspberry Pi 3 Model B Plus Rev 1.3", 40),
            ("Raspberry Pi Zero 2 W Rev 1.0", 40),
            ("Raspberry Pi 4 Model B Rev 1.4", 20),
            ("Raspberry Pi 400 Rev 1.0", 20),
            ("Raspberry Pi Compute Module 4 Rev 1.1", 20),
            ("Raspberry Pi 5 Model B Rev 1.0", 10),
            ("Raspberry Pi Compute Module 5 Lite Rev 1.0", 10),
            ("Hardkernel ODROID-C4", 40),
        ] {
            assert_eq!(pause_ms(Some(model), &[CARD]), expected, "{model}");
        }
        assert_eq!(pause_ms(None, &[CARD]), 40, "a container may hide the model");
    }

    #[test]
    fn only_cards_and_sticks_get_a_pause() {
        assert_eq!(pause_ms(PI_4, &[("sda", false)]), 0);
        assert_eq!(pause_ms(PI_4, &[("nvme0n1", false)]), 0);
        assert_eq!(pause_ms(PI_4, &[("sda", true)]), 20);
        assert_eq!(pause_ms(PI_4, &[("sda", false), CARD]), 20, "a mirror writes to both");
    }

    #[test]
    fn an_unknown_disk_is_taken_for_a_card_only_on_a_raspberry_pi() {
        assert_eq!(pause_ms(PI_4, &[]), 20);
        assert_eq!(pause_ms(Some("linux,dummy-virt"), &[]), 0);
        assert_eq!(pause_ms(None, &[]), 0);
    }
}
