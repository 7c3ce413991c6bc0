"""The values that release 0.5.0 stored with notes arrive as they were sent after an upgrade."""

import pytest

from tests.compat.club_scenario import KINDS, start_worker
from tests.compat.deployment import restore


# The newest release runs in CI too, because its workers must keep running on every later schema.
@pytest.mark.parametrize("worker", ["current", pytest.param("0.5.0", marks=pytest.mark.ci)])
def test_open_work_continues(tmp_path, dsn, environ_of, worker):
    with restore("0.5.0", tmp_path / "club", dsn) as site:
        site.json("migrate", "up")
        site.json("jobs", "signal", *site.job_ids("kind = 'enrol'"), "admitted")
        start_worker(site, "club,bills", **environ_of(worker))
        site.wait_until(f"count(*) = 0 FROM rota.open_jobs WHERE {KINDS}")
        # 0.5.0 does not find the subclass, because its sender ran the module as a script.
        late = {"cents": 200} if worker == "0.5.0" else {"cents": 200, "days": 9}
        assert dict(site.sql("SELECT kind, result FROM rota.jobs WHERE kind IN ('bill', 'enrol')")) == {
            "bill": [[{"cents": 100}, late], "photos/a.png", ["surname", "id"], "Europe/Berlin"],
            "enrol": [True, None, [{"cents": cents} for cents in (300, 400, 500, 600, 700)]],
        }
