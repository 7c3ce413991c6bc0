"""How the arguments of `ctx.session` and `ctx.workspace` become requests."""

from datetime import timedelta

import pytest

from rota.errors import SettingsError
from rota.interfaces.opening import enter_workspace, session_request


def request_of(target="OrgRunner", tenant="acme", **options):
    return session_request("video.compile", target, tenant, execution_id="e", **options)


@pytest.mark.parametrize("labels", [{"a": None}, "a=", "a b", ["a\n"], "a" * 64, 1, b"a", list(map(str, range(33)))])
def test_invalid_labels_are_refused(labels):
    with pytest.raises(SettingsError, match="Invalid require_labels"):
        request_of(require_labels=labels)


@pytest.mark.parametrize(
    ("target", "tenant", "expected"),
    [
        (None, None, ("CloudPool", "default", True)),
        (None, "acme", ("CloudPool", "acme", True)),
        ("CloudPool", None, ("CloudPool", "default", False)),
        ("OrgRunner", "acme", ("OrgRunner", "acme", False)),
    ],
)
def test_a_policy_may_select_the_target_only_if_the_caller_names_none(target, tenant, expected):
    request = request_of(target, tenant)
    assert (request.target, request.tenant, request.select_target) == expected


def test_only_the_durations_that_the_protocol_carries_are_rounded_up():
    request = request_of(**dict.fromkeys(("timeout_s", "idle_s", "wait_s"), timedelta(seconds=1.25)))
    assert (request.timeout_s, request.idle_s, request.wait_s) == (2, 2, 1.25)


@pytest.mark.parametrize(
    ("options", "message"),
    [
        ({"tenant": None}, "Give tenant="),
        ({"spot_checks": -1}, "Invalid spot_checks -1"),
        ({"spot_checks": 1.5}, "Invalid spot_checks 1.5"),
        ({"prefer_labels": "a b"}, "Invalid prefer_labels"),
    ],
)
def test_an_invalid_option_is_named(options, message):
    with pytest.raises(SettingsError, match=message):
        request_of(**options)


class EchoingWorkspaces:
    def workspace(self, request):
        return request


def workspace_request(sessions, project=None, **options):
    session = request_of(**options)
    return enter_workspace(sessions, session, project=project, template="t", template_version=None, keep_journal=False)


@pytest.mark.parametrize(
    ("project", "prefix", "expected"),
    [
        ("given", "projects/film", "given"),
        (None, "projects/film", "film"),
        (None, "projects/my%2Ffilm/", "my/film"),
        (None, "projects/film/cuts", "acme"),
        (None, None, "acme"),
    ],
)
def test_the_project_defaults_to_that_of_the_prefix_or_to_the_tenant(project, prefix, expected):
    assert workspace_request(EchoingWorkspaces(), project, prefix=prefix).project == expected


def test_a_replacement_for_sessions_needs_a_method_for_workspaces():
    with pytest.raises(SettingsError, match="cannot open workspaces"):
        workspace_request(object())


def test_a_progress_callback_must_not_be_async():
    async def report(progress):
        pass

    with pytest.raises(SettingsError, match="on_progress is not awaited"):
        workspace_request(EchoingWorkspaces(), on_progress=report)
