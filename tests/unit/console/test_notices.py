"""A notice survives its cookie, which has a bound."""

import pytest

from rota.console.notices import COOKIE_BYTES_MAX, Notice, from_cookie, to_cookie


def test_long_notice_keeps_its_text_and_tone():
    notice = Notice("The job is queued; see <it>. " * 50 + "Dependents not retried: 3.", "warning")

    assert from_cookie(to_cookie(notice)) == notice


@pytest.mark.parametrize("filler", ["x", " ", "語", "🎉", "\ud800"])
def test_notice_that_is_too_long_keeps_its_start_and_end(filler):
    value = to_cookie(Notice(f"Retried {filler * 100_000} Dependents not retried.", "info"))

    assert len(value.encode()) <= COOKIE_BYTES_MAX
    text = from_cookie(value).text
    assert text.startswith("Retried ")
    assert " … " in text
    assert text.endswith(" Dependents not retried.")


@pytest.mark.parametrize("value", ["", "success.", "loud.Hello", "Saved."])
def test_other_cookie_is_no_notice(value):
    assert from_cookie(value) is None
