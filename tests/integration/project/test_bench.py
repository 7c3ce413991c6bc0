"""Smoke tests of the benchmarks: at their smallest sizes they run, print a table and write their JSON."""

import asyncio
import json
import re
import subprocess
import sys
from collections.abc import Callable
from pathlib import Path

import asyncpg
import psutil
import pytest

from bench.queue import main, workloads
from bench.queue.adapters import raw, rota
from bench.server import private_server
from bench.values.main import LINES as VALUE_LINES

pytestmark = pytest.mark.soak

REPOSITORY = Path(__file__).parents[3]
TINY = ["--jobs", "200", "--singles", "10", "--wakeups", "5", "--finished", "300", "--future", "200", "--behind", "300"]


def run(*args: str) -> subprocess.CompletedProcess[str]:
    # Linux may divide the CPU by session. In that of the test processes, a benchmark takes several times as long.
    return subprocess.run(
        [sys.executable, "-m", "bench", *args],
        cwd=REPOSITORY,
        capture_output=True,
        text=True,
        check=False,
        start_new_session=True,
    )


def test_the_queue_benchmark_measures_drains_and_wake_ups(tmp_path: Path) -> None:
    json_file = tmp_path / "bench.json"
    works = ["--only", "drain", "wake"]
    process = run(
        "queue", "--quick", "--patience", "0", *TINY, *works, "--place", str(tmp_path), "--json", str(json_file)
    )
    assert process.returncode == 0, process.stdout + process.stderr
    results = json.loads(json_file.read_text())
    assert [set(bar) for bar in results["bars"]] == [{"name", "value", "bar", "ok"}] * 2
    assert all(value > 0 for name, value in results["medians"].items() if "_cpu" not in name)  # a tick may be too long
    assert {"drain.rota", "drain.raw", "drain_commits.rota", "wake_p50.rota", "wake_p99.notify"} <= set(
        results["medians"]
    )
    assert results["medians"]["drain.rota_default"] > 0
    assert results["sizes"]["jobs"] == 200
    assert {"cores", "cpu", "postgres", "sync_ms"} <= set(results["machine"])
    assert "| drain | drain, one process" in process.stdout
    assert "| drain | drain, default limit=10" in process.stdout
    assert "round 1/1  wake" in process.stderr
    assert list(tmp_path.iterdir()) == [json_file]


def test_a_peer_that_hangs_times_out_and_is_stopped(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    hanging = [sys.executable, "-c", "import time; time.sleep(60)"]
    monkeypatch.setattr(workloads, "command", lambda _adapter: hanging)
    monkeypatch.setattr(main, "plan", _only_the_drain_of("awa"))
    options = main.parse(["--quick", "--timeout", "2"])
    with private_server(tmp_path) as server:
        children = psutil.Process().children()
        samples, failures = asyncio.run(main.measure_all(server, options))
        assert set(psutil.Process().children()) <= set(children)
    assert samples == []
    assert len(failures) == 1
    assert re.search(r"drain awa *: timed out after 2 s", failures[0])


def _only_the_drain_of(peer: str) -> Callable[..., object]:
    return lambda measured, *_: {"drain": [(peer, lambda: measured.drain(peer, "drain"))]}


def test_the_own_code_benchmark_compares_tasks_with_a_script(tmp_path: Path) -> None:
    json_file = tmp_path / "bench.json"
    process = run("own_code", "--quick", "--json", str(json_file))
    assert process.returncode == 0, process.stdout + process.stderr
    results = json.loads(json_file.read_text())
    assert len(results["bars"]) == 6 and all(value > 0 for value in results["medians"].values())


def test_the_values_benchmark_measures_every_line(tmp_path: Path) -> None:
    json_file = tmp_path / "bench.json"
    process = run("values", "--quick", "--json", str(json_file))
    assert process.returncode == 0, process.stdout + process.stderr
    medians = json.loads(json_file.read_text())["medians"]
    assert all(medians[line.key] > 0 and medians[line.base] > 0 for line in VALUE_LINES)


def test_the_slots_benchmark_measures_commands(tmp_path: Path) -> None:
    json_file = tmp_path / "bench.json"
    process = run("slots", "commands", "--quick", "--json", str(json_file))
    assert process.returncode == 0, process.stdout + process.stderr
    results = json.loads(json_file.read_text())
    assert [bar["name"] for bar in results["bars"]] == ["commands / bare spawn loop"]
    assert set(results["medians"]) == {"cycles.rota", "commands.rota", "commands.bare1", "commands.bare2"}
    assert "| commands | /bin/true in 2 slots, WANT to DONE" in process.stdout


def test_the_slots_benchmark_measures_the_want_book_and_grants(tmp_path: Path) -> None:
    json_file = tmp_path / "bench.json"
    process = run("slots", "book", "grants", "--quick", "--json", str(json_file))
    assert process.returncode == 0, process.stdout + process.stderr
    results = json.loads(json_file.read_text())
    assert [bar["bar"] for bar in results["bars"]] == [0.333, 0.333, 1.5, 0.3, 1.5]
    assert all(value > 0 for value in results["medians"].values())


def test_the_slots_benchmark_measures_fairness_and_idle_traffic(tmp_path: Path) -> None:
    json_file = tmp_path / "bench.json"
    process = run("slots", "turns", "idle", "--quick", "--json", str(json_file))
    assert process.returncode == 0, process.stdout + process.stderr
    results = json.loads(json_file.read_text())
    # The second client is next in the rotation, but a grant may already be in flight.
    assert results["medians"]["fair.rota"] <= 1
    assert results["medians"]["urgent.rota"] <= 2
    assert results["medians"]["frames.rota"] == 0
    assert "HyperQueue" not in process.stdout


def test_the_runners_benchmark_measures_ops_assignments_and_the_argv_gate(tmp_path: Path) -> None:
    json_file = tmp_path / "bench.json"
    process = run("runners", "op", "assign", "gate", "--quick", "--json", str(json_file))
    assert process.returncode == 0, process.stdout + process.stderr
    results = json.loads(json_file.read_text())
    keys = {"op.rota", "op.echo", "assign.rota", "assign.raw", "gate.rota", "gate.ffmpeg"}
    assert set(results["medians"]) == keys and all(value > 0 for value in results["medians"].values())
    assert [bar["bar"] for bar in results["bars"]] == [4.0, 5.0, 0.1]
    assert "NATS" not in process.stdout and "Crowd:" not in process.stdout


def test_the_console_benchmark_measures_a_drain_beside_consoles(tmp_path: Path) -> None:
    json_file = tmp_path / "bench.json"
    process = run("console", "consoles", "--quick", "--jobs", "200", "--place", str(tmp_path), "--json", str(json_file))
    assert process.returncode == 0, process.stdout + process.stderr
    assert [bar["bar"] for bar in json.loads(json_file.read_text())["bars"]] == [0.95]


def test_an_unknown_benchmark_is_a_usage_error() -> None:
    process = run("nothing")
    assert process.returncode == 2
    assert "queue" in process.stderr


async def test_the_rota_and_raw_adapters_enqueue_with_every_method(dsn: str) -> None:
    connection = await asyncpg.connect(dsn)
    for adapter, table in ((rota, "rota.open_jobs"), (raw, "raw_jobs")):
        await adapter.setup(dsn)
        assert await connection.fetchval(adapter.PENDING) is False
        client = await adapter.open(dsn)
        await adapter.enqueue_one(client, 1, 2.5)
        payload = await connection.fetchval(f"SELECT payload FROM {table}")
        assert json.loads(payload) == {"number": 1, "sent_at": 2.5}
        for add in adapter.bulks.values():
            await (await add(client, 60))()
        await adapter.close(client)
        assert await connection.fetchval(adapter.PENDING) is True
        assert await connection.fetchval(adapter.DONE) == 0
    assert await connection.fetchval("SELECT count(*) FROM rota.open_jobs") == 181
    assert await connection.fetchval("SELECT count(*) FROM raw_jobs") == 61
    await connection.close()


async def test_history_rows_do_not_count_as_pending_jobs(dsn: str) -> None:
    await rota.setup(dsn)
    connection = await asyncpg.connect(dsn)
    await connection.execute(rota.HISTORY["finished"], 50)
    await connection.execute(rota.HISTORY["future"], 40)
    assert await connection.fetchval(rota.DONE) == 50
    assert await connection.fetchval("SELECT count(DISTINCT id) FROM rota.jobs") == 90
    assert await connection.fetchval(rota.PENDING) is False
    await connection.close()
