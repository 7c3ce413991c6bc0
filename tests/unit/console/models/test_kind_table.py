"""Searching, sorting and shortening the Overview's table of tasks."""

import pytest

from rota.console.models.kind_table import KINDS_SHOWN, kind_table
from tests.unit.console.models.rows import kind_row

DEFAULTS = {"failing": (), "paused": (), "search": None, "sort": None, "reverse": False, "show_all": False}
MANY = [kind_row(f"task{number:02}", done=1) for number in range(KINDS_SHOWN)]


def names(rows, **options):
    return [row.kind for row in kind_table(rows, **DEFAULTS | options).rows]


def test_a_search_needs_every_word_in_any_letter_case():
    rows = [kind_row("mail.Send"), kind_row("mail.sync"), kind_row("sms.send")]
    assert names(rows, search=" send MAIL ") == ["mail.Send"]


def test_troubled_tasks_come_first_and_the_others_stay_in_place_however_busy():
    rows = [
        kind_row("a"),
        kind_row("busy", running=9),
        kind_row("paused"),
        kind_row("retrying", retrying=1),
        kind_row("x"),
        kind_row("y", no_worker=True),
    ]
    assert names(rows, failing={"x"}, paused={"paused"}) == ["y", "x", "retrying", "paused", "a", "busy"]


@pytest.mark.parametrize("counts", [{"running": 1}, {"waiting": 1}, {"failed": 1}, {"done": 2}])
def test_a_long_table_keeps_the_busiest_tasks(counts):
    assert names([*MANY, kind_row("zip", **counts)]) == [*(row.kind for row in MANY[:-1]), "zip"]


def test_a_troubled_task_is_kept_however_idle():
    assert names([*MANY, kind_row("zip")], failing={"zip"})[0] == "zip"


@pytest.mark.parametrize("sort", [None, "kind", "done"])
@pytest.mark.parametrize(("show_all", "shown"), [(False, KINDS_SHOWN), (True, KINDS_SHOWN + 1)])
def test_the_table_is_cut_unless_all_are_asked_for_and_counts_every_match(sort, show_all, shown):
    rows = [kind_row("other"), *MANY, kind_row("task99")]
    table = kind_table(rows, **DEFAULTS | {"search": "task", "sort": sort, "show_all": show_all})
    assert (len(table.rows), table.matches) == (shown, KINDS_SHOWN + 1)


@pytest.mark.parametrize(
    ("sort", "first", "second"),
    [
        ("running", {"running": 5, "prefetched": 4}, {"running": 2}),
        ("scheduled", {"scheduled": 5, "retrying": 4}, {"scheduled": 2}),
        ("due", {"waiting": 1}, {"waiting": 2}),
        ("oldest", {}, {"oldest_waiting_s": 0.5}),
        ("failed", {"failed": 1, "no_worker": True}, {"failed": 2}),
    ],
)
def test_a_column_sorts_by_the_number_that_it_shows_from_the_largest(sort, first, second):
    rows = [kind_row("a", **first), kind_row("b", **second)]
    assert (names(rows, sort=sort), names(rows, sort=sort, reverse=True)) == (["b", "a"], ["a", "b"])


def test_names_sort_from_the_first():
    rows = [kind_row("a"), kind_row("b", no_worker=True)]
    assert (names(rows, sort="kind"), names(rows, sort="kind", reverse=True)) == (["a", "b"], ["b", "a"])
