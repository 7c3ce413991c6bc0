"""The validation that all object stores share."""

import pytest

from rota.errors import ObjectError
from rota.objects.store import check_content_type, check_expires_s


@pytest.mark.parametrize(
    "good", ["video/mp4", "Video/MP4", 'video/mp4; codecs="avc1.42E01E, mp4a.40.2"', "text/plain; charset=utf-8"]
)
def test_valid_content_types_are_accepted(good: str) -> None:
    assert check_content_type(good) == good


@pytest.mark.parametrize(
    "bad", ["", " ", "video/mp4 ", " video/mp4", "a/b  c", "a/b\tc", "a/b\r\nX: y", "x/\u00e9", "a/b\n", "a" * 201]
)
def test_content_types_that_could_change_in_transit_are_rejected(bad: str) -> None:
    with pytest.raises(ObjectError, match="Invalid content type"):
        check_content_type(bad)


@pytest.mark.parametrize(("valid", "invalid"), [(1, 0), (604_800, 604_801)])
def test_a_url_lives_from_a_second_to_a_week(valid: int, invalid: int) -> None:
    assert check_expires_s(valid) == valid
    with pytest.raises(ObjectError, match="1 to 604,800 seconds"):
        check_expires_s(invalid)
