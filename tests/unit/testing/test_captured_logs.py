"""In `rota.testing`, job logs reach pytest's caplog as they reach the application's log handlers in a worker."""

import logging

import pytest

import rota
from rota import JobLogFilter
from rota.testing import Logged, in_memory


async def test_failures_and_handler_logs_are_captured_with_the_job_id(caplog):
    app, error = rota.App(), ValueError("no frame")

    @app.job(max_tries=1)
    def work(ctx):
        logging.getLogger("shop").info("own line")
        ctx.log.info("stored %d bytes", 7)
        raise error

    caplog.set_level("INFO")
    caplog.handler.addFilter(job_filter := JobLogFilter())
    try:
        with in_memory(app) as queue:
            await app.enqueue(work)
            with pytest.raises(ValueError, match="no frame"):
                await queue.drain(reraise=True)
        logging.getLogger("shop").info("afterwards")
    finally:
        caplog.handler.removeFilter(job_filter)
    job_id = str(queue.ran[0].job.id)
    assert [(record.name, record.levelname, record.job_id) for record in caplog.records] == [
        ("shop", "INFO", job_id),
        ("rota.job", "INFO", job_id),
        ("rota.worker", "ERROR", job_id),
        ("shop", "INFO", "-"),
    ]
    assert caplog.records[1].funcName == "work"
    assert caplog.records[2].exc_info[1] is error
    assert queue.ran[0].logs == [Logged("info", "stored 7 bytes", {})]


async def test_an_invalid_ctx_log_call_is_reported_and_still_recorded(capsys):
    app = rota.App()

    @app.job
    async def work(ctx):
        ctx.log.error("failed:", KeyError("k"))  # noqa: PLE1205 - the wrong call
        ctx.log.warning(OSError("disk full"), name="report", args=2)
        ctx.log.exception("given", exc_info=False)
        ctx.log.info(event="by keyword")

    with in_memory(app) as queue:
        await app.enqueue(work)
        (ran,) = await queue.drain()
    assert ran.state is rota.State.DONE
    assert ran.logs == [
        Logged("error", "failed:", {"arguments": ["'k'"]}),
        Logged("warning", "disk full", {"name": "report", "args": 2}),
        Logged("error", "given", {}),
        Logged("info", "by keyword", {}),
    ]
    assert capsys.readouterr().err.count("--- Logging error ---") == 1
