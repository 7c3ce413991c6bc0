"""Validators and `__post_init__` apply to stored values as in release 0.4.0."""

import signal

from tests.compat.releases import as_on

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


@as_on("0.4.0")
def test_a_validator_that_a_deployment_adds_applies_to_open_workflows(site, release):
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
    # 0.4.0 gives a dict a new ID in each replay.
    assert site.outcomes() == [("done", ["business", same_id]) for same_id in (True, release != "0.4.0", True)]


@as_on("0.4.0")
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
        os.remove("built")
        settle.enqueue()
    """)
    assert refused.split() == ["refund", "payment"]
    site.worker()
    assert site.outcomes() == [("done", {"amount": 700})]
    assert (site.folder / "built").read_text() == "700\n"
