"""The Django writes that must survive a timeout."""

import pytest

from tests.integration.contrib.test_django_queries import SETTINGS

TASKS = """
    import asyncio, contextlib, django, rota
    django.setup()
    from asgiref.sync import sync_to_async
    from django.db import connection, transaction
    from rota.contrib.django import make_app
    app = make_app()

    def note(text, sleep_s=4):
        with transaction.atomic(), connection.cursor() as cursor:
            cursor.execute("INSERT INTO notes SELECT %s FROM pg_sleep(%s)", [text, sleep_s])

    @app.task(timeout_s=1, max_tries=1)
    async def shielded():
        await asyncio.gather(
            asyncio.shield(sync_to_async(note)("sync_to_async")),
            asyncio.shield(asyncio.to_thread(note, "to_thread")),
        )

    @app.task(max_tries=1)
    async def shielded_from_own_timeout():
        await asyncio.wait_for(asyncio.shield(asyncio.to_thread(note, "own timeout")), 1)

    @app.task(max_tries=1)
    async def shielded_in_step():
        async def write():
            await asyncio.shield(asyncio.to_thread(note, "in a step"))

        await rota.current().step("write", write, timeout_s=1)

    @app.task(timeout_s=2, max_tries=1)
    async def shielded_step():
        await asyncio.shield(rota.current().step("write", note, "step"))

    @app.task(timeout_s=1, max_tries=1, isolation="process")
    async def shielded_in_child():
        write = asyncio.create_task(sync_to_async(note)("child", 2))
        try:
            await asyncio.shield(write)
        finally:
            await write

    def records_its_end():
        result = "incomplete"
        with contextlib.suppress(Exception):
            connection.cursor().execute("SELECT pg_sleep(4)")
            result = "complete"
        note(rota.current().job.kind, 0.5)
        return result

    @app.task(max_tries=1)
    def blocking():
        return rota.current().step("slow", records_its_end, timeout_s=0.5)

    @app.task(max_tries=1)
    async def awaiting():
        return await rota.current().step("slow", records_its_end, timeout_s=0.5)

    @app.task(timeout_s=2, max_tries=1)
    async def whole_job():
        try:
            return await rota.current().step("slow", records_its_end)
        finally:
            await asyncio.sleep(0.3)
"""


@pytest.mark.ci
def test_a_shielded_write_commits_and_a_step_records_its_end_after_a_timeout(site):
    site.write(SETTINGS, name="config.py", header="")
    site.write(TASKS, header="")
    site.sql("CREATE TABLE notes (note text)")
    shielding = "shielded", "shielded_from_own_timeout", "shielded_in_step", "shielded_step", "shielded_in_child"
    recording = "blocking", "awaiting", "whole_job"
    for kind in *shielding, *recording:
        site.sql("SELECT rota.enqueue(%s)", kind)
    site.worker(DJANGO_SETTINGS_MODULE="config", DRIVER="psycopg", ROTA_TIMEOUT_GRACE_S="60")
    assert site.outcomes() == [("failed", None)] * 8
    site.wait_until("count(*) = 9 FROM notes")
    notes = {note for (note,) in site.sql("SELECT note FROM notes")}
    assert notes == {"sync_to_async", "to_thread", "own timeout", "in a step", "step", "child", *recording}
    assert site.sql("SELECT name FROM rota.steps WHERE result::text LIKE '%incomplete%'") == []
