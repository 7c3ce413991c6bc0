"""Two workers and three exec servers, one of which lacks a data file."""

import pytest

from tests.faults import slot_sites
from tests.faults.slot_sites import all_done, enqueue, slot_site
from tests.integration.programs import run_rota, until

PROGRAM = """
import rota

app = rota.App()


@app.task(exec=["hold"], retry=rota.Fixed(0.05))
async def hold() -> None:
    await rota.current().run("hold")
"""


@pytest.mark.ci
def test_a_broken_server_fails_no_job_and_rests_until_it_is_resumed(migrated_dsn, psql, tmp_path, monkeypatch):
    with slot_site(tmp_path / "site") as site:
        (site.folder / "holding.py").write_text(PROGRAM)
        healthy = [site.exec_server(offer_timeout_s=60) for _ in range(2)]
        monkeypatch.setattr(slot_sites, "EXEC_TOML", slot_sites.EXEC_TOML.replace("while", "cat model.bin && while"))
        broken = site.exec_server(offer_timeout_s=60)
        for _ in range(2):
            site.worker(migrated_dsn, broken, *healthy)
        until(lambda: all(one.overview()["clients"] == 2 for one in (broken, *healthy)), "the workers are connected")
        enqueue(psql, migrated_dsn, 20)
        # No job stays queued beside the idle server, although the retries fill both workers' shares.
        for server in healthy:
            server.wait_for_counts(1, 18)
        until(lambda: int(psql(migrated_dsn, "SELECT count(*) FROM rota.machine_failures")) >= 18, "each has failed")
        site.go.touch()
        until(all_done(psql, migrated_dsn, 20), "all jobs are done")
        assert psql(migrated_dsn, "SELECT max(tries) FROM rota.jobs") == "2"

        def rota(*args):
            return run_rota(args, folder=site.folder, environ={"ROTA_DSN": migrated_dsn})

        report = rota("doctor").out
        assert f":{broken.port} is resting" in report and "model.bin" in report
        name = report.partition("rota resume --machine ")[2].split()[0]
        assert rota("resume", "--machine", name).out == f"Resumed {name} for hold.\n"
        assert rota("resume", "--machine", name).status == 1
