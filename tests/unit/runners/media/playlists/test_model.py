"""The names that a URI in a playlist may mean."""

import pytest

from rota.runners.media.playlists.model import is_absolute, names_of, with_prefix


@pytest.mark.parametrize(
    ("uri", "absolute"),
    [("/a.ts", True), ("s3+x://b/a.ts", True), ("data:,a", True), ("a:b.ts", False), ("a.ts?u=https://b", False)],
)
def test_a_uri_is_absolute_if_it_starts_with_a_slash_or_a_scheme(uri, absolute):
    assert is_absolute(uri) is absolute


@pytest.mark.parametrize(
    ("uri", "names"),
    [
        ("v/a.ts?token=1/2", ["films/v/a.ts"]),
        ("../a.ts", ["a.ts"]),
        ("a%20b.ts", ["films/a%20b.ts", "films/a b.ts"]),
        ("https://cdn.invalid/other/a.ts?b/c", ["films/a.ts"]),
    ],
)
def test_a_uri_names_a_file_beside_its_playlist_with_or_without_escapes(uri, names):
    assert names_of("films/index.m3u8", uri) == names


@pytest.mark.parametrize(("uri", "expected"), [("a.ts", "v-a.ts"), ("d/e/a.ts?b/c", "d/e/v-a.ts?b/c")])
def test_a_prefix_goes_before_the_file_name(uri, expected):
    assert with_prefix(uri, "v-") == expected
