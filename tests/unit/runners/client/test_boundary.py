"""A session that has a prefix uses only the keys below it."""

import pytest

from rota.errors import ObjectError
from rota.interfaces.sessions import SessionRequest
from rota.runners.client.boundary import check_inside, prefix_of


def with_prefix(prefix):
    return SessionRequest("video.compile", "CloudPool", "acme", "e", prefix=prefix)


@pytest.mark.parametrize(("prefix", "expected"), [(None, ""), ("films/a", "films/a/"), ("films/a/", "films/a/")])
def test_a_prefix_ends_with_one_slash(prefix, expected):
    assert prefix_of(with_prefix(prefix)) == expected


@pytest.mark.parametrize("prefix", ["", "/", "/films", "films//", "films/.."])
def test_an_invalid_prefix_is_refused_instead_of_allowing_every_key(prefix):
    with pytest.raises(ObjectError, match="Invalid prefix"):
        check_inside(with_prefix(prefix), "films/a.mp4")


@pytest.mark.parametrize("key", ["films/acme", "films/acme2/a.mp4", "old/films/acme/a.mp4"])
def test_only_keys_in_the_folder_of_the_prefix_are_inside(key):
    check_inside(with_prefix("films/acme"), "films/acme/a.mp4")
    check_inside(with_prefix(None), key)
    with pytest.raises(ObjectError, match="outside the session's prefix"):
        check_inside(with_prefix("films/acme"), key)


@pytest.mark.parametrize("prefix", [None, "films/acme"])
def test_a_key_with_a_dot_segment_is_invalid(prefix):
    with pytest.raises(ObjectError, match="Invalid object key"):
        check_inside(with_prefix(prefix), "films/acme/../other/a.mp4")
