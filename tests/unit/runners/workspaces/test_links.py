"""Resolving symbolic links as the container sees them."""

import pytest

from rota.runners.failures import OpFailure
from rota.runners.workspaces.links import redirection, resolve_links


@pytest.mark.parametrize(
    ("name", "links", "resolved"),
    [
        ("a/b", {}, "a/b"),
        ("d/link", {"d/link": "./a//b/"}, "d/a/b"),
        ("d/link/x", {"d/link": "../e"}, "e/x"),
        ("d/link", {"d/link": "/workspace/a"}, "a"),
        ("link", {"link": "../workspace/a"}, "a"),
        ("link", {"link": "../../../workspace"}, "."),
        ("link", {"link": "other/..", "other": "a/b"}, "a"),
    ],
)
def test_a_link_is_followed_from_its_own_folder(name, links, resolved):
    assert resolve_links(name, links.get) == resolved


def test_the_last_link_can_be_left_unresolved():
    assert resolve_links("d/link", {"d": "e", "e/link": "/etc"}.get, follow_last=False) == "e/link"


@pytest.mark.parametrize(
    ("target", "reason"),
    [
        ("/etc", "leads out of the workspace"),
        ("/", "leads out of the workspace"),
        ("..", "leads out of the workspace"),
        ("/workspace2/a", "leads out of the workspace"),
        ("/tmp/../workspace/a", "leads out of the workspace"),
        ("link", "too many levels"),
        ("~/a", "not relative"),
    ],
)
def test_a_link_that_leads_outside_in_a_circle_or_to_a_bad_name_is_refused(target, reason):
    with pytest.raises(OpFailure, match=reason) as raised:
        resolve_links("link", {"link": target}.get)
    assert raised.value.error.code == "invalid_path"


def test_another_spelling_of_a_path_is_no_redirection():
    assert redirection("./a//b", "a/b") is None
    assert redirection("a/b", "c/b") == "c/b"
