"""The targets of redirects."""

import pytest

from rota.console.views import local_path


@pytest.mark.parametrize("path", [None, "jobs", "//other.example", "/\\other.example", "/%2E./app", "/a\r\nb", "/\t/x"])
def test_a_redirect_never_leaves_the_console(path):
    assert local_path(path) == "/"


def test_a_redirect_keeps_its_query():
    assert local_path("/jobs?kind=a/../b") == "/jobs?kind=a/../b"
