"""A support agent. One job holds a whole conversation, and takes no slot while it waits for a person."""

from datetime import timedelta

from durable import durable
from pydantic_ai import Agent, ModelMessage, ModelRetry, RunContext
from scripted import model

import rota

jobs = rota.App()
agent = Agent(model, deps_type=int, instructions="Check an order and its parcel before you refund it.")

IDLE = timedelta(hours=1)
TURNS_KEPT = 20


@jobs.task(retry=rota.Fixed(1))
async def conversation(turn: int = 1, history: list[ModelMessage] | None = None) -> rota.Again | None:
    """Answers one message, and starts again with the new history, so that a replay covers only the current turn."""
    ctx = rota.current()
    text = await ctx.receive("message", "message", timeout_s=IDLE, type=str)
    if text is None or text.lower() == "bye":
        return None
    ctx.emit({"type": "user", "text": text})
    result = await agent.run(text, message_history=history, deps=turn, capabilities=[durable(f"turn-{turn}")])
    return rota.Again(payload={"turn": turn + 1, "history": recent(result.all_messages())})


def recent(history: list[ModelMessage]) -> list[ModelMessage]:
    """Returns the last turns, so that a turn's cost does not grow with the conversation. Each turn is one agent run."""
    runs = list(dict.fromkeys(message.run_id for message in history))[-TURNS_KEPT:]
    return [message for message in history if message.run_id in runs]


@agent.tool_plain
async def find_order(order: str) -> str:
    """Looks up whether an order is paid."""
    print(f"Finding order {order}", flush=True)
    if not order.isdigit():
        raise ModelRetry("An order number has only digits.")
    return "paid"


@agent.tool_plain
async def track_parcel(order: int) -> str:
    """Looks up where the parcel of an order is."""
    print(f"Tracking order {order}", flush=True)
    return "lost"


@agent.tool(metadata={"own_steps": True})
async def refund(run: RunContext[int], order: int) -> str:
    """Refunds an order, if a colleague approves."""
    # Each question has a signal of its own, so a second click cannot approve the next refund.
    ctx, name = rota.current(), f"approval-{run.deps}-{run.run_step}-{run.tool_call_id}"
    ctx.emit({"type": "question", "name": name, "text": f"Refund order {order}?"})
    approved = await ctx.wait(name, timeout_s=IDLE, type=bool, default=False)
    ctx.emit({"type": "decision", "name": name, "text": "Approved" if approved else "Not approved"})
    return await ctx.step(f"{name}-pay", pay_back, order) if approved else f"I cannot refund order {order}."


async def pay_back(order: int) -> str:
    """Replace this with a call to your payment service, and pass it `rota.current().current_step.key`."""
    print(f"Refunding order {order}", flush=True)
    return f"Order {order} is refunded."
