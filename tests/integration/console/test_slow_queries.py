"""A query that the database cancels is not reported as an outage."""

from rota.queue.monitor.io.queries import MonitorQueries


async def time_out(database) -> None:
    async with database.transaction() as conn:
        await conn.execute("SET LOCAL statement_timeout = 1")
        await conn.execute("SELECT pg_sleep(30)")


async def test_a_statement_timeout_is_named(site, monkeypatch):
    monkeypatch.setattr(MonitorQueries, "overview", lambda self, viewer: time_out(self.database))
    page = await (await site.client()).get("/")
    assert page.status_code == 503 and "The database did not finish a query in time." in page.text
