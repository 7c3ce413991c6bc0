"""A LangGraph graph runs on a real worker, and continues on another."""

import re
import shutil
import signal
from pathlib import Path

import pytest

import rota
from tests.integration.programs import ROTA, WAIT_S, running, until

pytestmark = pytest.mark.soak


async def test_a_graph_waits_in_a_node_and_repeats_no_step(tmp_path, migrated_dsn, psql):
    shutil.copy(Path(__file__).with_name("graph_program.py"), tmp_path)
    environ = {"ROTA_DSN": migrated_dsn, "ROTA_APP": "graph_program:app", "LANGSMITH_TRACING_V2": "false"}
    recorded = "SELECT name FROM rota.steps WHERE state = 'done' OR type = 'wait'"
    async with rota.App(dsn=migrated_dsn) as app:
        job = await app.enqueue("trip", {"state": {"messages": [{"type": "human", "content": "Oslo"}]}})
        with running([*ROTA, "worker"], folder=tmp_path, environ=environ, name="first") as first:
            until(lambda: len(psql(migrated_dsn, recorded).splitlines()) == 4, "the graph waits")
            first.signal(signal.SIGTERM)
            assert first.status() == 0
        await app.signal(job, "approval", {"content": "Yes"})
        with running([*ROTA, "worker"], folder=tmp_path, environ=environ, name="second") as second:
            assert await app.result(job, timeout_s=WAIT_S) == [
                "HumanMessage: Oslo",
                "AIMessage: flights after 1",
                "AIMessage: hotels after 1",
                "HumanMessage: Yes",
                "AIMessage: weather after 3",
                "AIMessage: book after 5",
            ]
    assert sorted(re.findall(r"Running (\w+)", first.out)) == ["flights", "hotels", "weather"]
    assert re.findall(r"Running (\w+)", second.out) == ["book"]
