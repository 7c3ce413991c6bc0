"""The commands and methods for jobs with steps find their job in any of several databases."""

import json

import rota
from tests.integration.programs import run_rota
from tests.integration.waiting import Jobs


async def test_steps_signals_and_dependents_follow_the_job(dsns, tmp_path):
    (tmp_path / "rota.toml").write_text("[databases]\n" + "".join(f'{name} = "{dsn}"\n' for name, dsn in dsns.items()))

    def command(*args):
        done = run_rota([*map(str, args), "--json"], folder=tmp_path, environ={})
        assert done.out, done
        return json.loads(done.out)

    us = Jobs(dsns["us"])
    try:
        job_id = await us.awaiting_approval()
    finally:
        await us.database.stop()
    (added,) = command("jobs", "add", "mail", "{}", "--after", job_id)
    assert command("jobs", "show", job_id)[0]["related"]["dependents"]["jobs"][0]["id"] == added["id"]
    assert command("jobs", "why", job_id)["gates"][0]["code"] == "signal"
    assert [check["database"] for check in command("doctor")["checks"] if check["about"] == "waiting"] == ["us"]
    async with rota.App(settings=rota.Settings(databases=dsns)) as app:
        assert (await app.status(job_id)).waiting_for == "signal approval"
        assert command("jobs", "signal", job_id, "approval", "yes")["sent"] is True
        assert (await app.steps(job_id))[-1].result == "yes"
        command("jobs", "retry", job_id, "--restart")
        assert await app.steps(job_id) == []
