"""The content types of streaming formats."""

import pytest

from rota.runners.client.content_types import streaming_type


@pytest.mark.parametrize(
    ("name", "of_media", "of_source"),
    [
        ("hls/INDEX.M3U8", "application/vnd.apple.mpegurl", "application/vnd.apple.mpegurl"),
        ("part.m2ts", "video/mp2t", "video/mp2t"),
        ("index.ts", "video/mp2t", None),
        ("index.MTS", "video/mp2t", None),
        ("film.mp4", None, None),
        ("parts.ts/readme", None, None),
    ],
)
def test_the_extension_decides_unless_the_file_may_be_typescript(name, of_media, of_source):
    assert streaming_type(name, may_be_source=False) == of_media
    assert streaming_type(name, may_be_source=True) == of_source
