"""Enqueueing on the caller's own connection, with every supported library.

Jobs commit and roll back with the caller's transaction. Results and errors are the same for all libraries, and the
connection is otherwise left unchanged.
"""

import contextlib
import json
from collections.abc import Callable, Iterator
from datetime import datetime, timedelta, timezone
from typing import Any, TypeVar
from uuid import UUID

import asyncpg
import psycopg
import psycopg.rows
import pytest
import sqlalchemy
import sqlalchemy.ext.asyncio

from rota.errors import EnqueueError, RotaError, SchemaError
from rota.io.postgres.database import statement
from rota.queue.client.io.adapters import fetch_on, fetch_on_sync
from rota.queue.io.rows import many_jobs, one_job
from rota.queue.job import NewJob, forever_key, open_key, queued_key
from tests.integration.queue.callers_libraries import (
    CALLERS,
    DRIVERS,
    Asyncpg,
    Caller,
    Django,
    Psycopg,
    Psycopg2,
    PsycopgAsync,
    PsycopgCursor,
    Sqlalchemy,
    SqlalchemyAsync,
    alchemy_url,
)
from tests.postgres_servers import Server

Library = TypeVar("Library", bound=Caller)
Opened = Callable[..., Any]

SPECIAL_TEXT = """Zoë 🦀 100% %s %(p1)s $1 :name 'single' "double" \\ back -- no comment /* nor this */"""
ENQUEUE = statement("rota.queue.io.sql", "enqueue.sql", "rota")
on_each_driver = pytest.mark.parametrize("caller", DRIVERS, indirect=True)


@pytest.fixture(scope="module")
def shared_dsn(default_server: Server) -> Iterator[str]:
    """One database for the whole module, because creating one takes longer than most of these tests."""
    with default_server.database(template=default_server.template()) as address:
        yield address


@pytest.fixture
def dsn(shared_dsn: str, observer: Any) -> Iterator[str]:
    """The shared database, emptied after each test."""
    yield shared_dsn
    # TRUNCATE would take longer than the test. The lock reveals a transaction that was left open.
    tables = ("open_jobs", "ended_jobs", "forever_keys", "waiting")
    observer.execute("".join(f"LOCK rota.{table}; DELETE FROM rota.{table};" for table in tables))


@pytest.fixture
def opened(dsn: str) -> Iterator[Opened]:
    """A factory for callers, as in `opened(Psycopg)`. They are closed after the test."""
    with contextlib.ExitStack() as stack:

        def one(library: type[Library], **options: Any) -> Library:
            made = library(dsn, **options)
            stack.callback(made.close)
            return made

        yield one


@pytest.fixture(params=CALLERS, ids=lambda library: library.__name__)
def caller(request: pytest.FixtureRequest, opened: Opened) -> Caller:
    """A caller with each kind of connection in turn."""
    made: Caller = opened(request.param)
    return made


@pytest.fixture(scope="module")
def observer(shared_dsn: str) -> Iterator[psycopg.Connection[dict[str, Any]]]:
    """A separate connection, which sees only committed data."""
    with psycopg.connect(shared_dsn, autocommit=True, row_factory=psycopg.rows.dict_row) as conn:
        conn.execute("SET lock_timeout = '5s'")  # An unclosed connection then fails a test instead of hanging it.
        yield conn


def jobs(observer: psycopg.Connection[dict[str, Any]]) -> list[dict[str, Any]]:
    """Returns the committed jobs, oldest first."""
    return observer.execute("SELECT * FROM rota.jobs ORDER BY id").fetchall()


def sqlstate(error: BaseException | None) -> str | None:
    """Returns the SQLSTATE of a library's error, or of the error that it wraps."""
    while error is not None:
        found = getattr(error, "sqlstate", None) or getattr(error, "pgcode", None)
        if found:
            return str(found)
        error = getattr(error, "orig", None) or error.__cause__
    return None


class TestTransaction:
    def test_jobs_appear_only_when_the_caller_commits(self, caller: Caller, observer: Any) -> None:
        caller.begin()
        caller.enqueue(NewJob("gone"))
        caller.enqueue_many([NewJob("gone"), NewJob("gone")])
        caller.rollback()
        assert jobs(observer) == []

        caller.begin()
        row = caller.enqueue(NewJob("one"))
        many = caller.enqueue_many([NewJob("two"), NewJob("three")])
        assert jobs(observer) == []

        caller.commit()

        assert isinstance(row["id"], UUID)
        assert row["created"] is True
        assert [job["id"] for job in jobs(observer)] == [row["id"], *(each["id"] for each in many)]
        assert [job["kind"] for job in jobs(observer)] == ["one", "two", "three"]

    def test_savepoint_rollback_removes_only_its_jobs(self, caller: Caller, observer: Any) -> None:
        caller.begin()
        caller.enqueue(NewJob("stays"))
        caller.in_savepoint(lambda: caller.enqueue(NewJob("goes")))
        caller.enqueue(NewJob("stays too"))

        caller.commit()

        assert [job["kind"] for job in jobs(observer)] == ["stays", "stays too"]

    @on_each_driver
    def test_callers_settings_are_unchanged(self, caller: Caller) -> None:
        # This covers both session and transaction settings.
        text = "SELECT name, setting FROM pg_settings WHERE name NOT LIKE 'plpgsql.%' ORDER BY name"
        caller.begin()
        before = caller.execute(text)

        caller.enqueue(NewJob("one"))
        caller.enqueue_many([NewJob("two")])

        assert caller.execute(text) == before


@on_each_driver
class TestResults:
    def test_results_are_in_order_even_with_duplicates_in_the_call(self, caller: Caller) -> None:
        caller.begin()
        held = caller.enqueue(NewJob("one", dedupe=open_key("held")))["id"]

        rows = caller.enqueue_many(
            [
                NewJob("b", dedupe=queued_key("twice")),
                NewJob("b"),
                NewJob("b", dedupe=open_key("held")),
                NewJob("b", dedupe=queued_key("twice")),
                NewJob("b", dedupe=forever_key("ever")),
                NewJob("b", dedupe=forever_key("ever")),
            ]
        )

        ids = [row["id"] for row in rows]
        assert [row["created"] for row in rows] == [True, True, False, False, True, False]
        assert (ids[2], ids[3], ids[5]) == (held, ids[0], ids[4])
        assert len(set(ids)) == 4
        again = caller.enqueue(NewJob("one", dedupe=open_key("held")))
        assert (again["id"], again["created"]) == (held, False)

    def test_special_characters_are_stored_unchanged(self, caller: Caller, observer: Any) -> None:
        job = NewJob("Größe 🎞", json.dumps({"text": SPECIAL_TEXT, "n": [1, 2.5, None, "\u2028"]}), tenant=SPECIAL_TEXT)
        caller.begin()
        caller.enqueue(job)
        caller.enqueue_many([job, job])
        caller.commit()

        for found in jobs(observer):
            assert found["kind"] == "Größe 🎞"
            assert found["payload"] == {"text": SPECIAL_TEXT, "n": [1, 2.5, None, "\u2028"]}
            assert found["tenant"] == SPECIAL_TEXT
        assert len(jobs(observer)) == 3

    def test_all_optional_fields_arrive(self, caller: Caller, observer: Any) -> None:
        due = datetime(2031, 2, 3, 4, 5, 6, 789, tzinfo=timezone(timedelta(hours=5, minutes=30)))
        full = NewJob(
            "full",
            '{"a": 1}',
            priority=-7,
            tenant="t",
            dedupe=forever_key("k"),
            run_after=due,
            max_tries=9,
            trace="00-aa-bb-01",
        )
        later = NewJob("later", delay_s=3600)
        # Mix int, float and None delays, which some libraries reject in one list.
        mixed = [full, NewJob("bare"), later, NewJob("later", delay_s=0.5)]
        caller.begin()
        caller.enqueue(full)
        caller.enqueue(later)
        caller.execute("DELETE FROM rota.forever_keys")
        caller.enqueue_many(mixed)
        caller.commit()

        one, one_later, many, bare, many_later, many_soon = jobs(observer)
        for found in (one, many):
            wanted = {"kind": "full", "payload": {"a": 1}, "priority": -7, "tenant": "t", "max_tries": 9}
            wanted |= {"dedupe_key": "k", "dedupe_scope": "forever", "run_after": due, "trace": "00-aa-bb-01"}
            assert {name: found[name] for name in wanted} == wanted
        assert (bare["priority"], bare["tenant"], bare["max_tries"], bare["trace"]) == (0, None, None, None)
        assert bare["run_after"] == bare["created_at"]
        assert one_later["run_after"] - one_later["created_at"] == timedelta(hours=1)
        assert many_later["run_after"] - many_later["created_at"] == timedelta(hours=1)
        assert many_soon["run_after"] - many_soon["created_at"] == timedelta(seconds=0.5)


class TestErrors:
    @on_each_driver
    def test_invalid_job_is_identified_by_its_number(self, caller: Caller) -> None:
        caller.begin()

        with pytest.raises(
            EnqueueError, match=r"^rota: job 2 of this enqueue has no usable kind: give a name"
        ) as caught:
            caller.enqueue_many([NewJob("good"), NewJob(""), NewJob("good")])

        assert sqlstate(caught.value.__cause__) == "22023"
        assert "\n" not in str(caught.value)

    @pytest.mark.parametrize("caller", [Asyncpg, Psycopg], indirect=True)
    def test_single_invalid_job_is_number_1(self, caller: Caller) -> None:
        caller.begin()

        with pytest.raises(EnqueueError, match=r"^rota: job 1 of this enqueue has a max_tries outside 1 to 1000$"):
            caller.enqueue(NewJob("good", max_tries=0))

    @on_each_driver
    def test_missing_schema_raises_schema_error(self, caller: Caller) -> None:
        caller.begin()

        with pytest.raises(SchemaError, match=r"'nowhere' in the database .* missing .*\. Run: rota migrate up$"):
            caller.enqueue(NewJob("one"), schema="nowhere")

    @pytest.mark.parametrize("caller", [Asyncpg, Psycopg], indirect=True)
    def test_missing_function_raises_schema_error(self, caller: Caller) -> None:
        caller.begin()
        caller.execute("DROP FUNCTION rota.job_ok")

        with pytest.raises(SchemaError, match=r"rota\.job_ok.*Run: rota migrate up$"):
            caller.enqueue(NewJob("one"))

    @on_each_driver
    def test_other_errors_keep_the_librarys_type(self, caller: Caller) -> None:
        caller.begin()

        with pytest.raises(Exception, match="json") as caught:
            caller.enqueue(NewJob("one", "{no json"))

        assert not isinstance(caught.value, RotaError)
        assert sqlstate(caught.value) == "22P02"
        assert type(caught.value).__module__.split(".")[0] in type(caller.conn).__module__

    @pytest.mark.parametrize("caller", [Asyncpg, Psycopg], indirect=True)
    def test_missing_table_in_a_callers_trigger_is_not_a_schema_error(self, caller: Caller) -> None:
        caller.begin()
        caller.execute(
            "CREATE FUNCTION theirs() RETURNS trigger LANGUAGE plpgsql AS "
            "$$BEGIN PERFORM * FROM audit_log; RETURN NEW; END$$"
        )
        caller.execute("CREATE TRIGGER theirs AFTER INSERT ON rota.open_jobs FOR EACH ROW EXECUTE FUNCTION theirs()")

        with pytest.raises(Exception, match="audit_log") as caught:
            caller.enqueue(NewJob("one"))

        assert not isinstance(caught.value, RotaError)

    @on_each_driver
    def test_an_aborted_transaction_gives_the_librarys_error(self, caller: Caller) -> None:
        caller.begin()
        with pytest.raises(Exception, match="division"):
            caller.execute("SELECT 1/0")

        with pytest.raises(Exception, match="aborted") as caught:
            caller.enqueue(NewJob("one"))

        assert not isinstance(caught.value, RotaError)
        assert sqlstate(caught.value) == "25P02"

    def test_connection_is_usable_after_an_error_and_a_rollback(self, caller: Caller, observer: Any) -> None:
        caller.begin()
        with pytest.raises(EnqueueError):
            caller.enqueue(NewJob(""))
        caller.rollback()

        caller.begin()
        caller.enqueue(NewJob("one"))
        caller.commit()

        assert [job["kind"] for job in jobs(observer)] == ["one"]


class TestUnsupportedConnections:
    @pytest.mark.parametrize("caller", [Asyncpg, Psycopg], indirect=True)
    def test_sync_async_mismatch_names_the_right_call(self, caller: Caller) -> None:
        caller.begin()
        right = (
            r"aenqueue\(…\)` or `await app\.enqueue\(…\)`"
            if caller.is_async
            else r"Use app\.sync\.enqueue\(…\) with it"
        )

        with pytest.raises(EnqueueError, match=right):
            caller.fetch_wrongly(ENQUEUE)

    async def test_pools_are_rejected_with_advice_on_getting_a_connection(self, dsn: str) -> None:
        engine = sqlalchemy.create_engine(alchemy_url(dsn, "psycopg"))
        async_engine = sqlalchemy.ext.asyncio.create_async_engine(alchemy_url(dsn, "asyncpg"))
        async with asyncpg.create_pool(dsn, min_size=0) as pool:
            with pytest.raises(
                EnqueueError, match=r"asyncpg\.pool\.Pool is not a connection .* async with pool\.acquire"
            ):
                await fetch_on(pool, ENQUEUE, (), schema="rota")
        with pytest.raises(
            EnqueueError, match=r"AsyncEngine is not a connection .* async with engine\.begin\(\) as conn"
        ):
            await fetch_on(async_engine, ENQUEUE, (), schema="rota")
        with pytest.raises(EnqueueError, match=r"Engine is not a connection .*: with engine\.begin\(\) as conn"):
            fetch_on_sync(engine, ENQUEUE, (), schema="rota")

    def test_another_database_is_refused(self) -> None:
        engine = sqlalchemy.create_engine("sqlite://")
        with (
            engine.connect() as conn,
            pytest.raises(EnqueueError, match=r"through sqlite\+pysqlite\. Rota enqueues on"),
        ):
            fetch_on_sync(conn, ENQUEUE, (), schema="rota")
        engine.dispose()

    def test_another_database_of_django_is_refused(self) -> None:
        pytest.importorskip("django")
        from django.db.utils import ConnectionHandler

        handler = ConnectionHandler({"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": ":memory:"}})
        with pytest.raises(EnqueueError, match=r"Django connection goes to sqlite"):
            fetch_on_sync(handler["default"], ENQUEUE, (), schema="rota")


class TestAutocommit:
    """Without a transaction, the job is committed at once."""

    def test_asyncpg(self, opened: Opened, observer: Any) -> None:
        caller = opened(Asyncpg)
        caller.enqueue(NewJob("one"))
        assert len(jobs(observer)) == 1

    @pytest.mark.parametrize("library", [Psycopg, Psycopg2])
    def test_psycopg(self, library: type[Caller], opened: Opened, observer: Any) -> None:
        caller = opened(library)
        caller.conn.autocommit = True
        caller.enqueue(NewJob("one"))
        assert len(jobs(observer)) == 1

    def test_psycopg_async(self, opened: Opened, observer: Any) -> None:
        caller = opened(PsycopgAsync)
        caller.run(caller.conn.set_autocommit(True))
        caller.enqueue(NewJob("one"))
        assert len(jobs(observer)) == 1

    def test_sqlalchemy(self, opened: Opened, observer: Any) -> None:
        caller = opened(Sqlalchemy)
        caller.conn = caller.conn.execution_options(isolation_level="AUTOCOMMIT")
        caller.enqueue(NewJob("one"))
        assert len(jobs(observer)) == 1

    def test_django(self, opened: Opened, observer: Any) -> None:
        caller = opened(Django)
        caller.enqueue(NewJob("one"))
        assert len(jobs(observer)) == 1


class TestConnectionOptions:
    """Enqueueing works with the options that a caller may have set on a connection."""

    @pytest.mark.parametrize(
        "factory",
        [
            psycopg.rows.dict_row,
            psycopg.rows.namedtuple_row,
            psycopg.rows.scalar_row,
            psycopg.rows.kwargs_row(lambda **columns: frozenset(columns)),
            lambda _cursor: lambda _values: None,
        ],
    )
    def test_row_factories_of_psycopg(self, factory: Any, opened: Opened) -> None:
        for caller in (opened(Psycopg), opened(PsycopgAsync)):
            caller.conn.row_factory = factory
            assert caller.enqueue(NewJob("one"))["created"] is True
            assert [row["created"] for row in caller.enqueue_many([NewJob("one")] * 2)] == [True, True]
            assert caller.conn.row_factory is factory

    @pytest.mark.parametrize(
        ("sync_factory", "async_factory"),
        [
            (psycopg.ClientCursor, psycopg.AsyncClientCursor),
            (psycopg.RawCursor, psycopg.AsyncRawCursor),
        ],
    )
    def test_cursor_factories_of_psycopg(
        self, sync_factory: Any, async_factory: Any, opened: Opened, observer: Any
    ) -> None:
        for caller in (opened(Psycopg), opened(PsycopgAsync)):
            caller.conn.cursor_factory = async_factory if caller.is_async else sync_factory
            caller.enqueue(NewJob("one", tenant=SPECIAL_TEXT, delay_s=1))
            caller.enqueue_many([NewJob("one", tenant=SPECIAL_TEXT, delay_s=delay_s) for delay_s in (1, 0.5, None)])
            caller.commit()
        assert [job["tenant"] for job in jobs(observer)] == [SPECIAL_TEXT] * 8

    @pytest.mark.parametrize("name", ["RealDictCursor", "NamedTupleCursor", "DictCursor"])
    def test_cursor_factories_of_psycopg2(self, name: str, opened: Opened) -> None:
        caller = opened(Psycopg2)
        caller.conn.cursor_factory = getattr(pytest.importorskip("psycopg2.extras"), name)
        assert caller.enqueue(NewJob("one"))["created"] is True

    def test_callers_cursor_keeps_its_rows(self, opened: Opened) -> None:
        caller = opened(PsycopgCursor)
        caller.conn.execute("SELECT generate_series(1, 3)")
        assert caller.conn.fetchone() == (1,)

        caller.enqueue(NewJob("one"))

        assert caller.conn.fetchall() == [(2,), (3,)]

    @pytest.mark.parametrize("payload", ["{}", "{no json"])
    @pytest.mark.parametrize("library", [Psycopg, PsycopgAsync, Psycopg2])
    def test_adapter_closes_its_own_cursor(self, library: type[Caller], payload: str, opened: Opened) -> None:
        made: list[Any] = []

        class Watched(type(opened(library).conn)):  # type: ignore[misc]
            """A subclass like those that tracing libraries create."""

            def cursor(self, *args: Any, **options: Any) -> Any:
                made.append(super().cursor(*args, **options))
                return made[-1]

        caller = opened(library, connection_class=Watched)
        made.clear()  # psycopg2 and psycopg may have used one to connect

        try:
            caller.enqueue(NewJob("one", payload))
        except Exception as error:
            assert payload != "{}", error

        assert [each.closed for each in made] == [True]

    def test_codecs_of_asyncpg(self, opened: Opened, observer: Any) -> None:
        # The usual jsonb codec would store the payload as a JSON string.
        caller = opened(Asyncpg)
        for name, encode, decode in (
            ("jsonb", json.dumps, json.loads),
            ("json", json.dumps, json.loads),
            ("uuid", str, str),
        ):
            codec = caller.conn.set_type_codec(name, schema="pg_catalog", encoder=encode, decoder=decode)
            caller.run(codec)

        row = caller.enqueue(NewJob("one", '{"a": 1}'))
        (many,) = caller.enqueue_many([NewJob("one", '{"a": 1}')])

        assert isinstance(row["id"], UUID)
        assert [job["id"] for job in jobs(observer)] == [row["id"], many["id"]]
        assert [job["payload"] for job in jobs(observer)] == [{"a": 1}, {"a": 1}]

    def test_a_record_class_of_asyncpg(self, opened: Opened) -> None:
        class Theirs(asyncpg.Record):
            def __getattr__(self, name: str) -> Any:
                return self[name]

        caller = opened(Asyncpg)
        caller.run(caller.conn.close())
        caller.conn = caller.run(asyncpg.connect(caller.dsn, record_class=Theirs))
        assert caller.enqueue(NewJob("one"))["created"] is True

    def test_a_transaction_begun_by_hand(self, opened: Opened, observer: Any) -> None:
        caller = opened(Asyncpg)
        caller.execute("BEGIN")
        caller.enqueue(NewJob("one"))
        assert jobs(observer) == []
        caller.execute("COMMIT")
        assert len(jobs(observer)) == 1

    @pytest.mark.parametrize("options", [{"stream_results": True}, {"yield_per": 5}])
    def test_streaming_of_sqlalchemy(self, options: dict[str, Any], opened: Opened, observer: Any) -> None:
        caller = opened(Sqlalchemy)
        caller.conn = caller.conn.execution_options(**options)
        caller.enqueue(NewJob("one"))
        caller.enqueue_many([NewJob("one")] * 20)
        caller.commit()
        assert len(jobs(observer)) == 21

    @pytest.mark.parametrize("options", [{"stream_results": True}, {"yield_per": 5}])
    def test_streaming_of_sqlalchemy_async(self, options: dict[str, Any], opened: Opened, observer: Any) -> None:
        caller = opened(SqlalchemyAsync)
        caller.conn = caller.run(caller.conn.execution_options(**options))
        caller.enqueue(NewJob("one"))
        caller.enqueue_many([NewJob("one")] * 20)
        caller.commit()
        assert len(jobs(observer)) == 21

    def test_sqlalchemy_run_sync_connection(self, opened: Opened, observer: Any) -> None:
        caller = opened(SqlalchemyAsync)
        rows = caller.run(
            caller.conn.run_sync(lambda conn: fetch_on_sync(conn, ENQUEUE, one_job(NewJob("one")), schema="rota"))
        )
        caller.commit()
        assert [job["id"] for job in jobs(observer)] == [rows[0]["id"]]

    @on_each_driver
    def test_many_jobs_at_once_in_every_library(self, caller: Caller, observer: Any) -> None:
        text = statement("rota.queue.io.sql", "enqueue_many.sql", "rota")
        many = [
            NewJob("many", json.dumps({"n": number}), tenant=SPECIAL_TEXT if number % 2 else None)
            for number in range(300)
        ]
        caller.begin()
        rows = caller.fetch(text, many_jobs(many))
        caller.commit()
        found = jobs(observer)
        assert [job["id"] for job in found] == [row["id"] for row in rows]
        assert [job["payload"]["n"] for job in found] == list(range(300))
        assert all((job["tenant"] == SPECIAL_TEXT) == (job["payload"]["n"] % 2 == 1) for job in found)
