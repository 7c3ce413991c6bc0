"""The rows of `rota top`, built from job counts and workers."""

from rota.queue.job import State
from rota.queue.monitor.overview import EndedCount, JobCount
from rota.queue.monitor.summary import ServerSummary, Summary, summarize

ONE = ServerSummary("web-1", "all", {"film": 4, "sound": 2}, {"film": 3}, draining=False, seen_ago_s=2)


def test_every_known_kind_has_a_row_and_the_most_due_jobs_come_first() -> None:
    summary = summarize(
        [
            JobCount("film", State.QUEUED, 7, due=5, oldest_due_s=12.0),
            JobCount("film", State.LEASED, 3, overdue=1),
            JobCount("lost", State.QUEUED, 9, due=9, oldest_due_s=99.0),
        ],
        [
            EndedCount("film", State.DONE, 40),
            EndedCount("film", State.CANCELLED, 2),
            EndedCount("old", State.FAILED, 1),
        ],
        [ONE, ServerSummary("web-2", "all", {"film": 4}, {}, draining=True, seen_ago_s=2)],
    )
    assert [row.kind for row in summary.kinds] == ["lost", "film", "old", "sound"]
    lost, film, old, sound = summary.kinds
    assert (film.running, film.overdue, film.room, film.due, film.later, film.oldest_due_s) == (3, 1, 4, 5, 2, 12.0)
    assert (film.done, film.failed, film.taken) == (40, 0, True)
    assert (lost.room, lost.taken, old.failed, sound.room) == (0, False, 1, 2)
    assert (summary.running, summary.due) == (3, 14)


def test_a_summary_converts_to_json() -> None:
    as_json = summarize([], [], [ONE]).plain()
    assert as_json["servers"][0]["holder"] == "web-1" and as_json["kinds"][0]["kind"] == "film"
    assert Summary([], []).plain() == {"running": 0, "due": 0, "kinds": [], "servers": [], "queues": []}
