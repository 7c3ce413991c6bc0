"""Comparing a typed name with the names in use."""

import pytest

from rota.formats.known_names import closest, meant, shown


@pytest.mark.parametrize("typed", ["globex", "globex ", "\u00a0globex", "globex\u200b", "\ufeffglobex\n"])
def test_pasted_spaces_are_dropped(typed):
    assert meant(typed, ["globex"]) == meant(typed, []) == "globex"


def test_a_known_name_keeps_its_spaces():
    assert meant("globex ", ["globex", "globex "]) == "globex "


def test_what_is_invisible_in_a_name_is_shown():
    assert [shown(name) for name in ("größe 1", "acme ", "ac\u200bme")] == ["größe 1", "'acme '", "'ac\\u200bme'"]


@pytest.mark.parametrize(
    ("typed", "found"), [("vidoe", "video"), ("app.VIDEO", "video"), ("sync", "shop.tasks.sync"), ("other", None)]
)
def test_the_closest_name_is_found(typed, found):
    assert closest(typed, ["video", "shop.tasks.sync"]) == found
