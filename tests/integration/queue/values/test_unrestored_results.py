"""A result that cannot be restored raises where it is used. It fails no finished work, status or list."""

import dataclasses
import sys
from datetime import date

import pydantic
import pytest

import rota
from rota.testing import in_memory
from tests.integration import loaded
from tests.integration.programs import run


class Rounded(pydantic.BaseModel):
    id: str = "a"
    score: float = 1.23456

    @pydantic.field_serializer("score")
    def rounded(self, score):
        return round(score, 2)


class Wrapped(pydantic.BaseModel):
    id: str

    @pydantic.model_serializer
    def wrapped(self):
        return {"data": {"id": self.id}}


class Formatted(pydantic.BaseModel):
    day: date

    @pydantic.field_serializer("day")
    def formatted(self, day):
        return f"{day:%d.%m.%Y}"


@dataclasses.dataclass
class Unimported:
    id: int


RESULTS = pytest.mark.parametrize(
    ("value", "field", "json"),
    [
        (Rounded(), "score", {"id": "a", "score": 1.23}),
        (Wrapped(id="a"), "id", {"data": {"id": "a"}}),
        (Formatted(day=date(2026, 1, 2)), "day", {"day": "02.01.2026"}),
    ],
    ids=["rounded", "wrapped", "formatted"],
)


@pytest.fixture
def app():
    return rota.App(settings=rota.Settings())


@RESULTS
def test_a_serializer_that_loses_data_fails_no_job_and_no_status(app, value, field, json):
    seen = []

    @app.task
    def work():
        seen.append(rota.current().step("make", lambda: value))
        return value

    with in_memory(app) as queue:
        job = work.enqueue()
        queue.sync.drain(reraise=True)
        for status in (app.sync.status(job), *app.sync.jobs.list()):
            assert (status.state, dict(status)["result"]) == ("done", json)
        for result in (*seen, app.sync.result(job), status.result):
            with pytest.raises(rota.PayloadError):
                str(getattr(result, field))


def test_a_class_that_the_reader_lacks_fails_no_status(app, monkeypatch):
    work = app.task(lambda: Unimported(1), name="work")
    with in_memory(app) as queue:
        job = work.enqueue()
        queue.sync.drain(reraise=True)
        assert app.sync.status(job).result == Unimported(1)
        monkeypatch.delitem(globals(), "Unimported")
        for status in (app.sync.status(job), *app.sync.jobs.list()):
            assert (status.state, dict(status)["result"]) == ("done", {"id": 1})
            with pytest.raises(rota.PayloadError, match=f"result of job {job.id} .*Unimported"):
                str(status.result.id)


SCRIPT = """
    import dataclasses, sys

    @dataclasses.dataclass
    class Report:
        pages: int

    @app.task
    def double(report):
        assert type(report) is Report
        return Report(2 * report.pages)

    if __name__ == "__main__":
        print(app.sync.result(sys.argv[1]) == Report(2) if sys.argv[1:] else double.enqueue(Report(1)).id)
"""


def test_a_new_process_finds_the_root_model_of_pydantic(site):
    site.write("import pydantic\nmake = app.task(lambda: pydantic.RootModel[list[int]]([1]), name='make')")
    job = site.run("print(make.enqueue().id)")
    assert site.rota("worker", "shop:app", "--burst", **loaded.FRESH).status == 0
    assert site.run(f"print(app.sync.result('{job}').root)", **loaded.FRESH) == "[1]"


def run_script(site, *args):
    done = run([sys.executable, "shop.py", *args], folder=site.folder, environ=site.environ)
    assert done.status == 0, done.err
    return done.out.strip()


def test_a_script_and_the_worker_that_imports_it_share_their_classes(site):
    site.write(SCRIPT)
    job = run_script(site)
    assert site.rota("worker", "shop:app", "--burst", **loaded.FRESH).status == 0
    assert run_script(site, job) == "True"
