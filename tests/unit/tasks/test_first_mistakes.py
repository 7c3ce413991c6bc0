"""The usual mistakes of a first program raise errors that name the fix."""

import ast
import inspect

import pytest
from sqlalchemy.orm import DeclarativeBase, Mapped, mapped_column

import rota
from rota.testing import in_memory


class Base(DeclarativeBase):
    pass


class Order(Base):
    __tablename__ = "orders"
    id: Mapped[int] = mapped_column(primary_key=True)


@pytest.fixture
def app():
    return rota.App(settings=rota.Settings())


def test_a_scheduled_function_can_be_enqueued_once_it_is_a_task(app):
    @app.cron("0 3 * * *")
    def clean_up(): ...

    with pytest.raises(AttributeError, match=r"add @app\.task below"):
        clean_up.enqueue()
    task = app.task(clean_up, name="by_hand")
    with in_memory(app):
        assert task.using(priority=1).enqueue().created


def test_a_number_of_retries_is_converted_to_tries(app):
    with pytest.raises(rota.SettingsError, match=r"retry=3.*max_tries=4"):
        app.task(lambda: None, retry=3)


def test_get_on_a_job_names_the_apps_method(app):
    with in_memory(app), pytest.raises(AttributeError, match=r"app\.sync\.result\(job\)"):
        app.sync.enqueue("any").get()


@pytest.mark.parametrize("arguments", [{"untyped": [Order()]}, {"order": Order()}, {"order_id": Order()}])
def test_a_model_instance_is_refused_in_favour_of_its_key(app, arguments):
    @app.task
    def ship(untyped=None, order: Order | None = None, order_id: int = 0): ...

    with pytest.raises(rota.PayloadError, match="the model Order: pass its primary key"):
        ship.new(**arguments)


@pytest.mark.parametrize(
    ("name", "text", "fix"),
    [
        ("pyproject.toml", '[tool.rota]\ndsn = "hunter2"', "move the lines below it to rota.toml."),
        ("pyproject.toml", "[tool.rotate]", "variables work too."),
        ("pyproject.toml", "[broken", "variables work too."),
        (".env", "\ufeffexport ROTA_DSN = hunter2\r\n", "in your own program."),
        (".env", "A=1\nDATABASE_URL=hunter2", "in your own program."),
        (".env", "# ROTA_DSN=hunter2\nROTA_SCHEMA=loaded", "variables work too."),
    ],
)
def test_a_missing_database_names_the_file_that_is_not_read(tmp_path, monkeypatch, name, text, fix):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr("os.environ", {"ROTA_SCHEMA": "loaded"})
    (tmp_path / name).write_bytes(text.encode())
    with pytest.raises(rota.SettingsError) as caught:
        rota.Settings().require_dsn()
    assert str(caught.value).endswith(fix)
    assert "hunter2" not in str(caught.value)


def test_a_task_above_its_schedule_is_told_the_order(app):
    with pytest.raises(rota.SettingsError, match=r"@app\.every goes on top"):

        @app.task
        @app.cron("0 3 * * *")
        def report(): ...


@pytest.mark.parametrize(
    ("option", "fix"),
    [("timezone", "write tz='Asia/Tokyo'"), ("qeue", "Did you mean queue"), ("queue", "give it to @app.task")],
)
def test_a_wrong_option_of_a_schedule_names_the_right_one(app, option, fix):
    with pytest.raises(rota.SettingsError, match=fix):
        app.cron("0 3 * * *", **{option: "Asia/Tokyo"})(app.task(lambda: None))


@pytest.mark.parametrize("completed", [rota.App, rota.Blueprint, rota.Context, rota.Task])
def test_the_classes_that_editors_complete_have_no_syntax_that_jedi_cannot_parse(completed):
    for base in completed.__mro__:
        if base.__module__.startswith("rota"):
            tree = ast.parse(inspect.getsource(inspect.getmodule(base)))
            arguments = [node for node in ast.walk(tree) if isinstance(node, ast.arg)]
            assert not [one.lineno for one in arguments if isinstance(one.annotation, ast.Starred)], base
