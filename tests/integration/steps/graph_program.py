"""A LangGraph graph whose nodes call steps: two in parallel, and then a wait beside a third."""

from langchain_core.messages import AIMessage, HumanMessage
from langgraph.graph import START, MessagesState, StateGraph

import rota

app = rota.App()


async def answer(name: str, state: MessagesState) -> MessagesState:
    print(f"Running {name}", flush=True)
    return {"messages": [AIMessage(f"{name} after {len(state['messages'])}", id=name)]}


def durable(name):
    async def node(state: MessagesState) -> MessagesState:
        return await rota.current().step(name, answer, name, state)

    return node


async def approve(state: MessagesState) -> MessagesState:
    return {"messages": [await rota.current().wait("approval", type=HumanMessage)]}


builder = StateGraph(MessagesState).add_node(approve)
for name in ("flights", "hotels", "weather", "book"):
    builder.add_node(name, durable(name))
builder.add_edge(START, "flights").add_edge(START, "hotels")
builder.add_edge(["flights", "hotels"], "approve").add_edge(["flights", "hotels"], "weather")
graph = builder.add_edge(["approve", "weather"], "book").compile()


@app.task(name="trip")
async def trip(state: MessagesState) -> list[str]:
    state = await graph.ainvoke(state)
    return [f"{type(message).__name__}: {message.content}" for message in state["messages"]]
