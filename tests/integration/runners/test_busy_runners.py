"""Jobs that wait for one runner, beside another that is idle, start only once."""

import json

import pytest

from tests.integration.runners.runner_fabric import TOKEN
from tests.rabbitmq import free_ports

PROGRAM = """
    @app.task
    async def encode(number: int):
        mark = pathlib.Path(f"mark-{number}")
        if mark.exists():
            return "skipped"
        mark.touch()
        async with rota.current().session("video.compile", output_bytes_max=2**30):
            await asyncio.sleep(0.2)
        return "encoded"
"""


@pytest.mark.ci
@pytest.mark.parametrize("is_late", [False, True])
def test_a_task_that_skips_marked_rows_does_all_its_work(site, is_late):
    (port,) = free_ports(1)
    site.environ |= {
        "ROTA_GATEWAY_URL": f"http://127.0.0.1:{port}",
        "ROTA_GATEWAY_TOKEN": TOKEN,
        "ROTA_GATEWAY_KEY": "a key of tests that is long enough",
        "ROTA_OBJECTS": "folder:objects",
        "ROTA_OBJECTS_URL": f"http://127.0.0.1:{port}/objects",
        "ROTA_RUNNER_GATEWAY": f"ws://127.0.0.1:{port}",
        "ROTA_RUNNER_FLOOR_MIB": "0",
        "ROTA_RUNNER_SLOTS": "1",
    }
    site.start("gateway", "--port", str(port)).says("gateway at")
    site.environ["ROTA_RUNNER_CREDENTIAL"] = json.loads(site.rota("runner", "credential", "--json").out)["credential"]

    def start_runner(name, output_mib):
        site.start(
            "runner", "run", "--pool", ROTA_RUNNER_NAME=name, ROTA_RUNNER_STATE=name, ROTA_RUNNER_OUTPUT_MIB=output_mib
        )
        site.wait_until(f"count(*) > 0 FROM rota.runner_audit WHERE runner_id = 'pool:{name}'")

    start_runner("small", "1")
    if not is_late:
        start_runner("large", "2048")
    site.write(PROGRAM)
    site.run("for number in range(30): encode.using(tenant=f'shop-{number}').enqueue(number)")
    site.worker()
    if is_late:
        site.wait_until("count(*) >= 10 FROM rota.runner_jobs WHERE created_at < now() - interval '2 seconds'")
        start_runner("large", "2048")
    assert site.outcomes("place = 'worker'") == [("done", "encoded")] * 30
