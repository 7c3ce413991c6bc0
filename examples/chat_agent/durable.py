"""Makes a pydantic-ai agent durable: `await agent.run(…, capabilities=[Durable("name")])`."""

from dataclasses import dataclass
from itertools import count
from typing import Any

from pydantic import TypeAdapter
from pydantic_ai import ModelResponse, ModelRetry, PartDeltaEvent, PartStartEvent, TextPart, TextPartDelta, ToolFailed
from pydantic_ai.capabilities import AbstractCapability
from pydantic_ai.messages import ToolReturn
from pydantic_ai.models.wrapper import WrapperModel
from pydantic_ai.toolsets import AbstractToolset, WrapperToolset

import rota


class Durable(AbstractCapability):
    """Runs each model request and each tool call of one agent run as a step, whose name starts with `prefix`."""

    def __init__(self, prefix: str) -> None:
        self.prefix, self.names = prefix, (f"{prefix}-model-{number}" for number in count(1))

    def get_wrapper_model(self, model: Any) -> WrapperModel:
        return DurableModel(model, self.names)

    def get_wrapper_toolset(self, toolset: AbstractToolset) -> AbstractToolset:
        return DurableTools(toolset, self.prefix)


class DurableModel(WrapperModel):
    def __init__(self, model: Any, names: Any) -> None:
        super().__init__(model)
        self.names = names

    async def request(self, *request: Any) -> ModelResponse:
        return await rota.current().step(next(self.names), self.stream_to_job, *request)

    async def stream_to_job(self, *request: Any) -> ModelResponse:
        async with self.wrapped.request_stream(*request) as stream:
            async for event in stream:
                match event:
                    case PartStartEvent(part=TextPart(text)) | PartDeltaEvent(delta=TextPartDelta(text)):
                        rota.current().emit({"type": "token", "text": text})
        return stream.get()


@dataclass
class DurableTools(WrapperToolset):
    prefix: str

    async def call_tool(self, name: str, tool_args: dict[str, Any], ctx: Any, tool: Any) -> Any:
        call = (name, tool_args, ctx, tool)
        if (tool.tool_def.metadata or {}).get("own_steps"):  # A step cannot contain a wait or another step.
            return await self.wrapped.call_tool(*call)
        # The call's ID is a part of the model's stored response, so every replay has the same one.
        step = f"{self.prefix}-{name}-{ctx.run_step}-{ctx.tool_call_id}"
        value = await rota.current().step(step, self.wrapped.call_tool, *call, raises=(ModelRetry, ToolFailed))
        is_rich = isinstance(value, dict) and value.get("kind") == "tool-return"
        return TypeAdapter(ToolReturn).validate_python(value) if is_rich else value
