"""The manual agrees with the code: its generated pages are current, and the names that it uses exist."""

import ast
import inspect
import re
import subprocess
from dataclasses import fields

import pytest

import rota
from rota.cli import main
from rota.cli.commands import subcommands
from rota.queue.arguments.mistakes import Mistake
from rota.queue.job import NEXT_STATES
from rota.worker.handlers.job_options import EnqueueOptions, HandlerOptions
from rota.worker.io.execution.ctx.step_options import StepOptions
from tests.pages import PAGES, ROOT, blocks_of, name_of
from tests.tidy.files import assert_none, files
from tools.docs import reference

pytestmark = pytest.mark.ci

OTHER_VARIABLES = {
    "ROTA_APP",
    "ROTA_USE_TEST_DATABASE",
    "ROTA_DATABASE",
    "ROTA_CONFIG",
    "ROTA_ATOMIC_ENQUEUE",
    "ROTA_AUTODISCOVER",
    "ROTA_TASK_MODULES",
}
DEV_VARIABLES = {
    f"ROTA_DEV_{name}"
    for name in ("VENV", "PYTHON", "REQUIRE", "FLAT_JOBS", "SEED", "FFMPEG", "SCREENSHOTS", "CRDS", "PROMISES_S")
} | {"ROTA_DEV_UNLOCKED", "ROTA_DEV_DOCKER_HOST", "ROTA_DEV_WINDOWS_PYTHON"}


def test_the_generated_pages_are_current():
    stale = [name for name, text in reference.pages().items() if (ROOT / name).read_text() != text]
    assert_none("Run ./dev docs and commit these pages", stale)


def test_the_reference_lists_every_public_name():
    listed = set(re.findall(r'^<a id="(\S+)"></a>$', "".join(reference.pages().values()), flags=re.MULTILINE))
    public = {f"{module.__name__}.{name}" for module in (rota, rota.testing) for name in module.__all__}
    assert public - listed == {"rota.__version__"}


@pytest.mark.parametrize(
    ("heading", "options"),
    [("Task options", HandlerOptions), ("Enqueue options", EnqueueOptions), ("Step options", StepOptions)],
)
def test_the_reference_has_a_row_for_each_option(heading, options):
    section = reference.pages()["docs/reference/api.md"].partition(f"\n## {heading}\n")[2].partition("\n## ")[0]
    assert re.findall(r"^\| `(\w+)` \|", section, flags=re.MULTILINE) == list(options.__annotations__)


def test_the_readme_starts_with_the_commands_to_install_run_and_test():
    first, *_ = blocks_of(ROOT / "README.md")
    commands = [line.partition("#")[0].strip() for line in first.text.splitlines()]
    assert commands == ["pip install .", "./dev demo", "./dev test"]
    usage = subprocess.run([ROOT / "dev", "help"], capture_output=True, text=True, check=True).stdout
    assert re.search(r"^  demo .*^  test ", usage, flags=re.MULTILINE | re.DOTALL)


def test_python_blocks_use_names_that_exist():
    app = rota.App()
    known = {
        "rota": lambda name: hasattr(rota, name),
        "app": lambda name: hasattr(rota.App, name) or name in vars(app),
        "ctx": lambda name: hasattr(rota.Context, name),
        "worker": lambda name: hasattr(rota.Worker, name) or name in inspect.getsource(rota.Worker.__init__),
    }
    blocks = [(page, block) for page in PAGES for block in blocks_of(page) if block.language == "python"]
    assert blocks
    offenders = []
    for page, block in blocks:
        where = f"{name_of(page)}:{block.line}"
        try:
            tree = compile(block.text, where, "exec", ast.PyCF_ONLY_AST | ast.PyCF_ALLOW_TOP_LEVEL_AWAIT)
        except SyntaxError as error:
            offenders.append(f"{where}: {error.msg}")
            continue
        for node in ast.walk(tree):
            match node:
                case ast.Attribute(ast.Name(owner), name) if owner in known and not known[owner](name):
                    offenders.append(f"{where}: {owner}.{name}")
    assert_none("Python blocks that do not compile or use unknown names", offenders)


def test_environment_variables_exist():
    known = {f"ROTA_{setting.name.upper()}" for setting in fields(rota.Settings)} | OTHER_VARIABLES | DEV_VARIABLES
    named = {(name_of(page), name) for page in PAGES for name in re.findall(r"\bROTA_[A-Z_]*[A-Z]\b", page.read_text())}
    assert named
    # Kubernetes sets variables such as ROTA_WORKER_SERVICE_HOST for a Service called rota-worker.
    patterned = re.compile(
        r"ROTA_((FLEET_)?LIMIT|(LISTEN_|CONSOLE_REPLICA_)?DSN)_\w+|\w+_SERVICE_(HOST|PORT)|ROTA_WORKER_PORT"
    )
    offenders = [f"{page}: {name}" for page, name in sorted(named) if not (name in known or patterned.fullmatch(name))]
    assert_none("Unknown variables", offenders)


def test_commands_exist():
    def exists(words):
        command = main.app
        for word in words:
            if not (below := subcommands(command)):
                break  # the remaining words are arguments
            if word not in below:
                return False
            command = below[word]
        return True

    pattern = re.compile(r"(?:`|^(?:\$ )?)rota((?: [a-z][a-z-]*)+)", flags=re.MULTILINE)
    pages = [page for page in PAGES if page.name != "CHANGELOG.md"]  # It names removed commands.
    named = {words.strip() for page in pages for words in pattern.findall(page.read_text())}
    named -= {"heart", "job", "warden", "wake-up"}  # values of application_name
    assert {"top", "migrate up", "jobs list"} <= named
    assert_none("Unknown commands", [f"rota {words}" for words in sorted(named) if not exists(words.split())])


@pytest.mark.parametrize(
    ("heading", "sources"),
    [
        (
            "Workers",
            [
                "queue/[cim]*/**/*.py", "worker/**/*.py", "io/process/supervision/supervisor.py",
                "io/postgres/listener.py", "io/postgres/parameters.py", "contrib/django/discovery.py",
                "contrib/django/pool.py", "steps/**/*.py", "app/ignored.py", "io/logs/sources.py",
            ],
        ),
        ("Health probes", ["io/health/*.py", "cli/health.py"]),
        ("Webhooks", ["webhooks/**/*.py"]),
        ("Console", ["console/**/*.py", "queue/admin/**/*.py"]),
        ("Exec server clients", ["slots/client/**/*.py"]),
        ("Exec servers", ["slots/server/**/*.py", "io/process/subreapers/subreaper_pool.py"]),
        ("Gateways", ["runners/gateway/**/*.py"]),
    ],
)  # fmt: skip
def test_the_documented_log_events_are_those_in_the_code(heading, sources):
    page = (ROOT / "docs/reference/log-events.md").read_text()
    section = page.partition(f"\n## {heading}\n")[2].partition("\n## ")[0]
    documented = {
        event: level
        for events, level in re.findall(r"^\| (`[^|]+`) \| (\w+) \|", section, flags=re.MULTILINE)
        for event in re.findall(r"`([^`]+)`", events)
    }
    assert documented == dict(logged_events(files(*(f"src/rota/{pattern}" for pattern in sources))))


def logged_events(paths):
    """Yields each event that these files log, with its level."""
    for path in paths:
        for node in ast.walk(ast.parse(path.read_text())):
            match node:
                case ast.Attribute(ast.Name("Mistake"), name):
                    yield Mistake[name].value, "warning"
                case ast.Call(func=ast.Attribute(ast.Name("log"), level), args=[ast.Constant(str(event))]):
                    yield event, "error" if level == "exception" else level
                case ast.Call(
                    func=ast.Attribute(ast.Name("log"), level), args=[ast.IfExp(_, ast.Constant() as one, other)]
                ):
                    yield from ((ast.literal_eval(event), level) for event in (one, other))
                case ast.Assign(targets=[ast.Name("event_name")], value=ast.IfExp(body=one, orelse=other)):
                    yield from ((ast.literal_eval(event), "info") for event in (one, other))
                case ast.AnnAssign(target=ast.Name(id="LOSS_EVENTS"), value=ast.Dict(values=events)):
                    yield from ((ast.literal_eval(event), "warning") for event in events)
                case ast.AnnAssign(target=ast.Name(id="EVENT"), value=ast.Constant(str(event))):
                    yield event, "critical"  # the watchdog process writes this line without a logger


def test_the_documented_state_transitions_are_those_in_the_code():
    page = (ROOT / "docs/guide/concepts.md").read_text().replace("`running`", "`leased`")  # its stored name
    rows = re.findall(
        r"^\| `(\w+)` \|.*\|(.*)\|$", page.partition("## Job states")[2].partition("## ")[0], re.MULTILINE
    )
    assert {state: set(re.findall(r"\w+", targets)) for state, targets in rows} == NEXT_STATES
