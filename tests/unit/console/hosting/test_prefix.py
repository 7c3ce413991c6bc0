"""A request's path below the console's prefix, whether or not a proxy has stripped it."""

import pytest

from rota.console.hosting.prefix import below_prefix


@pytest.mark.parametrize(
    ("path", "prefix", "stripped", "root_path", "full_path"),
    [
        pytest.param("/jobs", "", None, "", "/jobs", id="no prefix"),
        pytest.param("/rota/jobs", "/rota", None, "/rota", "/rota/jobs", id="kept"),
        pytest.param("/rota", "/rota", None, "/rota", "/rota", id="only the prefix"),
        pytest.param("/jobs", "/rota", None, "/rota", "/rota/jobs", id="stripped"),
        pytest.param("/jobs", "/job", None, "/job", "/job/jobs", id="part of a segment"),
        pytest.param("/jobs", "/jobs", "/jobs", "/jobs", "/jobs/jobs", id="the header decides a page's path"),
        pytest.param("/jobs", "/rota", "/ops/", "/ops", "/ops/jobs", id="the header replaces the setting"),
        pytest.param("/jobs", "/rota", "/", "", "/jobs", id="the header names the root"),
        pytest.param("/rota/jobs", "/rota", "", "/rota", "/rota/jobs", id="empty header"),
        pytest.param("/rota/jobs", "/rota", "/%2E%2E", "/rota", "/rota/jobs", id="invalid header"),
    ],
)
def test_the_path_starts_with_the_prefix_exactly_once(path, prefix, stripped, root_path, full_path):
    scope = below_prefix({"path": path, "raw_path": path.encode(), "method": "GET"}, prefix, stripped=stripped)
    assert scope == {"root_path": root_path, "path": full_path, "raw_path": full_path.encode(), "method": "GET"}


def test_the_raw_path_stays_percent_encoded():
    scope = below_prefix({"path": "/a/b", "raw_path": b"/a%2Fb"}, "", stripped="/b%C3%BCro")
    assert (scope["path"], scope["raw_path"]) == ("/büro/a/b", b"/b%C3%BCro/a%2Fb")
