"""`rota worker --pool process` runs each plain function alone in a process, with any other feature."""

import os
from random import Random

import pytest

from rota.io.host import cpu_count

pytestmark = pytest.mark.ci

SHOP = """
    import functools, multiprocessing, threading
    template = []

    @app.lifespan
    def start():
        yield {"pid": os.getpid()}

    def render(name: str, feature: str):
        ctx = rota.current()
        template[:] = [name]  # not thread-safe
        time.sleep(0.02)
        if feature == "retry" and ctx.job.tries == 1:
            raise rota.Retry(after_s=0)
        if feature == "crash" and not os.path.exists(name):
            pathlib.Path(name).touch()
            os._exit(1)
        if feature == "join":
            assert ctx.join("all", [ctx.spawn("one", double.new(2))], check=True) == [4]
        if feature == "result":
            assert app.sync.result(double.enqueue(2)) == 4
        if feature == "step":
            assert ctx.step("length", len, "abc") == 3
        if feature == "multiprocessing":
            with multiprocessing.get_context("spawn").Pool(1) as pool:
                assert pool.map(abs, [-1]) == [1]
        assert threading.current_thread() is threading.main_thread() and ctx.state["pid"] == os.getpid()
        return template[0]

    @app.task
    def double(number: int) -> int:
        return 2 * number

    def closure():
        def inner(name: str, feature: str):
            return render(name, feature)
        return inner

    class Mailer:
        def send(self, name: str, feature: str):
            return render(name, feature)

    for number, function in enumerate([render, closure(), Mailer().send, lambda name, feature: render(name, feature)]):
        app.task(name=f"mail{number}", retry=rota.Fixed(0))(function)
"""


@pytest.mark.matrix
@pytest.mark.parametrize(("fork", "count"), [("true", 30), ("false", 6)])
def test_any_plain_function_runs_alone_in_its_process(site, fork, count):
    random = Random(int(os.environ.get("ROTA_DEV_SEED", count)))
    features = ["none", "retry", "crash", "join", "result", "step"] * (count // 6) + ["multiprocessing"]
    options = [{}, {"priority": 5}, {"tenant": "acme"}, {"order_key": "one"}, {"expires": 600}]
    jobs = [
        (f"mail{random.randrange(4)}", {"name": f"to-{number}", "feature": feature}, random.choice(options))
        for number, feature in enumerate(features)
    ]
    site.write(SHOP)
    site.run(f"for kind, arguments, options in {jobs}: app.sync.enqueue(kind, arguments, **options)")
    site.worker("--pool", "process", ROTA_FORK=fork)
    expected = [("done", arguments["name"]) for _, arguments, _ in jobs]
    assert site.outcomes("kind LIKE 'mail_'") == expected, site.sql("SELECT DISTINCT last_error FROM rota.jobs")


@pytest.mark.matrix
@pytest.mark.parametrize(("flags", "size"), [((), cpu_count()), (("-c", "12"), 12)], ids=["default", "twelve"])
def test_one_task_fills_the_pool_and_threads_and_coroutines_stay_in_the_worker(site, flags, size):
    site.write("""
        @app.task
        def meet(size):
            pathlib.Path(f"{os.getpid()}.pid").touch()
            while len(list(pathlib.Path().glob("*.pid"))) < size:
                time.sleep(0.05)
            return os.getpid()

        @app.task(isolation="thread")
        def in_thread():
            return os.getpid()

        @app.task
        async def on_loop():
            return os.getpid()
    """)
    site.run(f"app.sync.enqueue_many([meet.new({size})] * {2 * size} + [in_thread.new(), on_loop.new()])")
    site.worker("-P", "prefork", *flags)
    assert len(set(site.outcomes("kind = 'meet'"))) == size
    assert site.outcomes("kind <> 'meet'") == site.sql("SELECT 'done', pid FROM rota.servers") * 2
