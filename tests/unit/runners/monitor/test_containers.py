"""Whether a runner can take workspaces, and why not."""

import msgspec
import pytest

from rota.runners.monitor.containers import ContainerSupport, connected_support, short_digest, stored_support
from tests.unit.runners.gateway.core.harness import CAPABILITIES
from tests.unit.runners.monitor.samples import OURS, PODMAN, THEIRS, WORKSPACE, changed


@pytest.mark.parametrize(
    ("runtime", "job_types", "refused", "required", "code"),
    [
        ("podman", [WORKSPACE], False, None, None),
        ("bubblewrap", [WORKSPACE], False, OURS, None),
        ("podman", [WORKSPACE], False, THEIRS, "image_differs"),
        ("none", [], True, THEIRS, "no_container"),
        ("bubblewrap", [], True, THEIRS, "bubblewrap_refused"),
        ("bubblewrap", [], False, THEIRS, "no_workspaces"),
        ("lxc", [], True, THEIRS, "no_workspaces"),
    ],
)
def test_the_most_basic_obstacle_is_reported(runtime, job_types, refused, required, code):
    obstacle = ContainerSupport(runtime, None, OURS, job_types, refused).obstacle(required)
    assert (obstacle and obstacle.code) == code


def test_the_label_has_the_mode_if_the_runner_reports_one():
    assert connected_support(PODMAN).label == "podman"
    assert connected_support(changed(PODMAN, container_mode="rootless")).label == "podman (rootless)"


@pytest.mark.parametrize(("more", "refused"), [({}, False), ({"workspaceRefusal": "not accepted"}, True)])
def test_a_devices_support_is_read_from_its_stored_capabilities(more, refused):
    stored = msgspec.to_builtins(CAPABILITIES) | {"container": "docker", "containerMode": "vm"} | more
    assert stored_support(stored) == ContainerSupport("docker", "vm", None, ("video.compile",), refused)


@pytest.mark.parametrize("stored", [None, {}, {"container": "docker"}])
def test_a_device_without_complete_capabilities_has_unknown_support(stored):
    assert stored_support(stored) is None


def test_a_digest_is_shortened_to_twelve_digits():
    assert (short_digest(OURS), short_digest(None)) == ("a" * 12, "")
