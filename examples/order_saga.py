"""Fulfils an order in several services, and undoes what it has done if the order fails, is not paid or is cancelled.

The task registers each undo before its step, because a step that fails may still have taken effect, for instance
when only the reply was lost. An undo must therefore do nothing if there is nothing to undo.

To fulfil a failed order after all, run `rota jobs retry ID --restart --keep-signals`: the customer has already paid.
"""

import asyncio
from collections.abc import Awaitable, Callable
from datetime import timedelta

import rota
from rota.testing import drain

PAYMENT_DEADLINE = timedelta(hours=1)
COOLING_OFF = timedelta(minutes=30)

app = rota.App()


async def call(service: str, order: int) -> None:
    """Replace this with calls to your warehouse, payment provider and carrier."""
    if (service, order) == ("ship", 2):
        raise rota.Fail("The address does not exist")
    print(f"Order {order}: {service}")


@app.task(compensate=True, max_tries=5, retry=rota.Exponential())
async def fulfil(order: int) -> str:
    """The payment provider's webhook sends the signal `paid` once the customer has authorized the payment."""
    ctx = rota.current()
    undos: list[Callable[[], Awaitable[None]]] = []
    try:
        undos.append(lambda: ctx.step("release", call, "release", order))
        await ctx.step("reserve", call, "reserve", order)

        winner, _ = await ctx.first(paid=ctx.wait("paid"), late=ctx.sleep("deadline", PAYMENT_DEADLINE))
        if winner == "late":
            raise rota.Cancelled("The order was not paid in time")

        undos.append(lambda: ctx.step("refund", call, "refund", order))
        await ctx.step("charge", call, "charge", order)

        await ctx.sleep("cooling-off", COOLING_OFF)
        await ctx.step("ship", call, "ship", order)
    except rota.StepFailed, rota.JobCancelled, rota.Cancelled:
        for undo in reversed(undos):
            await undo()
        raise
    return "Shipped"


async def main() -> None:
    async with app:
        # Order 1 is shipped, 2 has a wrong address, 3 is cancelled after the charge, and 4 is never paid.
        for order in (1, 2, 3, 4):
            job = await fulfil.aenqueue(order)
            if order != 4:
                await app.signal(job, "paid")
            await drain(app)  # runs a worker until no job is due
            if order == 3:
                await app.cancel(job, reason="The customer has changed their mind")
            else:
                await app.wake(job)  # ends the sleep, to save you the wait
            await drain(app)
            print(f"Order {order} ended as {(await app.status(job)).state}")


if __name__ == "__main__":
    asyncio.run(main())
