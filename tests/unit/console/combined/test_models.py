"""Merging the job lists and the overviews of several databases."""

import random
from datetime import UTC, datetime
from uuid import UUID

import pytest

from rota.console.combined.models import combined_list
from rota.console.models.jobs import JobList, ListedJob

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
