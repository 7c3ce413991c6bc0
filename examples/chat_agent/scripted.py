"""A script in place of a language model, so that the example needs no account."""

import asyncio
import json
import re
from collections.abc import AsyncIterator
from typing import Any

from pydantic_ai import ModelMessage, UserPromptPart
from pydantic_ai.models.function import AgentInfo, DeltaToolCall, DeltaToolCalls, FunctionModel

import rota


def reply(messages: list[ModelMessage]) -> tuple[str, list[tuple[str, Any]]]:
    """Returns the text of the next response, and its tool calls with the order of each."""
    prompts = [str(part.content) for message in messages for part in message.parts if isinstance(part, UserPromptPart)]
    results = [part for part in messages[-1].parts if part.part_kind == "tool-return"]
    orders = list(dict.fromkeys(re.findall(r"\d{1,9}", prompts[-1]))) if "refund" in prompts[-1].lower() else []
    print(f"Asking the model about {prompts[-1]!r} after {len(messages)} messages", flush=True)
    if not orders:
        return f"You wrote: {prompts[-1]}" + "".join(f" (after: {one})" for one in prompts[-2:-1]), []
    if not results:
        # The tool rejects the "#", and asks the model to retry.
        finds = [("find_order", f"#{order}") for order in orders]
        return "Let me check.", finds + [("track_parcel", order) for order in orders]
    if any(result.outcome == "retried" for result in results):
        return "", [("find_order", order) for order in orders]
    if results[0].tool_name == "find_order":
        return "Your parcel is lost. A colleague must approve the refund.", [("refund", order) for order in orders]
    return " ".join(str(result.content) for result in results), []


async def stream(messages: list[ModelMessage], _info: AgentInfo) -> AsyncIterator[str | DeltaToolCalls]:
    """Streams the reply. The first try breaks off at the word "flaky"."""
    text, calls = reply(messages)
    for token in re.findall(r"\S+\s*", text):
        await asyncio.sleep(0.02)
        if "flaky" in token and rota.current().current_step.tries == 1:
            raise ConnectionError("The model hung up")
        yield token
    for index, (tool, order) in enumerate(calls):
        yield {index: DeltaToolCall(tool, json.dumps({"order": order}))}


model = FunctionModel(stream_function=stream)
