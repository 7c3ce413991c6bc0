"""A Celery app on Rota, with a routed queue and a schedule. The chart provides its database in ROTA_DSN."""

import time

from celery import Celery

app = Celery("shop")
app.conf.update(
    broker_url="rota://",
    result_backend="rota://",
    task_routes={"shop.build_report": {"queue": "reports"}},
    beat_schedule={"greeting": {"task": "shop.greet", "schedule": 60, "args": ["world"]}},
)


@app.task
def greet(name: str) -> str:
    return f"Hello, {name}!"


@app.task
def build_report(duration_s: float) -> None:
    """Stands for long work, which an upgrade must not interrupt."""
    time.sleep(duration_s)
