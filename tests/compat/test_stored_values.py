"""The values that release 0.5.0 stored with notes arrive as they were sent after an upgrade."""

from tests.compat.club_scenario import KINDS, start_worker
from tests.compat.deployment import environ_of, on_both_releases, restore


@on_both_releases
def test_open_work_continues(tmp_path, dsn, worker):
    with restore("0.5.0", tmp_path / "club", dsn) as site:
        site.json("migrate", "up")
        site.json("jobs", "signal", *site.job_ids("kind = 'enrol'"), "admitted")
        start_worker(site, "club,bills", **environ_of(worker))
        site.wait_until(f"count(*) = 0 FROM rota.open_jobs WHERE {KINDS}")
        assert dict(site.sql("SELECT kind, result FROM rota.jobs WHERE kind IN ('bill', 'enrol')")) == {
            "bill": [[{"cents": 100}, {"cents": 200, "days": 9}], "photos/a.png", ["surname", "id"], "Europe/Berlin"],
            "enrol": [True, None, [{"cents": cents} for cents in (300, 400, 500, 600, 700)]],
        }
