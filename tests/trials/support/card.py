"""A loop device with ext4, which counts the bytes that an SD card would get, and can lose its power."""

import os
import pathlib


class Card:
    """A new file system at the node's data directory. The process must have a mount namespace of its own."""

    def __init__(self, bed, name):
        self.bed = bed
        self.directory = bed.directory / name

    def __enter__(self):
        self.directory.mkdir()
        # Otherwise the kernel initialises the file system during the measurement.
        options = ["-b", 4096, "-E", "lazy_itable_init=0,lazy_journal_init=0"]
        self.bed.run("mkfs.ext4", *options, "card.image", "512M").check_returncode()
        self.mount()
        return self

    def __exit__(self, *_):
        self.bed.run("umount", "--lazy", self.directory)

    def mount(self):
        self.bed.run("mount", "-o", "loop,noatime", "card.image", self.directory).check_returncode()

    def cut_power(self, kill_writers):
        """Loses all that the kernel has not written to the device yet. The writers must be idle.

        The unmount fails if a writer has survived, since it could change the files of the next mount by name.
        """
        self.bed.run("cp", "--sparse=always", "card.image", "cut.image").check_returncode()
        kill_writers()

        self.bed.run("umount", self.directory).check_returncode()
        self.bed.run("mv", "cut.image", "card.image").check_returncode()
        self.mount()

    def written_bytes(self):
        self.bed.run("sync", "--file-system", self.directory).check_returncode()
        device = self.directory.stat().st_dev
        counters = pathlib.Path(f"/sys/dev/block/{os.major(device)}:{os.minor(device)}/stat").read_text()
        return 512 * int(counters.split()[6])
