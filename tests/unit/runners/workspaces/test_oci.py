"""The command lines for installations of Podman and Docker that cannot run in the tests."""

import json

import pytest

from rota.runners.workspaces import oci
from rota.runners.workspaces.runtime import ContainerLimits, Unusable

ROOT, USER = oci.Host(user=(0, 0)), oci.Host(user=(1000, 100))
IMAGE = "sha256:" + "a" * 64


def podman(host, *, rootless=False, selinux=False, version="5.4.2", **facts):
    server = {
        "security": {"rootless": rootless, "selinuxEnabled": selinux},
        "cgroupVersion": "v2",
        "ociRuntime": {"name": "crun"},
        **facts,
    }
    return oci.engine_of("podman", json.dumps({"host": server, "version": {"Version": version}}), host)


def docker(host, /, **facts):
    return oci.engine_of("docker", json.dumps({"ServerVersion": "28.2.2", "CgroupVersion": "2", **facts}), host)


def arguments(engine, folder="/scratch/1"):
    limits = ContainerLimits(pids=256, memory_bytes=1024, cpus=1.5)
    return oci.run_arguments(engine, name="rota-1", image=IMAGE, folder=folder, limits=limits, program=["perl", "-e"])


@pytest.mark.parametrize("engine", [podman(ROOT), podman(USER, rootless=True), docker(ROOT)])
def test_both_engines_get_every_required_option_in_front_of_the_image(engine):
    *options, image, argument = arguments(engine)
    assert (image, argument) == (IMAGE, "-e")
    assert set(options) >= {
        "--read-only", "--cap-drop=ALL", "--security-opt=no-new-privileges", "--user=1001:1001", "--network=none",
        "--pids-limit=256", "--memory=1024", "--memory-swap=1024", "--cpus=1.50", "--pull=never", "--log-driver=none",
        "--rm", "--volume=/scratch/1:/workspace:rw", "--entrypoint=perl",
    }  # fmt: skip


@pytest.mark.parametrize(
    ("engine", "mode", "user", "owner"),
    [
        (podman(ROOT), "rootful", (1001, 1001), (1001, 1001)),
        (podman(USER, rootless=True), "rootless", (1001, 1001), None),
        (podman(oci.Host(user=(501, 20), linux=False), rootless=True), "vm", (1001, 1001), None),
        (docker(ROOT), "rootful", (1001, 1001), (1001, 1001)),
        (docker(USER), "rootful", (1000, 100), None),
        (docker(USER, OperatingSystem="Docker Desktop"), "vm", (1000, 100), None),
    ],
)
def test_the_runner_and_the_container_can_use_each_others_files(engine, mode, user, owner):
    assert (engine.mode, engine.user, engine.owner) == (mode, user, owner)
    maps_user = engine.name == "podman" and owner is None
    assert ("--userns=keep-id:uid=1001,gid=1001" in arguments(engine)) == maps_user


def test_an_engine_copies_nothing_from_the_host_and_the_containers_name_resolves():
    assert set(arguments(docker(ROOT))) >= {
        "--hostname=workspace",
        "--add-host=workspace:127.0.0.1",
        "--dns=127.0.0.1",
        "--dns-search=.",
        "--dns-option=ndots:1",
    }
    for engine in (podman(ROOT), podman(USER, rootless=True, serviceIsRemote=True)):
        assert {"--no-hosts", "--http-proxy=false", "--security-opt=mask=/run/secrets"} <= set(arguments(engine))
        # Podman refuses these without a network, or together with --no-hosts.
        assert not [option for option in arguments(engine) if option.startswith(("--dns", "--add-host"))]


def test_the_cpu_limit_is_within_dockers_number_of_cpus():
    assert "--cpus=1.00" in arguments(docker(USER, NCPU=1))
    assert "--cpus=1.50" in arguments(docker(USER, NCPU=8))


def test_the_folder_gets_a_private_label_under_selinux():
    for engine in (
        podman(ROOT, selinux=True),
        docker(ROOT, SecurityOptions=["name=seccomp,profile=x", "name=selinux"]),
    ):
        assert "--volume=/scratch/1:/workspace:rw,Z" in arguments(engine)


def test_podmans_defaults_are_overridden_only_where_they_fail():
    limited = oci.Host(user=(0, 0), systemd=False, runc="/sbin/runc", open_files=20_000, processes=4096)
    engine = podman(limited, cgroupVersion="v1")
    assert engine.global_options == ("--cgroup-manager=cgroupfs", "--events-backend=file", "--runtime=/sbin/runc")
    assert {"--ulimit=nofile=20000:20000", "--ulimit=nproc=4096:4096"} <= set(arguments(engine))
    assert podman(oci.Host(user=(0, 0), runc="/sbin/runc")).global_options == ()
    assert podman(limited, cgroupVersion="v1", serviceIsRemote=True).global_options == ()


@pytest.mark.parametrize(
    ("facts", "message"),
    [
        ({"host": {}}, "is Podman"),
        ({"DockerRootDir": "/var/lib/containers/storage"}, "is Podman"),
        ({"ServerVersion": "", "ServerErrors": ["Cannot connect."]}, "no engine answers. Cannot connect."),
        ({"SecurityOptions": ["name=rootless"]}, "Use Podman or bubblewrap"),
        ({"SecurityOptions": [1]}, "not understood"),
    ],
)
def test_an_unusable_docker_is_explained(facts, message):
    with pytest.raises(Unusable, match=message):
        docker(ROOT, **facts)


@pytest.mark.parametrize("info", ["", "null", "[]", "{}"])
def test_unexpected_output_is_reported(info):
    with pytest.raises(Unusable, match="`podman info` is not understood"):
        oci.engine_of("podman", info, ROOT)


def test_a_colon_in_the_folder_cannot_change_the_mount():
    with pytest.raises(Unusable, match="colon"):
        arguments(docker(ROOT), folder="/:/host")


def test_versions_are_compared_by_number_and_the_message_names_the_setting():
    for version in ("4.6.0", "4.10.1", "5.0.0-rc1"):
        oci.check_version(podman(ROOT, version=version), "4.6")
    assert oci.is_older("20.10.24+dfsg1", "24") and oci.is_older("dev", "24") and not oci.is_older("24.0.0", "24")
    with pytest.raises(Unusable, match=r"4\.3\.1 is older than 4\.6.*ROTA_RUNNER_PODMAN_MIN=4\.3 "):
        oci.check_version(podman(ROOT, version="4.3.1"), "4.6")
