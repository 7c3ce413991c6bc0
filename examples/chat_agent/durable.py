"""Runs a pydantic-ai agent's model requests and tool calls as steps: `agent.run(…, capabilities=[durable("name")])`."""

from contextlib import asynccontextmanager
from itertools import count
from typing import Any

import pydantic_ai as ai
from pydantic import ValidationError
from pydantic_ai.capabilities import AbstractCapability
from pydantic_ai.models import CompletedStreamedResponse, Model, wrapper

import rota

OUTCOMES = (ai.ModelRetry, ai.ToolFailed, ai.ApprovalRequired, ai.CallDeferred, ValidationError)


async def ask_model(model: Model, *request: Any) -> ai.ModelResponse:
    async with model.request_stream(*request) as stream:
        async for event in stream:
            match event:
                case ai.PartStartEvent(part=ai.TextPart(text)) | ai.PartDeltaEvent(delta=ai.TextPartDelta(text)):
                    rota.current().emit({"type": "token", "text": text})
    return stream.get()


async def run_tool(toolset: ai.AbstractToolset, *call: Any) -> ai.ToolReturn:
    value = await toolset.call_tool(*call)
    return value if isinstance(value, ai.ToolReturn) else ai.ToolReturn(value)  # This type restores files.


def durable(prefix: str) -> AbstractCapability:
    """Returns the capability for one run of an agent. The names of its steps start with `prefix`."""
    names = (f"{prefix}-model-{number}" for number in count(1))

    class DurableModel(wrapper.WrapperModel):
        async def request(self, *request: Any) -> ai.ModelResponse:
            return await rota.current().step(next(names), ask_model, self.wrapped, *request)

        @asynccontextmanager
        async def request_stream(self, messages: Any, settings: Any, parameters: Any, run_context: Any = None) -> Any:
            response = await self.request(messages, settings, parameters, run_context)
            yield CompletedStreamedResponse(response, model_request_parameters=parameters, replay_events=True)

    class DurableTools(ai.WrapperToolset):
        async def call_tool(self, name: str, tool_args: dict[str, Any], ctx: Any, tool: Any) -> Any:
            if (tool.tool_def.metadata or {}).get("own_steps"):  # A step cannot contain a wait or another step.
                return await self.wrapped.call_tool(name, tool_args, ctx, tool)
            # The call's ID is a part of the model's stored response, so every replay has the same one.
            step = f"{prefix}-{name}-{ctx.run_step}-{ctx.tool_call_id}{'-approved' if ctx.tool_call_approved else ''}"
            return await rota.current().step(step, run_tool, self.wrapped, name, tool_args, ctx, tool, raises=OUTCOMES)

    class Durable(AbstractCapability):
        def get_wrapper_model(self, model: Model) -> Model:
            return DurableModel(model)

        def get_wrapper_toolset(self, toolset: ai.AbstractToolset) -> ai.AbstractToolset:
            return DurableTools(toolset)

    return Durable()
