"""Tasks that show in which worker they run. A child process imports them from here."""

import os

import rota

app = rota.App()


@app.task(timeout_s=120, max_tries=2)
def in_child(retry_on: str | None = None) -> str:
    if retry_on and rota.current().job.tries == 1:
        raise rota.Retry(0, queue=retry_on) from ConnectionError("refused")
    return os.environ["WORKER"]


@app.task(queue="mail", fair=True)
def mail() -> str:
    return os.environ["WORKER"]
