"""A program that listens on a port runs in every kind of worker, and Rota's own ports do not prevent forking."""

import socket
import sys
import textwrap
from contextlib import closing
from http.client import HTTPConnection

import pytest

from tests.integration.programs import ROTA, WAIT_S, running, until

TASKS = """
import socket, prometheus_client
PORT = int(os.environ["PORT"])
JOBS = prometheus_client.Counter("jobs", "Jobs")

@app.task(timeout_s=100, at_most_once=True)
def timed():
    return 42

@app.task
def counted():
    JOBS.inc()

@app.task
def held():
    while not os.path.exists("go"):
        time.sleep(0.05)
"""
SERVERS = {
    "import": "prometheus_client.start_http_server(PORT, '127.0.0.1')",
    "hook": """
        @app.lifespan
        def serve():
            prometheus_client.start_http_server(PORT, '127.0.0.1')
            yield
    """,
    "async hook": """
        @app.lifespan
        async def serve():
            async def answer(reader, writer):
                await reader.readuntil(b"\\r\\n\\r\\n")
                writer.write(b"HTTP/1.0 200 OK\\r\\n\\r\\n" + prometheus_client.generate_latest())
                writer.close()

            async with await asyncio.start_server(answer, "127.0.0.1", PORT):
                yield
    """,
}
MAIN = "\nif __name__ == '__main__':\n    asyncio.run(app.worker().run())"
COMMANDS = {
    "supervised": [*ROTA, "worker", "shop:app"],
    "several": [*ROTA, "worker", "shop:app", "--processes=3"],
    "alone": [*ROTA, "worker", "shop:app", "--alone"],
    "embedded": [sys.executable, "shop.py"],
    "dev": [*ROTA, "dev", "shop:app", "--no-console"],
}


@pytest.fixture
def port(site):
    with socket.create_server(("127.0.0.1", 0)) as listener:
        site.environ["PORT"] = str(number := listener.getsockname()[1])
    return number


def write(site, source):
    site.write(TASKS + textwrap.dedent(source) + MAIN)


def start(site, argv, **environ):
    return site.enter_context(running(argv, folder=site.folder, environ=site.environ | environ))


def scrape(port):
    with closing(HTTPConnection("127.0.0.1", port, timeout=WAIT_S)) as connection:
        connection.request("GET", "/")
        return connection.getresponse().read().decode()


def run_timed(site):
    site.sql("SELECT rota.enqueue('timed') FROM generate_series(1, 2)")
    assert site.outcomes("kind = 'timed'") == [("done", 42)] * 2


def serves_the_metrics_of_its_jobs(site, port, server, command):
    write(site, SERVERS[server])
    worker = start(site, COMMANDS[command])
    site.wait_until(f"count(*) = {3 if command == 'several' else 1} FROM rota.servers")
    site.sql("SELECT rota.enqueue('counted')")
    run_timed(site)
    site.outcomes()
    assert ("jobs_total" if command == "several" else "jobs_total 1.0") in scrape(port)
    assert [line for line in worker.err.splitlines() if "in use" in line and "cannot be forked" not in line] == []


@pytest.mark.parametrize(
    ("server", "command"), [("import", "supervised"), pytest.param("async hook", "several", marks=pytest.mark.ci)]
)
def test_a_worker_process_serves_the_port_and_children_run(site, port, server, command):
    serves_the_metrics_of_its_jobs(site, port, server, command)


@pytest.mark.soak
@pytest.mark.parametrize("command", COMMANDS)
@pytest.mark.parametrize("server", ["import", "hook"])
def test_each_way_to_start_a_worker(site, port, server, command):
    serves_the_metrics_of_its_jobs(site, port, server, command)


@pytest.mark.soak
def test_django_settings_may_listen(site, port):
    settings = f"""
        import prometheus_client
        prometheus_client.start_http_server({port}, "127.0.0.1")
        INSTALLED_APPS, SECRET_KEY = ["rota.contrib.django"], "test"
    """
    site.write(settings, name="settings.py", header="")
    site.write(TASKS, header="import os\nfrom rota.contrib.django import make_app\napp = make_app()\n")
    start(site, [sys.executable, "-m", "django", "rota", "worker", "shop:app"], DJANGO_SETTINGS_MODULE="settings")
    run_timed(site)


@pytest.mark.ci
def test_a_recycled_worker_leaves_the_port_to_its_replacement(site, port):
    write(site, SERVERS["import"])
    site.sql("SELECT rota.enqueue('held')")
    worker = site.worker("--max-jobs-per-worker=2")
    site.wait_until("state = 'leased' FROM rota.jobs")
    site.sql("SELECT rota.enqueue('counted') FROM generate_series(1, 2)")
    until(lambda: worker.err.count("worker started") == 2, "the replacement runs")
    assert "jobs_total" in scrape(port)
    assert "in use" not in worker.err


def test_a_program_that_handles_the_error_still_gets_it(site, port):
    source = """
        @app.lifespan
        def elect():
            try:
                lock = socket.create_server(("127.0.0.1", PORT))
            except OSError:
                lock = None
            yield {"lock": lock}

        @app.task(timeout_s=100)
        def leads():
            return rota.current().state["lock"] is not None
    """
    write(site, source)
    site.sql("SELECT rota.enqueue('leads')")
    site.worker()
    assert site.outcomes() == [("done", False)]


@pytest.mark.matrix
@pytest.mark.parametrize("holder", ["another program", "ROTA_HEALTH_PORT", "ROTA_METRICS_PORT"])
def test_a_port_that_is_not_the_programs_ends_the_worker(site, port, holder):
    write(site, SERVERS["hook"])
    if holder == "another program":
        site.enter_context(socket.create_server(("127.0.0.1", port)))
    else:
        site.environ[holder] = str(port)
    worker = site.worker()
    assert worker.status() == 3
    assert "Address already in use" in worker.err


def test_a_job_whose_child_cannot_start_is_logged_with_the_cause(site, port):
    write(site, "@app.lifespan\ndef once():\n    os.mkdir('lock')\n    yield")
    ((job,),) = site.sql("SELECT id::text FROM rota.enqueue('timed')")
    worker = site.worker()
    worker.says("job goes back")
    assert any(job in line and "FileExistsError" in line for line in worker.err.splitlines())


@pytest.mark.skipif(sys.platform != "linux", reason="children are forked only on Linux")
@pytest.mark.matrix
@pytest.mark.parametrize("command", ["supervised", "alone"])
def test_the_health_port_and_an_open_probe_do_not_prevent_forking(site, port, command):
    write(site, "with open('imports', 'a') as file:\n    file.write('x')\nheld()")
    worker = start(site, COMMANDS[command], ROTA_HEALTH_PORT=str(port), ROTA_METRICS_PORT="0")
    until((site.folder / "imports").exists, "the import has begun")
    with socket.create_connection(("127.0.0.1", port)):
        scrape(port)  # The earlier connection has been accepted too.
        (site.folder / "go").touch()
        run_timed(site)
    assert "cannot be forked" not in worker.err
    assert (site.folder / "imports").read_text() == "x"
