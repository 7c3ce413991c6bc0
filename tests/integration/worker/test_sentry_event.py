"""Sentry once, with a transport that sends nothing. `test_sentry.py` has the other cases, which belong to CI."""

import json
import sys

from tests.integration.programs import run

PROGRAM = """
import asyncio, json
import rota, sentry_sdk
from rota.testing import drain

class Printer(sentry_sdk.transport.Transport):
    def capture_envelope(self, envelope):
        if event := envelope.get_event():
            print(json.dumps([event["tags"]["kind"], event["exception"]["values"][-1]["type"]]), flush=True)

sentry_sdk.init("http://key@127.0.0.1/1", transport=Printer, auto_enabling_integrations=False)
app = rota.App()

@app.task(max_tries=2, retry=rota.Fixed(0))
async def fails():
    raise rota.Retry(0) if rota.current().job.tries == 1 else ConnectionError("down")

async def main():
    async with app:
        await fails.aenqueue()
        await drain(app)

asyncio.run(main())
"""


def test_a_job_that_fails_for_good_is_one_event(tmp_path, migrated_dsn):
    (tmp_path / "shop.py").write_text(PROGRAM)
    done = run([sys.executable, "shop.py"], folder=tmp_path, environ={"ROTA_DSN": migrated_dsn})
    assert done.status == 0, done
    events = [json.loads(line) for line in done.out.splitlines() if line.startswith("[")]
    assert events == [["fails", "ConnectionError"]]
