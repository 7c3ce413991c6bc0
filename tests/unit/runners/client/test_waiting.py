"""The reasons that a handler gets for its wait for a runner."""

import pytest

from rota.interfaces.sessions import SessionRequest
from rota.interfaces.workspaces import WORKSPACE_JOB_TYPE
from rota.runners.client.waiting import why_no_runner

REQUEST = SessionRequest(WORKSPACE_JOB_TYPE, "OrgRunner", "acme", "e", spec={"template": {"name": "vite"}}, fontset="1")
FITS = {
    "kind": "Desktop",
    "orgId": "acme",
    "jobTypes": [WORKSPACE_JOB_TYPE],
    "container": "podman",
    "runtimeImageDigest": "a",
    "fontsetVersion": "1",
}


@pytest.mark.parametrize(
    ("change", "reason"),
    [
        ({"orgId": "other"}, "No runner of the tenant 'acme'"),
        ({"runtimeImageDigest": "b"}, "workspace_image"),
        ({"templates": ["canvas:1"]}, "lacks the template vite"),
        ({"fontsetVersion": "0"}, "font set is older than 1"),
        ({"maxOutputBytes": 1}, "runner_output_mib"),
        ({"requiredVersion": "0.4.0"}, "updated to version 0.4.0"),
        ({"draining": True}, "paused"),
        ({"jobTypes": []}, "does not offer"),
    ],
)
def test_a_reason_is_given_only_if_no_runner_fits(change, reason):
    assert reason in why_no_runner({"runners": [FITS | change]}, REQUEST, image="a")
    assert why_no_runner({"runners": [FITS | change, FITS]}, REQUEST, image="a") is None


def test_a_list_of_another_shape_gives_no_reason():
    assert why_no_runner([{"id": 1}], REQUEST, image=None) is None
