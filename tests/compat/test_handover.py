"""A message reaches a successor even if its sender and the worker are of release 0.4.0."""

import pytest

pytestmark = pytest.mark.soak

TASKS = """
    import psycopg

    def post(text):
        with psycopg.connect(os.environ["ROTA_DSN"]) as conn:
            job = app.sync.enqueue(chat, dedupe=rota.open_key("chat"), order_key=text, conn=conn)
            app.sync.send(job, "chat", text, conn=conn)

    @app.job
    def chat(ctx):
        text = ctx.receive("turn", "chat")
        if text == "first":
            ctx.step("last", post, "late")
        return text
"""


def test_a_message_during_the_last_step_is_received(site, environ_of):
    site.write(TASKS)
    site.run("post('first')", **environ_of("0.4.0"))
    site.worker(ROTA_POLL_S="0.2", **environ_of("0.4.0"))
    site.wait_until("count(*) = 2 FROM rota.jobs")
    assert site.outcomes() == [("done", "first"), ("done", "late")]
    assert site.sql("SELECT order_key FROM rota.jobs ORDER BY id") == [("first",), ("late",)]
