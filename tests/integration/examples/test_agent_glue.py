"""With the glue of the chat example, an agent that is replayed after every step behaves as it does without Rota."""

import runpy
from collections import Counter
from datetime import date

import pydantic_ai as ai
import pytest
from pydantic import BaseModel
from pydantic_ai.capabilities import HandleDeferredToolCalls
from pydantic_ai.models.test import TestModel as ScriptedModel

import rota
from rota.testing import in_memory
from tests.pages import ROOT

pytestmark = pytest.mark.ci

durable = runpy.run_path(str(ROOT / "examples/chat_agent/durable.py"))["durable"]


class Order(BaseModel):
    paid: date


def needs_approval(run):
    if not run.tool_call_approved:
        raise ai.ApprovalRequired({"cents": 5})
    return "paid"


def is_deferred(_run):
    raise ai.CallDeferred({"ticket": 7})


TOOLS = {
    "model": lambda run: Order(paid=date(2030, 1, 1)),
    "metadata": lambda run: ai.ToolReturn("paid", metadata={"card": "secret"}),
    "dict like a ToolReturn": lambda run: {"kind": "tool-return", "return_value": 1},
    "file": lambda run: ai.BinaryImage(b"\x89PNG\xff", media_type="image/png"),
    "link": lambda run: [Order(paid=date(2030, 1, 1)), ai.ImageUrl("https://example.com/a.png")],
    "validation error": lambda run: Order.model_validate({"paid": "2030-01-01" if run.retry else "soon"}),
    "approval": needs_approval,
    "deferred": is_deferred,
}


async def plain(agent, capabilities):
    return await agent.run("Hi", capabilities=capabilities)


async def streamed(agent, capabilities):
    async with agent.run_stream("Hi", capabilities=capabilities) as run:
        await run.get_output()
    return run


async def answered_inline(agent, capabilities):
    def answer(_run, requests):
        return requests.build_results(approve_all=True, calls={call.tool_call_id: "done" for call in requests.calls})

    return await agent.run("Hi", capabilities=[*capabilities, HandleDeferredToolCalls(answer)])


async def conversation(tool, start, calls, capabilities):
    """Returns the texts and the files that the model has sent and received."""

    class CountedModel(ScriptedModel):
        def gen_tool_args(self, tool_def):
            calls["model"] += 1
            return {}

    async def look_up(run: ai.RunContext):
        calls["tool"] += 1
        return tool(run)

    agent = ai.Agent(CountedModel(), tools=[look_up], output_type=[str, ai.DeferredToolRequests])
    parts = [part for message in (await start(agent, capabilities)).all_messages() for part in message.parts]
    return [
        [part.model_response_str(), *(type(file).__name__ for file in part.files)]
        if isinstance(part, ai.ToolReturnPart)
        else [part.part_kind]
        for part in parts
    ]


@pytest.mark.parametrize("start", [plain, streamed, answered_inline])
@pytest.mark.parametrize("tool", TOOLS)
async def test_an_agent_has_the_same_conversation_and_repeats_no_call(tool, start):
    app, usual_calls, calls = rota.App(), Counter(), Counter()
    usual = await conversation(TOOLS[tool], start, usual_calls, [])

    @app.task(max_tries=1)
    async def ask() -> list[list[str]]:
        return await conversation(TOOLS[tool], start, calls, [durable("ask")])

    with in_memory(app, replay_steps=True) as queue:
        job = await ask.aenqueue()
        await queue.drain()
        assert await app.result(job, timeout_s=0) == usual
    assert calls == usual_calls and calls["model"] and calls["tool"]
