"""The files of a release install and run, in Debian roots, on booted systems and in containers."""

import filecmp

import pytest
from runner.selection import unless_short
from runner.shell import TARGET, bash, prepare, run

pytestmark = pytest.mark.root

in_debian = pytest.mark.needs(
    "qemu-user-static", "debootstrap", "systemd-container", "python3-pip", "apt-utils", "gnupg"
)
with_docker = pytest.mark.needs("docker.io", "iptables", "nftables", "openssl")
on_kubernetes = pytest.mark.needs(
    "containerd", "runc", "containernetworking-plugins", "nftables", "binutils", "python3-pip"
)

DEPLOYMENTS = [
    "board",
    "services",
    "swarm",
    "classes",
    "replicas",
    "interrupted",
    "sites",
    "rust-services",
    "rust-swarm",
    "fridge",
    "share-service",
    "share-swarm",
    *unless_short("aarch64", "rust-aarch64", "cross-aarch64"),
    "upgraded-services",
    "upgraded-swarm",
    # The `deploy` of this release kept variables and stacks in another form.
    "jumped-services ef6d19e",
    "jumped-swarm ef6d19e",
]


@pytest.mark.release_files
@pytest.mark.hours
def test_the_guides_package_is_that_of_the_release(release, length):
    architecture = length("arm64", "amd64")
    bash(f"cross/package --install {architecture}")

    # The other trials install the release's package, so they test the guide's too.
    [guides] = (TARGET / "debian").glob(f"fogfun_*_{architecture}.deb")
    [releases] = release.folder.glob(f"fogfun_*_{architecture}.deb")
    assert filecmp.cmp(guides, releases, shallow=False)


@pytest.mark.reproducible
@pytest.mark.hours
def test_a_second_build_has_the_same_bytes(release):
    bash(f"tests/trials/builds/reproducible {release.version} {release.options}")


@pytest.mark.packages
@pytest.mark.parametrize("kind", ["debian", "wheel"])
@pytest.mark.parametrize("architecture", ["amd64", *unless_short("arm64", "armhf")])
@in_debian
def test_a_package_installs_without_a_compiler(release, kind, architecture):
    bash(f"tests/trials/install/{kind} {architecture}")


@pytest.mark.boot
@in_debian
def test_a_booted_debian_follows_the_installation_page(release, static_fridge):
    bash("tests/trials/install/boot")


@pytest.mark.service
@pytest.mark.parametrize("script", ["service", "service-listener"])
@in_debian
def test_install_makes_a_service_of_a_folder(release, script):
    bash(f"tests/trials/install/{script}")


@pytest.mark.upgrade
@in_debian
def test_a_running_service_is_upgraded(release):
    bash("tests/trials/install/upgrade")


@pytest.mark.guide_boards
@in_debian
def test_four_booted_debians_are_set_up_by_hand(release):
    bash("tests/trials/install/guide")


@pytest.mark.guide_mosquitto
@pytest.mark.needs("debootstrap", "systemd-container")
def test_a_booted_debian_follows_the_page_on_mosquitto(fridge):
    run("tests/trials/install/mosquitto-page", fridge)


@pytest.mark.addon
@in_debian
def test_the_add_on_for_home_assistant(release):
    bash("tests/trials/home-assistant/addon")


@pytest.mark.deploy
# The scripts of ef6d19e need advancecomp.
@pytest.mark.needs("openssh-client", "curl", "advancecomp", "bindfs")
@pytest.mark.needs("libc6-arm64-cross", "gcc-aarch64-linux-gnu", "libc6-dev-arm64-cross")
@pytest.mark.parametrize("trial", DEPLOYMENTS)
@in_debian
@with_docker
def test_deploy_over_ssh(release, trial):
    prepare("has_target aarch64-unknown-linux-gnu")
    bash(f"tests/trials/deploy/run {trial}")


@pytest.mark.address
@pytest.mark.needs("openssh-client")
@pytest.mark.parametrize("trial", ["address-services", "address-swarm", "own-broker", "lost-broker"])
@in_debian
@with_docker
def test_three_boards_are_one_broker_at_one_address(release, trial):
    bash(f"tests/trials/deploy/run {trial}")


@pytest.mark.pi
@pytest.mark.hours
@pytest.mark.needs("qemu-system-arm", "qemu-user-static", "mmdebstrap", "device-tree-compiler", "fdisk")
@pytest.mark.needs(
    "cpio", "kmod", "xz-utils", "openssh-client", "binutils", "python3-pip", "libc6-arm64-cross"
)
def test_the_readmes_door_survives_power_cuts_on_an_emulated_pi(fogfun, length):
    bash("cross/package --install arm64")
    bash(f"PYTHON=$(sdk_python) tests/trials/pi/run '{fogfun}' \"$target/debian\" {length(3, 1)}")


@pytest.mark.image
@pytest.mark.needs("qemu-user-static", "python3-pip", "skopeo", "docker-registry")
@with_docker
def test_the_images_are_pulled_and_loaded(release, length):
    bash(f"tests/trials/install/image {length('', 'linux/amd64')}")


@pytest.mark.swarm
@pytest.mark.gate
@with_docker
def test_a_swarm_survives_a_power_cut(fogfun):
    run("tests/trials/swarm/run", "stack", fogfun, "power")


@pytest.mark.swarm
@pytest.mark.parametrize(
    ("stack", "image", "events"),
    [("stack", "fogfun", []), ("stack", "fogfun-python", ["power"]), ("listener", "fogfun", [])],
)
@with_docker
def test_a_swarm_runs_the_releases_image(release, stack, image, events):
    run("tests/trials/swarm/run", stack, f"{release.folder}/{image}-{release.version}.oci.tar", *events)


@pytest.mark.guide_swarm
@with_docker
def test_three_engines_follow_the_steps_for_a_swarm_by_hand(release):
    run("tests/trials/swarm/run", "guide", str(release.folder))


@pytest.mark.kubernetes
@on_kubernetes
def test_kubernetes_follows_the_guide(fogfun):
    run("tests/trials/kubernetes/run", fogfun)


@pytest.mark.guide_kubernetes
@on_kubernetes
def test_kubernetes_runs_the_guides_example_with_the_releases_image(release, fogfun):
    image = f"{release.folder}/fogfun-python-{release.version}.oci.tar"
    run("tests/trials/kubernetes/run", "--image", image, fogfun, "guide")
