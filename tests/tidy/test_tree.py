"""The style rules that a machine can check. Each rule is one test, and its failure lists every offending file."""

import ast
import functools
import graphlib
import importlib
import re
import tomllib
from collections import Counter
from pathlib import Path

import pytest

import rota
from rota.io.postgres.fragments import expand
from tests.pages import ROOT, SOURCE, name_of
from tests.tidy.files import assert_none, files

pytestmark = pytest.mark.ci

MODULES = "src/rota/**/*.py"
STATEMENTS = "src/rota/**/sql/**/*.sql"
AWAIT_ALLOWED = {"io", "cli", "application.py", "compute_clients.py", "contrib", "testing", "objects", "demo"}
EFFECTS = {"asyncio", "asyncpg", "socket", "subprocess", "threading", "time"}
MODULE_NAMES = {
    "fonttools": "fontTools",
    "python_dotenv": "dotenv",
    "pyjwt": "jwt",
    "argon2_cffi": "argon2",
    "pywin32": "win32api",
}
SHELLS = {"__init__.py", "console/__init__.py", "app", "cli", "contrib", "demo", "io", "testing"}
"""The files and folders of `rota` that have effects, or wire together modules that do."""


@functools.cache
def tree_of(path: Path) -> ast.Module:
    return ast.parse(path.read_text())


def is_pure(path: Path) -> bool:
    relative = path.relative_to(SOURCE)
    return not SHELLS & {*relative.parts[:-1], str(relative)}


def test_await_is_only_used_in_modules_with_effects() -> None:
    offenders = [
        f"{name_of(path)}:{node.lineno}"
        for path in files(MODULES, where=lambda path: not AWAIT_ALLOWED & set(path.relative_to(SOURCE).parts))
        for node in ast.walk(tree_of(path))
        if isinstance(node, ast.Await | ast.AsyncFunctionDef | ast.AsyncFor | ast.AsyncWith)
    ]
    assert_none("Async code belongs under io/", offenders)


def test_each_module_has_a_docstring() -> None:
    modules = files(MODULES, where=lambda path: tree_of(path).body)
    assert_none("No module docstring", [name_of(path) for path in modules if not ast.get_docstring(tree_of(path))])


def test_only_settings_reads_the_environment() -> None:
    """The other files only pass values on to child processes, such as Django's test database."""
    allowed = {
        "loading.py",
        "django_setting.py",
        "command_name.py",
        "framework.py",
        "isolation.py",
        "preload.py",
        "program.py",
    }
    offenders = [
        name_of(path)
        for path in files(MODULES, where=lambda path: path.name not in allowed)
        if re.search(r"os\.environ(?!\})\b(?:\.get|\[)|os\.getenv", path.read_text())
    ]
    assert_none("Only settings/ may read the environment", offenders)


def test_sql_on_the_job_tables_is_in_sql_files() -> None:
    offenders = [
        f"{name_of(path)}:{node.lineno}"
        for path in files(MODULES)
        for node in ast.walk(tree_of(path))
        if isinstance(node, ast.Constant)
        and isinstance(node.value, str)
        and re.search(r"\b(FROM|INTO|UPDATE)\s+\S*(open_jobs|ended_jobs|forever_keys|waiting)\b", node.value)
    ]
    assert_none("SQL on the job tables belongs in a .sql file", offenders)


def test_each_statement_has_its_header() -> None:
    offenders = [
        f"{name_of(path)}: {line}"
        for path in files(STATEMENTS)
        for line in ("-- Parameters", "-- Rows", "-- Locks", "-- Index")
        if line not in path.read_text()
    ]
    assert_none("Missing header lines", offenders)


def test_the_plain_claim_has_only_one_level_of_fragments() -> None:
    def used_in(text: str) -> set[str]:
        return set(re.findall(r"(?<![:\w]):(\w+)", text))

    fragments = "".join(path.read_text() for path in files("src/rota/io/postgres/*fragments.sql"))
    bodies = dict(re.findall(r"^:(\w+).* =\n((?: .*\n)+)", fragments, flags=re.MULTILINE))
    (claim,) = files("src/rota/queue/io/sql/claims/claim.sql")
    nested = [f":{name} uses :{inner}" for name in used_in(claim.read_text()) for inner in used_in(bodies[name])]
    assert_none("Fragments of claim.sql contain further fragments", nested)


def documented_parameters(path: Path) -> set[str]:
    """Returns those that a statement's comments mention, and those that it inherits with "those of other.sql"."""
    comments = "\n".join(re.findall(r"^--.*$", path.read_text(), flags=re.MULTILINE))
    documented = set(re.findall(r"\$(\w+)", comments))
    for other in re.findall(r"^-- Parameters: those of (\w+\.sql)", comments, flags=re.MULTILINE):
        documented |= documented_parameters(path.with_name(other))
    for last in re.findall(r"\$1 to \$(\d+) as in", comments):
        documented.update(map(str, range(1, int(last))))
    return documented


def used_parameters(path: Path) -> set[str]:
    return set(re.findall(r"\$(\w+)", re.sub(r"--.*", "", expand(path.read_text()))))


def test_each_statement_documents_exactly_the_parameters_it_uses() -> None:
    offenders = [
        f"{name_of(path)}: {sorted(difference)}"
        for path in files(STATEMENTS)
        if (difference := used_parameters(path) ^ documented_parameters(path))
    ]
    assert_none("Parameters differ from the header", offenders)


def test_the_parameters_of_a_statement_are_all_named_or_numbered_without_gaps() -> None:
    offenders = []
    for path in files(STATEMENTS):
        used = used_parameters(path)
        if any(map(str.isdigit, used)) and used != {str(number + 1) for number in range(len(used))}:
            offenders.append(f"{name_of(path)}: {sorted(used)}")
    assert_none("Mixed parameters, or gaps", offenders)


def test_the_statements_of_a_package_have_distinct_names() -> None:
    """Code names a statement without its subject folder."""
    names = Counter(re.sub(r"/sql/\w+/", "/sql/", name_of(path)) for path in files(STATEMENTS))
    assert_none("In several subject folders", [name for name, count in names.items() if count > 1])


def test_each_statement_is_used() -> None:
    code = "".join(path.read_text() for path in files(MODULES))
    assert_none("Unused statements", [name_of(path) for path in files(STATEMENTS) if f'"{path.name}"' not in code])


def test_no_file_has_a_marker_for_unfinished_work() -> None:
    texts = files(
        MODULES,
        "src/**/*.sql",
        "tests/**/*.py",
        "bench/**/*.py",
        "tools/**/*.py",
        "docs/**/*.md",
        "*.md",
        "dev",
        ".ci/run",
        where=lambda path: path != Path(__file__),
    )
    marker = re.compile(
        r"\b(?:" + "|".join(("TO" + "DO", "FIX" + "ME", "XX" + "X", "NotImplemented" + "Error")) + r")\b"
    )
    offenders = [f"{name_of(path)}: {word}" for path in texts for word in set(marker.findall(path.read_text()))]
    assert_none("Unfinished work", offenders)


def test_nothing_suggests_installing_rota_from_an_index() -> None:
    """Rota is in no index: such a command fails, or installs a stranger's package."""
    command = r"(?:pip3? install|uv add|uv tool install|poetry add) +(?:-\S+ +)*['\"]?rota(?![\w/.[-])"
    by_name = re.compile(command + r"|(?<![\w/])rota\[[\w,]++(?!\] @ )")
    texts = files(MODULES, "docs/**/*.md", "*.md", "dev", where=lambda path: path.name != "CHANGELOG.md")
    assert_none("Install Rota by path", [name_of(path) for path in texts if by_name.search(path.read_text())])


def test_no_module_has_a_meaningless_name() -> None:
    bad = {"utils", "util", "helpers", "helper", "common", "misc", "base", "manager"}
    assert_none("Name a module after its concept", [name_of(path) for path in files(MODULES) if path.stem in bad])


def test_public_names_are_those_that_type_checkers_see() -> None:
    imported = {
        alias.name: importlib.import_module(node.module)
        for node in ast.walk(tree_of(SOURCE / "__init__.py"))
        if isinstance(node, ast.ImportFrom) and node.module.startswith("rota.")
        for alias in node.names
    }
    assert imported and set(imported) == set(rota.__all__)
    assert [name for name, module in imported.items() if getattr(rota, name) is not getattr(module, name)] == []


def test_the_version_is_in_the_changelog() -> None:
    assert f"[{rota.__version__}]" in (ROOT / "CHANGELOG.md").read_text()


def test_each_dependency_is_imported_somewhere() -> None:
    project = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]
    names = {re.split(r"[><=;\[ ]", requirement)[0].replace("-", "_") for requirement in project["dependencies"]}
    assert names
    code = "".join(path.read_text() for path in files(MODULES))
    offenders = [
        name
        for name in sorted(names - {"httptools", "tzdata"})  # uvicorn and zoneinfo load these by their names
        if not re.search(rf"^\s*(lazy )?(import|from) {MODULE_NAMES.get(name, name)}\b", code, flags=re.MULTILINE)
    ]
    assert_none("Unused dependencies", offenders)


def test_a_pure_module_imports_no_effects() -> None:
    offenders = []
    for path in files(MODULES, where=is_pure):
        imported = set()
        for node in ast.walk(tree_of(path)):
            if isinstance(node, ast.Import):
                imported |= {alias.name for alias in node.names}
            elif isinstance(node, ast.ImportFrom):
                imported |= {node.module or "", *(f"{node.module}.{alias.name}" for alias in node.names)}
        offenders += [
            f"{name_of(path)}: {name}"
            for name in sorted(imported)
            if name.split(".")[0] in EFFECTS or re.match(r"rota\.(\w+\.)*io(\.|$)", name)
        ]
    assert_none("Pure modules import effects", offenders)


def test_no_modules_import_each_other_in_a_cycle() -> None:
    """Lazy imports, and those in functions or through `import_module` count too."""
    paths = {
        ".".join(path.relative_to(SOURCE.parent).with_suffix("").parts).removesuffix(".__init__"): path
        for path in files(MODULES)
    }
    imports = {module: set() for module in paths}
    for module, path in paths.items():
        for node in ast.walk(tree_of(path)):
            match node:
                case ast.Import(aliases):
                    imports[module] |= {alias.name for alias in aliases}
                case ast.ImportFrom(parent, aliases):
                    names = {f"{parent}.{alias.name}" for alias in aliases}
                    imports[module] |= {name if name in paths else parent for name in names}
                case ast.Call(ast.Name("import_module") | ast.Attribute(attr="import_module"), [ast.Constant(name)]):
                    imports[module].add(name)
    imports["rota.worker.io.execution.ctx.context"].remove("rota.app")  # only the annotation of ctx.app
    try:
        graphlib.TopologicalSorter(imports).prepare()
    except graphlib.CycleError as error:
        assert_none("Each module imports the next", error.args[1][::-1])


def test_json_keys_of_the_command_line_are_snake_case() -> None:
    offenders = [
        f"{name_of(path)}:{key.lineno}: {key.value}"
        for path in files("src/rota/cli/**/*.py")
        for node in ast.walk(tree_of(path))
        if isinstance(node, ast.Dict)
        for key in node.keys
        if isinstance(key, ast.Constant)
        and isinstance(key.value, str)
        and re.fullmatch(r"[a-z0-9]+([A-Z][a-z0-9]*)+", key.value)
    ]
    assert_none("camelCase is only for the wire protocols", offenders)


def test_each_folder_of_tests_is_documented() -> None:
    page = (ROOT / "docs" / "HACKING.md").read_text()
    documented = set(re.findall(r"^\| `(\w+)/` \|", page, flags=re.MULTILINE))
    assert documented == {path.parent.name for path in files("tests/*/*.py")}
