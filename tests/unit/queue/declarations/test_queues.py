"""Which kinds a worker runs for its roles."""

from collections.abc import Mapping, Sequence

import pytest

from rota.errors import SettingsError
from rota.queue.declarations.queues import is_queue_name, kinds_of

KINDS = {"mail": "default", "import": "default", "build": "builds", "sweep": "builds"}


@pytest.mark.parametrize(
    ("roles", "table", "taken"),
    [
        (["all"], {}, {"mail", "import", "build", "sweep"}),
        (["builds", "all"], {}, {"mail", "import", "build", "sweep"}),
        (["default"], {}, {"mail", "import"}),
        (["builds"], {}, {"build", "sweep"}),
        (["builds", "default"], {}, {"mail", "import", "build", "sweep"}),
        (["api"], {"api": ["mail", "sweep"]}, {"mail", "sweep"}),
        # An entry in [roles] overrides the declarations for that role.
        (["builds"], {"builds": ["build"]}, {"build"}),
        (["builds", "api"], {"api": ["mail"]}, {"build", "sweep", "mail"}),
    ],
)
def test_roles_select_kinds(roles: Sequence[str], table: Mapping[str, Sequence[str]], taken: set[str]) -> None:
    assert kinds_of(roles, kinds=KINDS, table=table) == taken


def test_unknown_role_is_rejected_with_the_known_roles() -> None:
    with pytest.raises(SettingsError, match=r"'bulids'\. Its queues: all, api, builds, default\.$"):
        kinds_of(["bulids"], kinds=KINDS, table={"api": ["mail"]})


def test_unknown_kind_in_the_roles_table_is_always_rejected() -> None:
    with pytest.raises(SettingsError, match=r"api names 'mial'.*Its tasks: build, import, mail, sweep"):
        kinds_of(["all"], kinds=KINDS, table={"api": ["mial"]})


def test_role_names_are_validated() -> None:
    assert all(map(is_queue_name, ("builds", "gpu-2", "a_b", "mail.high", "a" * 100)))
    assert not any(map(is_queue_name, ("all", "", "Builds", "a,b", "a" * 101, None, 5)))
