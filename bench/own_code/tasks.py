"""The tasks that run the workloads in a worker's thread and in its child process."""

from bench.own_code import workloads
from rota.contrib.django import make_app

app = make_app()


@app.task(name="thread")
def in_thread(names: list[str]) -> dict[str, float]:
    """Times the workloads."""
    return workloads.measure(names)


@app.task(name="child", isolation="process")
def in_child(names: list[str]) -> dict[str, float]:
    """Times the workloads."""
    return workloads.measure(names)
