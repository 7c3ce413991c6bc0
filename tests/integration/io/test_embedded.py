"""The embedded PostgreSQL, tested with real servers and with programs that are killed.

The programs import Rota from a copy of its source, so that an ordinary user can read it wherever the checkout is, and
so that they start fast. Each test gets its own folder (`root`), and fails if a process is left running in it.
"""

import asyncio
import fcntl
import itertools
import os
import shutil
import signal
import stat
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

import psutil
import pytest

import rota.io.postgres.embedded.server as embedded_server
from rota.errors import EmbeddedError
from rota.io.postgres.embedded import binaries as embedded_binaries
from rota.io.postgres.embedded import folder as embedded_folder
from rota.io.postgres.embedded import initdb, probe
from rota.io.postgres.embedded.binaries import launch_command, server_user
from rota.io.postgres.embedded.server import EmbeddedPostgres, find_binaries
from tests.integration.io.embedded_templates import clone_template, make_template
from tests.postgres_servers import ALL_SERVERS, BINARIES, DEFAULT_SERVER, Psql, server_binaries, unavailable

NOBODY = 65534
WAIT_S = 60.0  # generous: only a failing test waits that long

PROGRAM = """
import os
import signal
import sys
from pathlib import Path
from rota.errors import EmbeddedError
from rota.io.postgres.embedded import binaries as embedded_binaries
from rota.io.postgres.embedded.server import EmbeddedPostgres

folder, binaries, mode = sys.argv[1:]
if mode == "refused":
    embedded_binaries.namespaces_work = lambda: False
if mode == "watched":
    embedded_binaries.HAS_PARENT_DEATH_SIGNAL = False
signal.signal(signal.SIGINT, lambda *_: os.write(1, b"interrupted\\n"))
server = EmbeddedPostgres(Path(folder), binaries=Path(binaries))
try:
    print(server.start(), server.pid, server.owner, flush=True)
    sys.stdin.read()
except EmbeddedError as error:
    print("error:", error, flush=True)
finally:
    server.stop()
"""


@dataclass
class Program:
    """A program that runs a server until its input is closed, and the values that it has printed."""

    process: subprocess.Popen[str]
    dsn: str = ""
    server_pid: int = 0
    owner: bool = False
    error: str = ""

    def wait_for_start(self) -> "Program":
        """Waits for the program to report its server or an error."""
        first = self.line()
        if first.startswith("error: "):
            self.error = first.removeprefix("error: ") + self.process.communicate()[0]
        else:
            self.dsn, pid, owner = first.split()
            self.server_pid, self.owner = int(pid), owner == "True"
        return self

    def line(self) -> str:
        """Waits for one line of its output."""
        assert self.process.stdout is not None
        return self.process.stdout.readline()

    def end(self) -> None:
        """Closes its input and waits for it to exit."""
        self.process.communicate(timeout=WAIT_S)
        assert self.process.returncode == 0

    def kill(self) -> None:
        """Kills it with SIGKILL."""
        self.process.kill()
        self.process.communicate(timeout=WAIT_S)


Run = Callable[..., Program]


def plain_user_python() -> str | None:
    """Finds a Python that an ordinary user can run. The one that runs these tests may be in root's home folder."""
    for python in (sys.executable, os.path.realpath(sys.executable), "/usr/bin/python3"):
        command = ["sh", "-c", 'exec "$0" -I -S -c "import sys; sys.exit(sys.version_info < (3, 15))"', python]
        if subprocess.run([*as_plain_user(), *command], capture_output=True, check=False).returncode == 0:
            return python
    return None


def plain_user_binaries() -> Path | None:
    """Finds PostgreSQL's programs that an ordinary user can run."""
    for binaries in BINARIES.values():
        check = ["sh", "-c", 'exec "$0" --version', str(binaries / "postgres")]
        if subprocess.run([*as_plain_user(), *check], capture_output=True, check=False).returncode == 0:
            return binaries
    return None


def as_plain_user() -> list[str]:
    return ["setpriv", f"--reuid={NOBODY}", f"--regid={NOBODY}", "--clear-groups", "--"]


def processes_in(root: Path) -> list[psutil.Process]:
    """Lists the live processes whose working directory is in this folder, as that of a server's processes is."""
    found = []
    for process in psutil.process_iter():
        try:
            if process.status() != psutil.STATUS_ZOMBIE and Path(process.cwd()).is_relative_to(root):
                found.append(process)
        except psutil.Error:
            continue
    return found


def until(condition: Callable[[], bool]) -> bool:
    """Polls a condition, and returns whether it became true in time."""
    deadline = time.monotonic() + WAIT_S
    while not condition():
        if time.monotonic() > deadline:
            return False
        time.sleep(0.01)
    return True


@pytest.fixture
def root(fast_place: Path) -> Iterator[Path]:
    """A folder that other users can enter. No process may be left running in it."""
    folder = Path(tempfile.mkdtemp(dir=fast_place))
    folder.chmod(0o711)
    yield folder
    remaining = processes_in(folder)
    for process in remaining:
        with suppress(psutil.NoSuchProcess):
            process.kill()
    psutil.wait_procs(remaining, timeout=WAIT_S)
    shutil.rmtree(folder)
    assert not remaining, f"these were left running: {remaining}"


@pytest.fixture(scope="module")
def source_tree(fast_place: Path) -> Path:
    """A copy of the module that every user can read."""
    tree = Path(tempfile.mkdtemp(dir=fast_place))
    tree.chmod(0o755)
    shutil.copytree(
        Path(embedded_server.__file__).parents[3], tree / "rota", ignore=shutil.ignore_patterns("__pycache__")
    )
    (tree / "rota" / "__init__.py").write_text("")  # the real one imports libraries that the other user cannot read
    return tree


@pytest.fixture
def run(source_tree: Path) -> Iterator[Run]:
    """Starts programs that run a server in a given mode, and kills those that are still running afterwards."""
    processes = []

    def start(folder: Path, mode: str = "same") -> Program:
        python, binaries = sys.executable, find_binaries()
        prefix: list[str] = []
        if mode == "plain":
            plain_python, plain_binaries = plain_user_python(), plain_user_binaries()
            assert plain_python and plain_binaries, "the fixture `mode` has checked this"
            python, binaries, prefix = plain_python, plain_binaries, as_plain_user()
        process = subprocess.Popen(
            [*prefix, python, "-B", "-c", PROGRAM, str(folder), str(binaries), mode],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            text=True,
            cwd="/",
            env={"PYTHONPATH": str(source_tree), "PATH": os.defpath},
            start_new_session=True,
        )
        processes.append(process)
        return Program(process)

    yield start
    for process in processes:
        with process:  # closes its pipes
            process.kill()


@pytest.fixture(params=["same", "plain", "refused", "watched"])
def mode(request: pytest.FixtureRequest) -> str:
    """How the server runs: as this user, as another, as root without namespaces, or without a parent-death signal."""
    mode: str = request.param
    if mode in ("plain", "refused") and os.geteuid() != 0:
        pytest.skip("only root can become another user; as an ordinary user, `same` is that test")
    if mode == "plain" and (plain_user_python() is None or plain_user_binaries() is None):
        unavailable("plain-user", "an ordinary user can run no Python 3.15 or no PostgreSQL here")
    if mode == "refused" and plain_user_binaries() != find_binaries():
        pytest.skip("the user nobody cannot run this PostgreSQL")
    return mode


@pytest.fixture
def folder(root: Path, request: pytest.FixtureRequest) -> Path:
    """The server's folder. In the mode `plain` it belongs to the other user."""
    folder = root / "pg"
    if "mode" in request.fixturenames and request.getfixturevalue("mode") == "plain":
        folder.mkdir(0o700)
        os.chown(folder, NOBODY, NOBODY)
    return folder


@pytest.fixture(scope="module")
def templates(fast_place: Path) -> Callable[[str], Path]:
    """Returns a function that gives the template of a PostgreSQL version, which is created once."""
    base = Path(tempfile.mkdtemp(dir=fast_place))

    def get(name: str) -> Path:
        if not (base / name).exists():
            make_template(base / name, binaries=server_binaries(name), fsync=False)
        return base / name

    return get


@pytest.fixture
def initialized(folder: Path, templates: Callable[[str], Path]) -> Path:
    """A folder with data of the default PostgreSQL, and no running server."""
    clone_template(templates(DEFAULT_SERVER), folder=folder)
    return folder


def rows(psql: Psql, dsn: str) -> str:
    return psql(dsn, "SELECT string_agg(name, ',' ORDER BY name) FROM kept")


# Starting and stopping


@pytest.mark.ci
@pytest.mark.parametrize("name", ALL_SERVERS)
def test_data_outlives_a_stop(root: Path, psql: Psql, name: str) -> None:
    binaries = server_binaries(name)
    with EmbeddedPostgres(root / "pg", binaries=binaries) as server:
        psql(server.dsn, "CREATE TABLE kept (name text)")
        psql(server.dsn, "INSERT INTO kept VALUES ('a')")
        first_pid = server.pid
        assert server.owner
        assert psql(server.dsn, "SHOW server_version").startswith(name.removeprefix("postgres"))
    assert processes_in(root) == []
    with EmbeddedPostgres(root / "pg", binaries=binaries) as server:
        assert rows(psql, server.dsn) == "a"
        assert server.pid != first_pid
    assert {path.name for path in (root / "pg").iterdir()} == {"data", "lock", "postgres.log", "postgres.log.1"}


@pytest.mark.soak
@pytest.mark.parametrize("name", ALL_SERVERS)
def test_existing_data_is_opened_by_its_own_major_version(
    root: Path, templates: Callable[[str], Path], psql: Psql, name: str
) -> None:
    clone_template(templates(name), folder=root / "pg")
    with EmbeddedPostgres(root / "pg") as server:
        assert psql(server.dsn, "SHOW server_version").startswith(name.removeprefix("postgres"))


@pytest.mark.ci
def test_server_is_private_and_set_up(initialized: Path, psql: Psql) -> None:
    initialized.chmod(0o755)
    with EmbeddedPostgres(initialized, settings={"work_mem": "5MB", "max_connections": "17"}) as server:
        assert server.pid is not None
        assert psutil.Process(server.pid).net_connections("inet") == []
        assert stat.S_IMODE(initialized.stat().st_mode) == 0o700
        assert psql(server.dsn, "SELECT current_user, current_database()") == "rota|rota"
        assert psql(server.dsn, "SELECT rolsuper FROM pg_roles WHERE rolname = current_user") == "t"
        assert (
            psql(
                server.dsn,
                "SELECT pg_encoding_to_char(encoding), datcollate, datctype FROM pg_database WHERE datname = 'rota'",
            )
            == "UTF8|C|C"
        )
        shown = ("fsync", "synchronous_commit", "full_page_writes", "shared_buffers", "work_mem", "max_connections")
        assert [psql(server.dsn, f"SHOW {name}") for name in shown] == ["on", "on", "on", "128MB", "5MB", "17"]
        rules = psql(server.dsn, "SELECT DISTINCT type, auth_method FROM pg_hba_file_rules ORDER BY 1")
        assert rules.splitlines() == ["host|reject", "local|trust"]


@pytest.mark.ci
def test_without_fsync(initialized: Path, psql: Psql) -> None:
    with EmbeddedPostgres(initialized, fsync=False) as server:
        shown = ("fsync", "synchronous_commit", "full_page_writes")
        assert [psql(server.dsn, f"SHOW {name}") for name in shown] == ["off", "off", "off"]


@pytest.mark.ci
def test_start_and_stop_may_be_called_at_any_time(initialized: Path) -> None:
    server = EmbeddedPostgres(initialized)
    server.stop()
    assert (server.pid, server.owner) == (None, False)
    with pytest.raises(EmbeddedError, match="was not started"):
        _ = server.dsn
    dsn = server.start()
    pid = server.pid
    assert server.start() == dsn
    assert server.pid == pid
    server.stop()
    server.stop()
    assert (server.pid, server.owner) == (None, False)
    assert server.start() == dsn
    server.stop()


@pytest.mark.ci
def test_stop_does_not_wait_for_clients(initialized: Path, psql: Psql) -> None:
    server = EmbeddedPostgres(initialized)
    dsn = server.start()

    def sleep() -> None:
        with pytest.raises(AssertionError, match="terminating connection"):
            psql(dsn, "SELECT pg_sleep(60)")

    sleeper = threading.Thread(target=sleep)
    sleeper.start()
    assert until(lambda: psql(dsn, "SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'PgSleep'") == "1")
    server.stop()
    sleeper.join(WAIT_S)
    assert not sleeper.is_alive()
    assert "received fast shutdown request" in (initialized / "postgres.log").read_text()
    assert "database system is shut down" in (initialized / "postgres.log").read_text()


@pytest.mark.ci
def test_a_hung_server_is_killed_without_losing_data(
    initialized: Path, psql: Psql, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(embedded_server, "STOP_S_MAX", 0.2)
    monkeypatch.setattr(embedded_server, "QUIT_S_MAX", 0.2)
    server = EmbeddedPostgres(initialized)
    psql(server.start(), "CREATE TABLE kept AS SELECT 'a' AS name")
    assert server.pid is not None
    os.kill(server.pid, signal.SIGSTOP)  # a stopped process cannot handle SIGINT or SIGQUIT
    server.stop()
    assert rows(psql, server.start()) == "a"
    server.stop()


@pytest.mark.ci
def test_server_that_crashed_is_started_again(initialized: Path, psql: Psql) -> None:
    with EmbeddedPostgres(initialized) as server:
        psql(server.dsn, "CREATE TABLE kept AS SELECT 'a' AS name")
        assert server.pid is not None
        os.kill(server.pid, signal.SIGKILL)
        psutil.Process(server.pid).wait(WAIT_S)
        assert rows(psql, server.start()) == "a"
        assert server.owner


def test_only_the_main_thread_starts_but_any_attaches(initialized: Path) -> None:
    def in_thread(server: EmbeddedPostgres) -> str:
        messages: list[str] = []

        def work() -> None:
            try:
                messages.append(server.start())
            except EmbeddedError as error:
                messages.append(str(error))

        thread = threading.Thread(target=work)
        thread.start()
        thread.join(WAIT_S)
        return messages[0]

    assert "main thread" in in_thread(EmbeddedPostgres(initialized))
    with EmbeddedPostgres(initialized) as server:
        attached = EmbeddedPostgres(initialized)
        assert in_thread(attached) == server.dsn
        assert not attached.owner


@pytest.mark.ci
@pytest.mark.filterwarnings("ignore:This process:DeprecationWarning")  # an earlier test may have left a thread
def test_a_forked_child_does_not_stop_the_server(initialized: Path, psql: Psql) -> None:
    with EmbeddedPostgres(initialized) as server:
        child = os.fork()
        if child == 0:
            server.stop()
            os._exit(0)
        assert os.waitpid(child, 0)[1] == 0
        assert psql(server.dsn, "SELECT 1") == "1"


@pytest.mark.ci
def test_environment_of_the_program_does_not_matter(
    initialized: Path, psql: Psql, monkeypatch: pytest.MonkeyPatch
) -> None:
    for name in ("PGDATA", "PGTZ", "LC_ALL", "SECRET"):
        monkeypatch.setenv(name, "of the program")
    with EmbeddedPostgres(initialized) as server:
        psql(server.dsn, "CREATE TABLE lines (line text)")
        psql(server.dsn, "COPY lines FROM PROGRAM 'env'")
        environment = psql(server.dsn, "SELECT line FROM lines")
    assert "TZ=UTC" in environment
    assert "of the program" not in environment


@pytest.mark.ci
def test_ctrl_c_reaches_the_program_and_not_the_server(initialized: Path, run: Run, psql: Psql) -> None:
    program = run(initialized).wait_for_start()
    os.killpg(program.process.pid, signal.SIGINT)
    assert program.line() == "interrupted\n"
    assert psql(program.dsn, "SELECT 1") == "1"
    program.end()


@pytest.mark.soak
def test_ctrl_c_does_not_reach_initdb(folder: Path, run: Run, psql: Psql) -> None:
    program = run(folder)
    # initdb is now waiting for a child that SIGINT would end
    assert until((folder / "data.new/global/pg_control").exists)
    os.killpg(program.process.pid, signal.SIGINT)
    assert program.line() == "interrupted\n"
    assert not program.wait_for_start().error
    assert psql(program.dsn, "SELECT 1") == "1"
    program.end()


# Programs that are killed


@pytest.mark.soak
def test_killed_program_leaves_no_server_and_loses_nothing(
    folder: Path, root: Path, run: Run, psql: Psql, mode: str
) -> None:
    program = run(folder, mode).wait_for_start()
    assert not program.error
    assert program.owner
    psql(program.dsn, "CREATE TABLE kept (name text)")
    psql(program.dsn, "INSERT INTO kept VALUES ('a')")
    assert program.server_pid in {process.pid for process in processes_in(root)}
    program.kill()
    assert until(lambda: processes_in(root) == [])
    assert "database system is shut down" in (folder / "postgres.log").read_text()
    program = run(folder, mode).wait_for_start()
    assert program.owner
    assert rows(psql, program.dsn) == "a"
    program.end()
    assert processes_in(root) == []
    if mode == "refused":
        assert {folder.stat().st_uid, (folder / "data").stat().st_uid, (folder / "lock").stat().st_uid} == {NOBODY}


@pytest.mark.ci
def test_start_right_after_a_kill_waits_for_the_old_server(initialized: Path, run: Run, psql: Psql) -> None:
    program = run(initialized).wait_for_start()
    psql(program.dsn, "CREATE TABLE kept AS SELECT 'a' AS name")
    # A suspended process of the old server keeps that server from exiting until it is resumed.
    checkpointer = next(child for child in psutil.Process(program.server_pid).children() if in_title(child, "checkp"))
    checkpointer.suspend()
    program.kill()
    new = EmbeddedPostgres(initialized, timeout_s=WAIT_S)
    release = threading.Timer(0.5, checkpointer.resume)
    release.start()
    try:
        assert rows(psql, new.start()) == "a"
        assert new.owner
        assert program.server_pid not in {process.pid for process in processes_in(initialized)}
    finally:
        release.join()
        new.stop()


def in_title(process: psutil.Process, word: str) -> bool:
    return word in " ".join(process.cmdline())


@pytest.mark.soak
def test_a_program_killed_during_initdb_leaves_no_partial_data(folder: Path, root: Path, run: Run, psql: Psql) -> None:
    for depth in ("data.new", "data.new/base", "data.new/global/pg_control"):
        program = run(folder)
        assert until((folder / depth).exists)
        program.kill()
        assert not (folder / "data").exists()
    with EmbeddedPostgres(folder) as server:
        assert psql(server.dsn, "SELECT 1") == "1"
    assert not (folder / "data.new").exists()


@pytest.mark.soak
def test_data_is_not_created_while_an_orphaned_initdb_still_runs(folder: Path, run: Run) -> None:
    program = run(folder)
    assert until((folder / "data.new/base").exists)
    orphan = next(child for child in psutil.Process(program.process.pid).children() if child.name() == "initdb")
    orphan.suspend()
    program.kill()
    with pytest.raises(EmbeddedError, match=f"held by process {program.process.pid}, and no PostgreSQL answered"):
        EmbeddedPostgres(folder, timeout_s=0.2).start()
    orphan.resume()
    with EmbeddedPostgres(folder) as server:
        assert server.owner


@pytest.mark.ci
def test_kill_of_all_processes_is_recovered(initialized: Path, run: Run, psql: Psql) -> None:
    program = run(initialized).wait_for_start()
    psql(program.dsn, "CREATE TABLE kept AS SELECT 'a' AS name")
    everything = [psutil.Process(program.server_pid), *psutil.Process(program.server_pid).children(recursive=True)]
    for process in everything:
        with suppress(psutil.NoSuchProcess):  # it may exit first, on noticing that the server is gone
            process.kill()
    program.kill()
    with EmbeddedPostgres(initialized) as server:
        assert rows(psql, server.dsn) == "a"


# Two programs on one folder


@pytest.mark.ci
def test_second_program_attaches(initialized: Path, run: Run, psql: Psql) -> None:
    owner = run(initialized).wait_for_start()
    with EmbeddedPostgres(initialized) as attached:
        assert (attached.dsn, attached.pid, attached.owner) == (owner.dsn, owner.server_pid, False)
    assert psql(owner.dsn, "SELECT 1") == "1"  # stopping an attached object did not stop the server
    attached.start()
    owner.end()
    with pytest.raises(AssertionError, match="No such file"):
        psql(attached.dsn, "SELECT 1")  # as documented, the owner stops the server for all
    attached.start()
    assert attached.owner
    attached.stop()


@pytest.mark.soak
def test_programs_started_together_share_one_server(folder: Path, run: Run) -> None:
    programs = [run(folder) for _ in range(3)]
    for program in programs:
        assert not program.wait_for_start().error
    assert sorted(program.owner for program in programs) == [False, False, True]
    assert len({program.server_pid for program in programs}) == 1
    for program in sorted(programs, key=lambda program: program.owner):
        program.end()


def test_lock_without_a_server_is_an_error_that_names_its_holder(initialized: Path) -> None:
    with (initialized / "lock").open("w") as lock:
        lock.write("4711\n")
        lock.flush()
        fcntl.flock(lock, fcntl.LOCK_EX)
        with pytest.raises(
            EmbeddedError, match=r"held by process 4711, and no PostgreSQL answered there for 0\.2 s"
        ) as caught:
            EmbeddedPostgres(initialized, timeout_s=0.2).start()
    assert str(initialized) in str(caught.value)


@pytest.mark.ci
def test_a_reused_pid_in_the_pid_file_does_not_prevent_a_start(initialized: Path, psql: Psql) -> None:
    with subprocess.Popen(["sleep", "60"]) as other:
        try:
            pidfile = f"{other.pid}\n{initialized / 'data'}\n1700000000\n5432\n{initialized}\n\n 1 1\nready   \n"
            (initialized / "data" / "postmaster.pid").write_text(pidfile)
            (initialized / ".s.PGSQL.5432.lock").write_text(pidfile)
            (initialized / ".s.PGSQL.5432").touch()
            with EmbeddedPostgres(initialized) as server:
                assert psql(server.dsn, "SELECT 1") == "1"
        finally:
            other.kill()


@pytest.mark.parametrize("sockets", ["on a socket", "without a socket"])
def test_foreign_server_on_the_data_is_left_alone(
    initialized: Path, sockets: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    if sockets == "on a socket":
        monkeypatch.setattr(embedded_folder, "_has_working_directory", lambda *_: False)  # as on systems without /proc
    directories = str(initialized) if sockets == "on a socket" else ""
    options = ("-c", "port=5499", "-c", "listen_addresses=", "-c", f"unix_socket_directories={directories}")
    if not directories:
        options = ("-c", "port=5499", "-c", "listen_addresses=127.0.0.1", "-c", "unix_socket_directories=")
    command = launch_command(
        server_user(initialized), find_binaries() / "postgres", "-D", initialized / "data", *options
    )
    with subprocess.Popen(command, stderr=subprocess.DEVNULL) as foreign:
        try:
            pidfile = initialized / "data" / "postmaster.pid"
            assert until(lambda: pidfile.exists() and "ready" in pidfile.read_text())
            with pytest.raises(EmbeddedError, match=f"did not start \\(process {foreign.pid}\\)"):
                EmbeddedPostgres(initialized).start()
            assert pidfile.exists()
        finally:
            foreign.send_signal(signal.SIGINT)


# Folders that cannot be used


@pytest.mark.ci
@pytest.mark.parametrize(("data", "programs"), list(itertools.permutations(ALL_SERVERS, 2)))
def test_data_of_another_major_version_is_rejected_untouched(
    root: Path, templates: Callable[[str], Path], data: str, programs: str
) -> None:
    binaries = server_binaries(programs)
    clone_template(templates(data), folder=root / "pg")
    with pytest.raises(EmbeddedError) as caught:
        EmbeddedPostgres(root / "pg", binaries=binaries).start()
    message = str(caught.value)
    assert f"has data of PostgreSQL {data.removeprefix('postgres')}" in message
    assert f"PostgreSQL {programs.removeprefix('postgres')} (in {binaries}) cannot read" in message
    assert "pg_dump" in message
    assert f"such as {server_binaries(data)}" in message
    with EmbeddedPostgres(root / "pg", binaries=server_binaries(data)):
        pass  # it was not touched


@pytest.mark.parametrize(
    ("file", "message"),
    [
        ("letter.txt", r"is not empty and holds no PostgreSQL data \(it has 'letter.txt'\)"),
        ("PG_VERSION", "is itself a PostgreSQL data folder"),
        ("data/letter.txt", "is not a PostgreSQL data folder"),
        ("data", "is not a PostgreSQL data folder"),
    ],
)
def test_a_folder_with_unrelated_files_is_left_alone(folder: Path, file: str, message: str) -> None:
    (folder / file).parent.mkdir(parents=True)
    (folder / file).write_text("18")
    folder.chmod(0o755)
    for use in (EmbeddedPostgres(folder).start, lambda: make_template(folder)):
        with pytest.raises(EmbeddedError, match=message):
            use()
    assert stat.S_IMODE(folder.stat().st_mode) == 0o755
    assert [path for path in folder.rglob("*") if path.is_file()] == [folder / file]


def test_a_path_that_cannot_be_a_folder_is_rejected(root: Path) -> None:
    (root / "file").touch()
    for path in (root / "file", root / "file" / "pg"):
        with pytest.raises(EmbeddedError, match=r"cannot hold a PostgreSQL: (File exists|Not a directory)"):
            EmbeddedPostgres(path).start()
    with pytest.raises(EmbeddedError, match="line break"):
        EmbeddedPostgres(root / "a\nb").start()


@pytest.mark.ci
def test_an_unwritable_folder_is_reported(root: Path, run: Run) -> None:
    root.chmod(0o511)
    if os.geteuid() == 0 and (plain_user_python() is None or plain_user_binaries() is None):
        unavailable("plain-user", "an ordinary user can run no Python 3.15 or no PostgreSQL here")
    program = run(root / "pg", "plain" if os.geteuid() == 0 else "same").wait_for_start()
    assert program.error == f"{root / 'pg'} cannot hold a PostgreSQL: Permission denied.\n"


def test_a_full_disk_leaves_no_partial_data(root: Path, templates: Callable[[str], Path]) -> None:
    disk = root / "disk"
    disk.mkdir()
    mounted = subprocess.run(["mount", "-t", "tmpfs", "-o", "size=8m", "rota", disk], capture_output=True, check=False)
    if mounted.returncode != 0:
        pytest.skip("this user cannot mount a small disk")
    try:
        with pytest.raises(EmbeddedError, match=r"(?s)could not create its data.*No space left on device"):
            EmbeddedPostgres(disk / "pg").start()
        with pytest.raises(EmbeddedError, match=r"cannot be copied: .*No space left on device"):
            clone_template(templates(DEFAULT_SERVER), folder=disk / "pg")
        assert {path.name for path in (disk / "pg").iterdir()} == {"lock"}
    finally:
        subprocess.run(["umount", disk], check=True)


def test_a_server_that_exits_at_startup_is_reported_with_its_log(initialized: Path) -> None:
    with pytest.raises(EmbeddedError, match=r'(?s)exited at startup:\n.*parameter "shared_buffers": "much"'):
        EmbeddedPostgres(initialized, settings={"shared_buffers": "much"}).start()


def test_a_server_that_starts_too_slowly_is_stopped(initialized: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(embedded_server, "probe_server", lambda _: probe.ProbeResult(probe.State.STARTING))
    with pytest.raises(EmbeddedError, match=r"(?s)was not ready within 0\.3 s:\n.*starting PostgreSQL \d"):
        EmbeddedPostgres(initialized, timeout_s=0.3).start()
    assert processes_in(initialized) == []


@pytest.mark.ci
def test_a_dropped_database_is_reported(initialized: Path, psql: Psql) -> None:
    with EmbeddedPostgres(initialized) as server:
        psql(server.dsn.replace("/rota?", "/postgres?"), "DROP DATABASE rota")
        with pytest.raises(EmbeddedError, match='refuses database rota: database "rota" does not exist'):
            EmbeddedPostgres(initialized).start()
    with pytest.raises(EmbeddedError, match='refuses database rota: database "rota" does not exist'):
        EmbeddedPostgres(initialized).start()
    assert processes_in(initialized) == []


def test_fixed_settings_are_refused(folder: Path) -> None:
    for name in ("listen_addresses", "port", "hba_file", "no name", "Fsync"):
        with pytest.raises(EmbeddedError, match="cannot be set"):
            EmbeddedPostgres(folder, settings={name: "x"})
    assert not folder.exists()


# Paths and addresses


@pytest.mark.ci
@pytest.mark.matrix
@pytest.mark.parametrize(
    ("name", "socket_is_inside"),
    [
        ("pg", True),
        ('it\'s "my" folder\\ 100% & $HOME +=?#;@:[x]', True),
        ("düne Ω 数", True),
        ("one,two", False),
        ("long" * 30, False),
        ("tab\there", False),
    ],
)
def test_every_driver_connects_whatever_the_folders_name(
    root: Path, templates: Callable[[str], Path], psql: Psql, name: str, socket_is_inside: bool
) -> None:
    asyncpg = pytest.importorskip("asyncpg")
    psycopg = pytest.importorskip("psycopg")
    sqlalchemy = pytest.importorskip("sqlalchemy")
    folder = root / name
    clone_template(templates(DEFAULT_SERVER), folder=folder)
    query = "SELECT current_setting('data_directory')"

    async def by_asyncpg() -> str:
        connection = await asyncpg.connect(server.dsn)
        try:
            value: str = await connection.fetchval(query)
            return value
        finally:
            await connection.close()

    with EmbeddedPostgres(folder) as server:
        sockets = Path(psql(server.dsn, "SHOW unix_socket_directories").strip('"').replace('""', '"'))
        assert (sockets == folder) is socket_is_inside
        assert stat.S_IMODE(sockets.stat().st_mode) == 0o700
        answers = {psql(server.dsn, query), asyncio.run(by_asyncpg())}
        with psycopg.connect(server.dsn) as connection:
            answers.add(connection.execute(query).fetchone()[0])
        engine = sqlalchemy.create_engine(server.dsn.replace("postgresql:", "postgresql+psycopg:"))
        with engine.connect() as connection:
            answers.add(connection.execute(sqlalchemy.text(query)).scalar())
        engine.dispose()
        assert answers == {str(folder / "data")}
        attached = EmbeddedPostgres(folder)
        assert attached.start() == server.dsn
    assert sockets.exists() is socket_is_inside


def test_a_path_that_is_not_utf_8_works(root: Path, psql: Psql, templates: Callable[[str], Path]) -> None:
    folder = root / os.fsdecode(b"\xff\xfe")
    clone_template(templates(DEFAULT_SERVER), folder=folder)
    with EmbeddedPostgres(folder) as server:
        assert psql(server.dsn, "SELECT 1") == "1"


@pytest.mark.ci
def test_the_private_socket_folder_is_reused_after_a_kill_and_rejected_if_not_private(
    root: Path, run: Run, psql: Psql
) -> None:
    folder = root / ("long" * 30)
    program = run(folder).wait_for_start()
    sockets = embedded_folder.Folder.at(folder).socket_folder
    assert sockets.is_dir()
    program.kill()
    assert until(lambda: processes_in(root) == [])
    with EmbeddedPostgres(folder) as server:  # it reuses the killed server's socket folder
        assert server.dsn == program.dsn
    assert not sockets.exists()
    sockets.mkdir(0o755)
    try:
        with pytest.raises(EmbeddedError, match="another user owns or can access it"):
            EmbeddedPostgres(folder).start()
    finally:
        sockets.rmdir()
    with pytest.raises(EmbeddedError, match="exited at startup"):
        EmbeddedPostgres(folder, settings={"shared_buffers": "much"}).start()
    assert not sockets.exists()


@pytest.mark.ci
def test_paths_may_be_relative_or_links(initialized: Path, root: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    (root / "link").symlink_to(initialized)
    monkeypatch.chdir(root)
    server = EmbeddedPostgres(Path("link"))
    monkeypatch.chdir("/")
    assert embedded_folder.Folder.at(root / "link") == embedded_folder.Folder.at(initialized)
    with server:
        attached = EmbeddedPostgres(initialized)
        assert attached.start() == server.dsn
        assert not attached.owner


# Data


@pytest.mark.ci
def test_template_is_copied_only_while_no_server_runs_on_it(initialized: Path, root: Path, psql: Psql) -> None:
    with EmbeddedPostgres(initialized) as server:
        psql(server.dsn, "CREATE TABLE kept AS SELECT 'a' AS name")
        with pytest.raises(EmbeddedError, match=f"held by process {os.getpid()}: stop its server"):
            clone_template(initialized, folder=root / "copy")
    clone_template(initialized, folder=root / "copy")
    with EmbeddedPostgres(root / "copy") as copy:
        assert rows(psql, copy.dsn) == "a"
    for use in (lambda: clone_template(initialized, folder=root / "copy"), lambda: make_template(root / "copy")):
        with pytest.raises(EmbeddedError, match="has PostgreSQL data already"):
            use()
    with pytest.raises(EmbeddedError, match="holds no PostgreSQL data to copy"):
        clone_template(root / "nothing", folder=root / "other")


@pytest.mark.skipif(os.geteuid() != 0, reason="only root can change a folder's owner")
def test_for_root_the_server_runs_as_the_folders_owner(
    root: Path, templates: Callable[[str], Path], psql: Psql
) -> None:
    if plain_user_binaries() != find_binaries():
        pytest.skip("the user nobody cannot run this PostgreSQL")
    folder = root / "pg"
    folder.mkdir()
    os.chown(folder, NOBODY, NOBODY)
    clone_template(templates(DEFAULT_SERVER), folder=folder)
    with EmbeddedPostgres(folder) as server:
        assert psutil.Process(server.pid).uids().real == NOBODY
        assert psql(server.dsn, "SELECT 1") == "1"
    assert {path.stat().st_uid for path in folder.rglob("*")} == {NOBODY}


@pytest.mark.ci
@pytest.mark.skipif(os.geteuid() != 0, reason="an ordinary user runs PostgreSQL as itself")
def test_in_a_namespace_the_server_has_no_capabilities_and_files_stay_roots(initialized: Path) -> None:
    if not embedded_binaries.namespaces_work():
        unavailable("namespaces", "user namespaces are refused here")
    with EmbeddedPostgres(initialized) as server:
        status = Path(f"/proc/{server.pid}/status").read_text()
        assert "CapEff:\t0000000000000000" in status
    assert {path.stat().st_uid for path in initialized.rglob("*")} == {0}


def test_initdb_has_a_timeout(folder: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(initdb, "INITDB_S_MAX", 0.01)
    with pytest.raises(EmbeddedError, match="within 0 s"):
        EmbeddedPostgres(folder).start()
    assert not (folder / "data").exists()
