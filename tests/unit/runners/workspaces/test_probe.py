"""The verdict of the live probe on each fact."""

import pytest

from rota.runners.workspaces.probe import violations, with_advice
from rota.runners.workspaces.runtime import CommandExit

KILLED = CommandExit(137, 1, "memory")
CONFINED = {
    "root": "ro",
    "writable": "/dev/shm /tmp /workspace",
    "NoNewPrivs": "1",
    "Seccomp": "2",
    "Uid": "1001 " * 4,
    **dict.fromkeys(("CapInh", "CapPrm", "CapEff", "CapBnd", "CapAmb"), "0" * 16),
    "interfaces": "lo sit0",
    "routes": "lo lo",
    "host_listener": "unreachable",
    "forks": "45",
    "cpu_quota": "90000 100000",
    "programs": "node npm npx",
}


def verdict(facts, allocation=KILLED, *, shares_folder=True, monitored=False):
    output = "".join(f"{name}={value}\n" for name, value in facts.items())
    return violations(output, allocation, shares_folder=shares_folder, monitored=monitored)


def test_a_confined_container_passes_and_no_fact_may_be_missing():
    assert verdict(CONFINED) == []
    for missing in CONFINED:
        assert len(verdict({name: value for name, value in CONFINED.items() if name != missing})) == 1


@pytest.mark.parametrize(
    ("name", "value", "violation"),
    [
        ("writable", "/data /tmp", "it can write to /data"),
        ("CapBnd", "0000000000000400", "it has capabilities"),
        ("NoNewPrivs", "0", "it can gain privileges"),
        ("Uid", "1001 0 1001 1001", "it runs as root"),
        ("interfaces", "lo eth0", "it has a network interface besides loopback"),
        ("routes", "lo sit0", "it has a network route"),
        ("forks", "56", "the pid limit does not apply"),
        ("forks", "0", "the pid limit does not apply"),
        ("cpu_quota", "200000 100000", "the CPU limit does not apply"),
        ("programs", "node", "the image lacks node, npm or npx"),
    ],
)
def test_each_weakness_is_named(name, value, violation):
    assert verdict(CONFINED | {name: value}) == [violation]


def test_the_allocation_must_be_killed_by_the_memory_limit():
    for allocation in (CommandExit(0, 1), CommandExit(137, 1), CommandExit(0, 1, "memory")):
        assert verdict(CONFINED, allocation) == ["the memory limit does not apply"]


def test_without_cgroups_the_cpu_limit_is_an_affinity():
    assert verdict(CONFINED | {"Cpus_allowed_list": "3"}, monitored=True) == []
    assert verdict(CONFINED | {"Cpus_allowed_list": "0-3"}, monitored=True) == ["the CPU limit does not apply"]


def test_common_causes_get_advice():
    assert "AppArmor" in with_advice("bwrap: setting up uid map: Permission denied.", "bubblewrap", "rootless")
    assert "delegated" in with_advice("the CPU limit does not apply.", "podman", "rootless")
    assert with_advice("the CPU limit does not apply.", "podman", "rootful") == "the CPU limit does not apply."
