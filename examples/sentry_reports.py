"""Report each failed try to Sentry, tagged with the job's ID, its task and the number of the try.

A plain `sentry_sdk.init()` is enough to report the jobs that fail for good. Rota also logs the exception of each try,
and the logging integration below turns those records into events.

Set SENTRY_DSN and run `rota worker examples/sentry_reports.py`. Running this file enqueues three jobs that fail.
"""

import logging

import sentry_sdk
from sentry_sdk.integrations.logging import LoggingIntegration

import rota

# At the top level, because a child process imports this module and needs a client of its own.
sentry_sdk.init(integrations=[LoggingIntegration(event_level=logging.ERROR)])

app = rota.App()
RETRY = rota.Fixed(0.1)


@app.task(max_tries=2, retry=RETRY)
async def fetch_prices() -> None:
    """Fails on the event loop."""
    raise ConnectionError("The price service is down")


@app.task(max_tries=2, retry=RETRY)
def send_invoice() -> None:
    """Fails in a thread."""
    raise ValueError("The customer has no address")


@app.task(max_tries=2, retry=RETRY, isolation="process")
def render_report() -> None:
    """Fails in a child process."""
    raise OSError("The font is missing")


if __name__ == "__main__":
    for task in (fetch_prices, send_invoice, render_report):
        print(task.name, task.enqueue().id)
