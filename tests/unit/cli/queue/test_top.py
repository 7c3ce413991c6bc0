"""The layout of `rota top` on terminals of different sizes."""

from dataclasses import replace

import pytest
from rich.console import Console

from rota.cli.queue.top import screen
from rota.queue.job import State
from rota.queue.monitor.overview import EndedCount, JobCount
from rota.queue.monitor.queues import QueueSummary
from rota.queue.monitor.summary import ServerSummary, Summary, summarize

LONG = "a kind with a name that goes on and on, and on, as far as a kind's name may"
ODD = "bad\x1b[31mkind\nwith lines"
BUSY = summarize(
    [
        JobCount("film", State.QUEUED, 123_456, due=120_000, oldest_due_s=734, retrying=3000, suspended=56),
        JobCount("film", State.LEASED, 8, overdue=1),
        JobCount(LONG, State.QUEUED, 3, due=3, oldest_due_s=100_000),
        JobCount(ODD, State.LEASED, 2),
    ],
    [EndedCount("film", State.DONE, 1_234_567), EndedCount("film", State.FAILED, 3)],
    [
        ServerSummary(
            "web-1.internal.example.com:12345:deadbeef", "api, builds", {"film": 4, ODD: 8}, {"film": 4}, False, 3
        ),
        ServerSummary("web-2:1:aa", "all", {"film": 4}, {}, True, 50),
    ],
)


def rendered(summary: Summary, *, width: int, lines: int | None = None) -> list[str]:
    """Returns the lines that a terminal of this width shows."""
    console = Console(width=width, highlight=False, markup=False, emoji=False, color_system=None)
    with console.capture() as captured:
        view = screen(summary, database="postgresql://db.internal.example.com:5432/shop", width=width, lines=lines)
        console.print(view)
    return [line.rstrip() for line in captured.get().splitlines()]


@pytest.mark.parametrize("width", [30, 40, 60, 80, 120])
def test_no_line_exceeds_the_terminal_or_wraps(width: int) -> None:
    lines = rendered(BUSY, width=width)
    assert max(map(len, lines)) <= width
    assert len(lines) == 3 + 4 + 1 + 3
    assert not any("\x1b" in line for line in lines)


def test_names_are_truncated_but_numbers_are_not() -> None:
    lines = rendered(BUSY, width=80)
    assert lines[1] == "10 running, 120,003 due, 3,000 retrying, 2 workers"
    assert lines[2].startswith("no worker runs: a kind with a name")
    assert lines[3].split() == ["task", "running", "due", "retrying", "oldest", "done/min", "failed/min"]
    assert lines[4].split() == ["film", "8/4", "120,000", "3,000", "12", "min", "1,234,567", "3"]
    assert "a kind with a name t…" in lines[5] and lines[5].split()[-4:] == ["28", "h", "·", "·"]
    assert lines[6].startswith(r"bad\x1b[31mkind with")
    assert lines[9].split()[-6:] == ["api,", "builds", "2", "4/12", "3.0", "s"]
    assert lines[10].split() == ["web-2:1:aa", "stopping", "1", "0/4", "50", "s"]
    wide = rendered(BUSY, width=180)
    assert LONG in wide[5] and [line.split()[-2:] for line in wide[3:5]] == [["scheduled", "suspended"], ["400", "56"]]


def test_prefetched_jobs_are_not_shown_as_running() -> None:
    server = ServerSummary("web-1:1:aa", "all", {"film": 4}, {"film": 4}, False, 3)
    summary = summarize([JobCount("film", State.LEASED, 9, prefetched=5)], [], [server])
    lines = rendered(summary, width=80)
    assert lines[1].startswith("4 running, 5 prefetched, 0 due") and lines[4].split()[:2] == ["film", "4/4"]
    assert summary.plain()["running"] == 9


def test_a_narrow_terminal_drops_columns_instead_of_cutting_numbers() -> None:
    lines = rendered(BUSY, width=40)
    assert lines[3].split() == ["task", "running", "due", "retrying"]
    assert lines[4].split() == ["film", "8/4", "120,000", "3,000"]
    assert lines[8].split() == ["worker", "queues", "tasks"]


def test_kinds_that_do_not_fit_the_screen_are_counted() -> None:
    summary = summarize(
        [JobCount(f"kind {n}", State.QUEUED, n, due=n, oldest_due_s=1) for n in range(1, 41)], [], BUSY.servers
    )
    lines = rendered(summary, width=80, lines=24)
    assert len(lines) <= 24
    assert "; 26 more tasks" in lines[1], lines[1]
    assert lines[4].split()[:2] == ["kind", "40"], "the kinds with the most due jobs are shown"


def test_an_empty_queue_has_its_headings() -> None:
    lines = rendered(Summary([], []), width=80)
    assert lines[1] == "0 running, 0 due, 0 workers"
    assert lines[3].split()[0] == "task" and lines[5].split()[0] == "worker"


def test_the_longest_queues_get_a_fifth_of_the_screen() -> None:
    summary = summarize([JobCount(f"kind {n}", State.QUEUED, 1, due=1) for n in range(40)], [], BUSY.servers)
    queues = [QueueSummary(f"q{n}", 0, n, None, n % 2 * 10, None, 0, 0, 0, 1, False) for n in range(5)]
    lines = rendered(replace(summary, queues=queues), width=120, lines=26)
    assert len(lines) == 26
    assert lines[1].endswith(f"; {len(summary.kinds) - 12} more tasks; 1 more queue")
    assert [line.split()[0] for line in lines[17:22]] == ["queue", "q3", "q1", "q4", "q2"]
