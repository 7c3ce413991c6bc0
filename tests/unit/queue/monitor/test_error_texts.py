"""How a job's last error is compared with a search."""

import pytest

from rota.queue.monitor.error_texts import MESSAGE_CHARS_MAX, error_matches, message_of, stored_part
from rota.queue.monitor.search import SearchFilter


@pytest.mark.parametrize(
    ("conditions", "error", "matches"),
    [
        ({}, None, True),
        ({"error": "a"}, None, False),
        ({"error": "http 5"}, "Got HTTP\n503", True),
        ({"error": "5_3"}, "503", False),
        ({"message": "Exit 1"}, "Exit\n1", True),
        ({"message": "Exit 1"}, "Exit 137", False),
        ({"message": "Exit 1", "error": "2"}, "Exit 1", False),
    ],
)
def test_a_text_is_a_part_of_the_error_and_a_message_is_all_of_it(conditions, error, matches):
    assert error_matches(SearchFilter(**conditions), error) is matches


def test_the_message_of_a_long_error_finds_it():
    error = "x" * (MESSAGE_CHARS_MAX + 1)
    assert error_matches(SearchFilter(message=message_of(error)), error)


def test_the_database_is_not_asked_for_a_mask():
    assert stored_part(SearchFilter()) is None
    assert stored_part(SearchFilter(error="Bad (a.py)")) == "Bad (a.py)"
    assert stored_part(SearchFilter(message="Bad (hidden) pin", hidden=("pin",))) == "Bad "


def test_the_conditions_are_stored_under_names_that_the_previous_release_refuses():
    assert {"error": "a", "message": "b"}.items() <= SearchFilter(error="a", message="b").plain().items()
