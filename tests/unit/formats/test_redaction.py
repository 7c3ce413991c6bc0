"""The limits of redaction, and the cutting of long texts. The tests of the log have the usual secrets."""

import pytest

from rota.formats.redaction import CHARS_MAX, redact, redact_whole


@pytest.mark.parametrize(
    ("text", "shown"),
    [
        ("PGPASSWORD=hunter2 psql", "PGPASSWORD=… psql"),
        ("password=hunter2&user=app", "password=…&user=app"),
        (r"password=hun\ ter2 user=app", "password=… user=app"),
        (r"password='hun\' ter2' user=app", "password=… user=app"),
        ("https://app:hunter2@db/a?key=hunter2\n\tnext", "https://app:…@db/a?…\n\tnext"),
    ],
)
def test_a_secret_is_removed_to_its_end_and_no_further(text, shown):
    assert redact(text) == redact(shown) == shown


@pytest.mark.parametrize(
    "text",
    [
        "https://example.com/a:b@c",
        "https://example.com:8443/a",
        "https://example.com/?",
        "wrong password for app",
        "password_file=a",
    ],
)
def test_text_that_only_resembles_a_secret_is_kept(text):
    assert redact(text) == text


def test_a_text_within_the_limit_is_redacted_but_not_cut():
    text = "password=hunter2 ".ljust(CHARS_MAX, ".")
    assert redact_whole(text) == text.replace("hunter2", "…")


def test_a_longer_text_keeps_both_ends_and_a_second_pass_changes_nothing():
    text = "first password=hunter2 " + ". " * (CHARS_MAX // 2) + "password=hunter2 last"
    cut = redact_whole(text)
    assert cut.startswith("first password=… . ") and cut.endswith(". password=… last")
    assert f" … of {len(text):,} characters … " in cut
    assert len(cut) <= CHARS_MAX and redact_whole(cut) == cut


def test_the_end_of_a_secret_whose_start_was_cut_off_is_dropped():
    cut = redact_whole("https://example.com/?key=" + "7" * CHARS_MAX + " failed")
    assert cut.startswith("https://example.com/?… … of ") and cut.endswith(" characters … failed")


def test_a_long_text_may_start_with_nothing_but_whitespace():
    assert redact_whole(" " * CHARS_MAX + "the end") == " … of 65,543 characters … end"
