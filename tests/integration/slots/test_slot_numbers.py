"""`{slot}` gives each running command of a waitgroup a number of its own."""

import asyncio

import pytest

from rota.errors import SettingsError
from rota.interfaces.commands import Call
from rota.io.run_command import run_buffered
from rota.slots.server.config import read_exec_config
from tests.integration.slots.exec_bench import bench
from tests.integration.slots.real_exec_server import real_exec_server
from tests.integration.slots.test_legacy import client_of, until

CONFIG = """
waitgroups = { default = { processes = %d }, other = { processes = 1 } }
[services.hold]
command = ["sh", "-c", "trap '' TERM; touch $0/{slot}; while test -e $0/{slot}; do sleep 0.02; done", "{folder}"]
args = { folder = "argument" }
grace_s = 60
[services.env]
command = ["env"]
env = { GPU = "{slot}" }
[services.other]
command = ["echo", "{slot}", "{*}"]
args = { "*" = "word" }
waitgroup = "other"
"""


@pytest.mark.ci
async def test_a_number_is_taken_until_its_processes_exit_even_across_reloads(tmp_path):
    async with bench(tmp_path, CONFIG % 2) as b:
        held = [b.start("hold", [str(tmp_path)]) for _ in range(2)]
        await until(lambda: (tmp_path / "0").exists() and (tmp_path / "1").exists(), "both run")
        b.commands.cancel(b.last_id)  # It ignores SIGTERM.
        assert (await b.run("other")).stdout_prefix == "0\n"
        b.commands.reconfigure(read_exec_config(CONFIG % 1).services)
        late = await b.run("env")
        assert (late.ended_by, late.retryable) == ("refused", True)
        b.commands.reconfigure(read_exec_config(CONFIG % 3).services)
        assert (await b.run("env", ["invalid"])).ended_by == "refused"
        assert (await b.run("env")).stdout_prefix == "GPU=2\n"
        for number in (1, 0):
            (tmp_path / str(number)).unlink()
            await held[number]
            assert (await b.run("env")).stdout_prefix == f"GPU={number}\n"


@pytest.mark.ci
@pytest.mark.parametrize("old", [False, True], ids=["broker", "legacy"])
async def test_calls_get_the_free_number(tmp_path, old):
    async with real_exec_server(CONFIG % 2, old=old) as server, client_of(server) as client:
        held = asyncio.create_task(run_buffered(client, Call("hold", [str(tmp_path)])))
        await until((tmp_path / "0").exists, "it runs")
        done = await asyncio.gather(*(run_buffered(client, Call("env")) for _ in range(2)))
        (tmp_path / "0").unlink()
        await held
    assert [call.output for call in done] == [b"GPU=1\n"] * 2


def test_an_argument_named_slot_stays_an_argument():
    text = '[services.a]\ncommand = ["echo", "{slot}"]\nargs = { slot = "word" }\n'
    plan = read_exec_config(text).services["a"].plan(["noon"], scratch="/s", slot=1)
    assert (plan.argv, plan.env) == (("echo", "noon"), {})
    with pytest.raises(SettingsError, match="rename the argument"):
        read_exec_config(text + 'env = { GPU = "{slot}" }')
