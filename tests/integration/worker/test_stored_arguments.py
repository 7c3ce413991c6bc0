"""How validators, `__post_init__` and decorators apply to stored arguments."""

import signal

import pytest

SIGN_UP = """
    import uuid, pydantic

    class Account(pydantic.BaseModel):
        id: uuid.UUID = pydantic.Field(default_factory=uuid.uuid4)
        plan: str

        if "RENAMED" in os.environ:
            @pydantic.field_validator("plan")
            @classmethod
            def rename(cls, plan):
                return "business" if plan == "gold" else plan

    @app.task(max_tries=1)
    async def sign_up(account: Account, fails: bool = False):
        ctx = rota.current()
        first_id = await ctx.step("id", str, account.id)
        if "RENAMED" not in os.environ and fails:
            raise ValueError(account.plan)
        if not fails:
            await ctx.wait("paid")
        return [account.plan, str(account.id) == first_id]
"""


def test_a_validator_that_a_deployment_adds_applies_to_open_workflows(site):
    site.write(SIGN_UP)
    *waiting, failing = site.run("""
        print(sign_up.enqueue(Account(plan="gold")).id, sign_up.enqueue({"plan": "gold"}).id)
        print(sign_up.enqueue(Account(plan="gold"), fails=True).id)
    """).split()
    worker = site.worker()
    site.wait_until("count(*) = 3 FROM rota.jobs WHERE state = 'failed' OR run_after > now() + interval '1 year'")
    worker.signal(signal.SIGTERM)
    assert worker.status() == 0
    site.run(f"for job in {waiting}: app.sync.signal(job, 'paid')")
    assert site.rota("jobs", "retry", failing, "--restart").status == 0
    site.worker(RENAMED="1")
    assert site.outcomes() == [("done", ["business", True])] * 3


def test_no_task_gets_an_invalid_or_wrongly_derived_value_and_a_result_is_built_once(site):
    site.write("""
        import dataclasses, pydantic

        class Refund(pydantic.BaseModel):
            cents: int = pydantic.Field(gt=0)

        @dataclasses.dataclass
        class Payment:
            amount: int

            def __post_init__(self):
                self.amount *= 100
                self.fee = self.amount // 100
                with open("built", "a") as file:
                    print(self.amount, file=file)

        @app.task
        def settle(refund: Refund | None = None, payment: Payment | None = None) -> Payment:
            assert (payment.amount, payment.fee) == (5000, 50)
            open("built", "w").close()
            return Payment(7)
    """)
    refused = site.run("""
        refund = Refund(cents=5)
        refund.cents -= 900
        for name, value in {"refund": refund, "payment": Payment(50)}.items():
            try:
                settle.enqueue(**{name: value})
            except rota.PayloadError:
                print(name)
    """)
    assert refused.split() == ["refund"]
    site.worker()
    assert site.outcomes() == [("done", {"amount": 700})]
    assert (site.folder / "built").read_text() == "700\n"


@pytest.mark.ci
def test_decorated_tasks_untyped_bytes_and_tiny_numbers_get_their_arguments(site):
    site.write("""
        import datetime, functools, inspect

        def call(function, args, kwargs):
            return function(*args, **kwargs)

        def in_helper(function):
            @functools.wraps(function)
            def wrapper(*args, **kwargs):
                return call(function, args, kwargs)
            return wrapper

        def bound(function):
            @functools.wraps(function)
            def wrapper(*args, **kwargs):
                given = inspect.signature(function).bind(*args, **kwargs)
                return function(*given.args, **given.kwargs)
            return wrapper

        @app.task(max_tries=1)
        @in_helper
        @bound
        def year(day: datetime.date):
            return day.year

        @app.task(max_tries=1)
        def attach(files: dict):
            return files

        @app.job(max_tries=1)
        def tiny(ctx, payload):
            ctx.progress(numbers=payload[:1000])
            return len(payload)
    """)
    site.run("year.enqueue('2030-01-02'); attach.enqueue({'a': b'x'}); app.sync.enqueue(tiny, [1e-300] * 60_000)")
    site.worker()
    assert site.outcomes() == [("done", 2030), ("done", {"a": "eA=="}), ("done", 60_000)]
