"""The organisation of a session without a tenant, and the origin of an op's result."""

from dataclasses import asdict, replace

import pytest

from rota.errors import SettingsError
from rota.interfaces import sessions
from rota.interfaces.sessions import Stat, any_marked_local, marked, org_of


@pytest.fixture(autouse=True)
def no_marks_yet(monkeypatch):
    monkeypatch.setattr(sessions, "_ORIGINS", set())


def test_only_the_pool_accepts_a_session_without_a_tenant():
    assert org_of("CloudPool") == "default"
    with pytest.raises(SettingsError, match="A session for OrgRunner"):
        org_of("OrgRunner")


def test_a_result_is_from_a_runner_unless_it_was_itself_marked_as_local():
    local = marked(Stat(True, 1), from_runner=False)
    assert not local.from_runner
    assert Stat(True, 1).from_runner
    assert replace(local).from_runner


def test_the_origin_is_not_a_field():
    local = marked(Stat(True, 1), from_runner=False)
    assert local == Stat(True, 1)
    assert asdict(local) == {"exists": True, "bytes": 1}


def test_the_process_remembers_that_it_has_marked_a_local_result():
    seen = []
    for from_runner in (True, False, True):
        marked(Stat(True, 1), from_runner)
        seen.append(any_marked_local())
    assert seen == [False, True, True]
