"""The tables of formats agree with each other, and an extension comes from the last part of a path."""

import pytest

from rota.runners.argv.tables.formats import DEMUXER_NAMES, DEMUXER_OF_EXTENSION, DEMUXERS, PROBED, SUBTITLES, extension


@pytest.mark.parametrize(
    ("path", "expected"),
    [("a.MP4", "mp4"), ("d/a.tar.gz", "gz"), (".png", "png"), ("mp4", ""), ("d.mp4/a", ""), ("a.", "")],
)
def test_the_extension_follows_the_last_dot_of_the_file_name(path, expected):
    assert extension(path) == expected


def test_every_alias_and_extension_leads_to_an_allowed_demuxer():
    assert {*DEMUXER_NAMES.values(), *DEMUXER_OF_EXTENSION.values(), *SUBTITLES} <= DEMUXERS


@pytest.mark.parametrize("name", ["image2pipe", "bink", "data"])
def test_some_allowed_demuxers_are_used_only_on_request(name):
    assert name in DEMUXERS
    assert name not in PROBED.split(",")
