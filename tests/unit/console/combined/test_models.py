"""Merging the job lists and the overviews of several databases."""

import random
from datetime import UTC, datetime, timedelta
from uuid import UUID

import pytest

from rota.console.combined.models import DatabaseInfo, combined_admin_jobs, combined_list, combined_overview
from rota.console.models.jobs import JobList, ListedJob
from rota.console.models.overview import queue_overview
from rota.queue.job import State
from rota.queue.monitor.overview import Failure, JobCount, Overview

NOW = datetime(2026, 1, 1, tzinfo=UTC)


def page_of(jobs, cursor, limit, examined_max):
    """Searches like a database. `jobs` maps each ID to whether it matches."""
    below = sorted((one for one in jobs if cursor is None or one < cursor), reverse=True)
    examined = below[:examined_max]
    found = [one for one in examined if jobs[one]]
    following = found[limit - 1] if len(found) > limit else examined[-1] if len(below) > len(examined) else None
    listed = [ListedJob(**{**dict.fromkeys(ListedJob.__struct_fields__), "id": one}) for one in found[:limit]]
    return JobList(listed, following, following is not None and len(found) < limit, None, None, NOW)


@pytest.mark.parametrize("seed", range(50))
def test_paging_returns_each_match_once_and_in_order(seed):
    chance = random.Random(seed)
    databases = {
        name: {UUID(int=chance.randrange(1, 200)): chance.random() < share for _ in range(chance.randrange(40))}
        for name, share in (("a", 0.9), ("b", 0.1), ("c", 0.5))
    }
    limit, cursor, seen = chance.randint(1, 8), None, []
    for _ in range(200):
        pages = {name: page_of(jobs, cursor, limit, 10) for name, jobs in databases.items()}
        merged = combined_list(pages, [], limit=limit)
        assert len({job.id for job in merged.jobs}) <= limit
        assert merged.partial == (merged.next is not None and len(merged.jobs) < limit)
        seen += [(job.id, job.database) for job in merged.jobs]
        if (cursor := merged.next) is None:
            break
    matches = [(one, name) for name, jobs in databases.items() for one in jobs if jobs[one]]
    assert seen == sorted(matches, key=lambda match: match[0], reverse=True)


def ago(seconds):
    return NOW - timedelta(seconds=seconds)


def test_a_partial_list_reaches_back_as_far_as_the_search_that_stopped_first():
    pages = {
        "eu": JobList([], UUID(int=5), True, 10, ago(60), NOW),
        "us": JobList([], UUID(int=9), True, 10, ago(30), ago(1)),
    }
    merged = combined_list(pages, ["ap"], limit=1)
    assert (merged.next, merged.searched_back_to, merged.now, merged.unavailable) == (UUID(int=9), ago(30), NOW, ["ap"])


def test_overviews_add_up_by_task_and_keep_the_worst_of_each_database():
    eu = [JobCount("mail", State.QUEUED, 3, due=2, oldest_due_s=9, as_of=ago(1)), JobCount("Zip", State.DONE, 1)]
    us = [JobCount("mail", State.QUEUED, 10, due=10, oldest_due_s=4, as_of=ago(5))]
    overviews = {
        "eu": queue_overview(eu, [], []),
        "us": queue_overview(us, [], ["mail"]),
        "za": queue_overview([], [], []),
    }
    merged = combined_overview(overviews, [DatabaseInfo("ap", available=False), DatabaseInfo("eu", available=True)])
    assert [(row.kind, row.jobs.waiting, row.jobs.oldest_waiting_s, row.no_worker) for row in merged.kinds] == [
        ("mail", 12, 9, True),
        ("Zip", 0, None, False),
    ]
    assert (merged.total.waiting, merged.total.scheduled, merged.total.done) == (12, 1, 1)
    assert (merged.as_of, merged.unavailable) == (ago(5), ["ap"])


def test_the_admin_counts_add_up_by_task_and_state():
    eu = [JobCount("mail", State.QUEUED, 9, retrying=1, suspended=2, waiting_for_key=3, as_of=NOW)]
    us = [
        JobCount("mail", State.QUEUED, 90, retrying=10, suspended=20, waiting_for_key=30),
        JobCount("mail", State.DONE, 4),
    ]
    merged = combined_admin_jobs({"eu": Overview(eu), "us": Overview(us)}, ["ap"])
    queued = {"count": 99, "retrying": 11, "suspended": 22, "waiting_for_key": 33, "as_of": NOW.isoformat()}
    assert merged["jobs"] == [
        {"kind": "mail", "state": "done", "count": 4},
        {"kind": "mail", "state": "queued", **queued},
    ]
    assert merged["unavailable"] == ["ap"]


def test_the_twenty_latest_failures_are_listed_with_their_databases():
    failures = [Failure(UUID(int=age_s), "mail", None, 1, ago(age_s), "boom") for age_s in range(30)]
    merged = combined_admin_jobs({"eu": Overview([], failures[1::2]), "us": Overview([], failures[::2])}, [])
    assert [UUID(one["id"]).int for one in merged["failed"]] == list(range(20))
    assert [one["database"] for one in merged["failed"]] == ["us", "eu"] * 10
