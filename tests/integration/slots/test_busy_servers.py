"""A job whose command fails once succeeds, although the other exec server is busy for longer than its timeout."""

import time

import pytest

from tests.integration.programs import until

SERVICES = """
[waitgroups.all]
processes = 1
[services.convert]
command = ["sh", "-c", "test -e {folder}/failed || ! touch {folder}/failed"]
waitgroup = "all"
[services.hold_{name}]
command = ["sh", "-c", "touch {folder}/held; while [ ! -e {folder}/free ]; do sleep 0.1; done"]
waitgroup = "all"
"""
TIMEOUT_S = 2


def exec_server(site, name):
    (site.folder / f"{name}.toml").write_text(SERVICES.format(folder=site.folder, name=name))
    address = site.folder / f"{name}.address"
    site.start("execserver", "--config", f"{name}.toml", "--port", "0", "--address-file", str(address))
    return until(lambda: address.exists() and address.read_text().strip(), "the exec server's address")


@pytest.mark.ci
@pytest.mark.parametrize("wait_s", [120, pytest.param(1, marks=pytest.mark.soak)])
def test_a_retry_does_not_time_out_beside_a_busy_server(site, wait_s):
    site.write(f"""
        @app.task
        async def hold():
            await rota.current().run("hold_busy")

        @app.task(timeout_s={TIMEOUT_S}, max_tries=2, retry=rota.Fixed(0.1))
        async def convert():
            await rota.current().run("convert", wait_s={wait_s})
            return rota.current().job.tries
    """)
    site.worker("--alone", ROTA_EXEC_ADDRESSES=",".join(exec_server(site, name) for name in ("idle", "busy")))
    site.run("hold.enqueue()")
    until((site.folder / "held").exists, "one server is busy")
    site.run("convert.enqueue()")
    until((site.folder / "failed").exists, "the command has failed")
    time.sleep(TIMEOUT_S + 1.5)
    (site.folder / "free").touch()
    assert site.outcomes() == [("done", None), ("done", 2)]
