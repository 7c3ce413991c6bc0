"""Flags, JSON lines, the admin API and stored schedules store every option as Python does.

A new option fails here until it has a field and a sample.
"""

import asyncio
import json
from datetime import UTC, datetime

import pytest

import rota
from rota.model.stored_options import COLUMNS, OPTIONS
from rota.queue.arguments.option_fields import FIELDS, SCHEDULE_FIELDS
from tests.integration.console.sites import serving
from tests.integration.rota_calls import Rota, refused

START, END = datetime(2200, 1, 1, tzinfo=UTC), datetime(2201, 1, 1, tzinfo=UTC)
COMPARED = [
    f"CASE WHEN {name} > '2100-01-01' THEN {name}::text "
    f"ELSE round(extract(epoch FROM {name} - created_at) / 600)::text END"
    if of_type == "timestamptz"
    else name
    for name, of_type, _ in (*COLUMNS, ("own_run_after", "timestamptz", None))
    if name not in ("trace", "dedupe_key", "dedupe_scope")
]
TAKE_JOB = f"""
    DELETE FROM rota.open_jobs WHERE kind = 'work'
    RETURNING {", ".join(COMPARED)}, substr(trace, 2)::jsonb - 'schedule',
        CASE WHEN dedupe_key !~ '^schedule:' THEN dedupe_key || dedupe_scope END,
        (SELECT (awaited_id, cancels) FROM rota.dependencies WHERE job_id = id)"""


def samples(other):
    """Returns the same options as arguments, as fields and as flags. The first suit a schedule."""
    same = {"tenant": "acme", "priority": 7, "queue": "bulk", "max_tries": 9, "timeout_s": 90, "order_key": "a"}
    same["metadata"] = {"by": 1}
    return [
        (same | {"expires": 3600, "key_limit": rota.KeyLimit("b", concurrency=2, rate=rota.Rate(3, 60))},
         same | {"expires_s": 3600, "limit_key": "b", "key_concurrency": 2, "key_rate_count": 3, "key_rate_s": 60},
         '--tenant acme --priority 7 --queue bulk --max-tries 9 --timeout 90 --order-key a --metadata {"by":1} '
         "--expires 1h --limit-key b --key-concurrency 2 --key-rate 3/m"),
        ({"run_after": START, "expires": END, "parent": other, "after": other, "if_failed": "run"},
         {"run_after": START.isoformat(), "expires_at": END.isoformat(), "parent_id": other, "after": [other],
          "if_failed": "run"},
         f"--run-after 2200-01-01T01:00+01:00 --expires-at 2201-01-01T00:00Z --parent {other} --after {other} "
         "--if-failed run"),
        ({"dedupe": rota.debounce_key("k", wait_s=3600, at_most_s=7200)},
         {"dedupe_key": "k", "dedupe_scope": "debounce", "delay_s": 3600, "dedupe_window_s": 7200},
         "--key k --dedupe-scope debounce --delay 1h --dedupe-window 2h"),
    ]  # fmt: skip


def test_every_option_has_a_field_and_every_field_a_sample():
    assert {field.option for field in FIELDS.values()} == {option.name for option in OPTIONS}
    assert {name for _, fields, _ in samples("") for name in fields} == FIELDS.keys()
    assert samples("")[0][1].keys() == SCHEDULE_FIELDS.keys()


@pytest.mark.ci
async def test_every_way_stores_the_same_job(migrated_dsn, psql, tmp_path):
    async def command(line):
        done = await asyncio.to_thread(Rota(tmp_path, migrated_dsn), *line.split())
        assert done.status == 0, done.err

    async with serving(rota.App(dsn=migrated_dsn)) as site:
        app, client = site.app, await site.client("operator")
        for options, fields, flags in reversed(samples(str((await app.enqueue("other")).id))):
            await app.enqueue("work", **options)
            expected, job = psql(migrated_dsn, TAKE_JOB), {"kind": "work", **fields}
            await client.post("/api/jobs", json=job)
            assert psql(migrated_dsn, TAKE_JOB) == expected
            (tmp_path / "jobs.jsonl").write_text(json.dumps(job))
            for line in (f"jobs add work {{}} {flags}", "jobs add --file jobs.jsonl"):
                await command(line)
                assert psql(migrated_dsn, TAKE_JOB) == expected, line

        await app.schedules.set("python", "work", every_s=86_400, **options)
        await client.post("/api/schedules", json=job | {"name": "api", "every_s": 86_400})
        await command(f"schedules set flags work --every 24h {flags}")
        for name in ("python", "api", "flags"):
            await app.schedules.run(name, tenant="acme")
            assert psql(migrated_dsn, TAKE_JOB) == expected, name
        psql(migrated_dsn, "UPDATE rota.schedules SET due_at = now()")
        await (await app._store()).schedules.enqueue_due()
        assert psql(migrated_dsn, TAKE_JOB).splitlines() == [expected] * 3


@pytest.mark.parametrize("flag", ["--run-after", "--metadata", "--key-rate", "--dedupe-scope"])
def test_an_invalid_flag_is_named(tmp_path, migrated_dsn, flag):
    refused(Rota(tmp_path, migrated_dsn)("jobs", "add", "work", "{}", flag, "2200-01-01"), flag, status=2)
