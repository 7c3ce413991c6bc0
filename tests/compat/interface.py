"""Describes the public interface as a set of facts, one line each.

A later release may add facts, and must keep all recorded ones. The exception is a fact that ends in `is required`: a
release may drop it, and must not add one to a function or command that already exists.
"""

import ast
import dataclasses
import enum
import importlib
import inspect
import operator
import typing
from pathlib import Path

import typer.main
from prometheus_client.parser import text_string_to_metric_families

from rota.cli.main import OPTION_ALIASES
from rota.cli.main import app as rota_command

REQUIRED = " is required"
MODULES = ("rota", "rota.testing", "rota.console", "rota.contrib.django")
NAMES = (
    "rota.contrib.alembic:upgrade",
    "rota.contrib.asgi:admin_jobs",
    "rota.contrib.django.console:console_urls",
    "rota.contrib.django.console:superusers",
    "rota.cli.main:main",
)
"""Public names in modules without a list of their own."""
CLIENTS = ("jobs", "objects", "schedules", "webhooks")
"""The attributes of an app, and of its `sync`, whose classes a program uses without importing them."""
RETURNED = (
    "App.batch", "App.exec", "App.session", "App.session.ffmpeg", "App.session.ffprobe", "App.session.publish",
    "App.session.stage", "App.session.stat", "App.position", "App.store", "Context.finish_with",
    "Workspace.exec", "Workspace.list", "Workspace.status", "App.jobs.list", "App.jobs.retry",
)  # fmt: skip
"""Methods that return an object whose class a program uses without importing it."""
DATA_KEYS = {"fields", "payload", "progress", "running"}
"""JSON objects whose keys are data of the program, not names of Rota's."""
PROTOCOL_METHODS = ("__aenter__", "__aiter__", "__await__", "__call__", "__enter__", "__iter__")


def broken_promises(recorded, current):
    """Lists the recorded facts that are gone, and the new requirements that an old program does not meet."""
    gone = {fact for fact in recorded - current if not fact.endswith(REQUIRED)}
    # A routine that only a grant names is recorded without its signature, which may change.
    signed = {fact.partition(": ")[0] for fact in recorded if ": returns " in fact}
    called = {fact for fact in recorded if not fact.startswith("sql routine") or fact in signed}
    added = {fact for fact in current - recorded if fact.endswith(REQUIRED) and fact.rpartition(": ")[0] in called}
    return [f"gone: {fact}" for fact in sorted(gone)] + [f"new: {fact}" for fact in sorted(added)]


def python_facts():
    facts = set()
    exported = [f"{name}:{member}" for name in MODULES for member in importlib.import_module(name).__all__]
    for path in (*exported, *NAMES):
        facts.update(_object_facts(f"python {path.replace(':', '.')}", _resolve(path)))
    app = importlib.import_module("rota").App()
    for path in ("sync", *CLIENTS, *(f"sync.{client}" for client in CLIENTS)):
        facts.update(_member_facts(f"python rota.App.{path}", type(operator.attrgetter(path)(app))))
    for path in RETURNED:
        first, *methods = path.split(".")
        returned = _resolve(f"rota:{first}")
        if methods[0] in CLIENTS:
            client = methods.pop(0)
            first, returned = f"{first}.{client}", type(getattr(app, client))
        for method in methods:
            returned = next(_rota_classes(typing.get_type_hints(getattr(returned, method))["return"]))
        facts.update(_member_facts(f"python rota.{first}.{'().'.join(methods)}()", returned))
    fixtures = vars(importlib.import_module("rota.testing.fixtures"))
    facts.update(f"python fixture {name}" for name, value in fixtures.items() if "Fixture" in type(value).__name__)
    return facts


def _resolve(path):
    module, _, names = path.partition(":")
    found = importlib.import_module(module)
    for name in names.split("."):
        found = getattr(found, name)
    return found


def _rota_classes(annotation):
    origin = typing.get_origin(annotation) or annotation
    if inspect.isclass(origin) and origin.__module__.startswith("rota"):
        yield origin
    for argument in typing.get_args(annotation):
        yield from _rota_classes(argument)


def _object_facts(name, value):
    yield name
    if inspect.isfunction(value):
        yield from _signature_facts(name, value)
    elif inspect.isclass(value):
        exported = importlib.import_module("rota").__all__
        for base in value.__mro__[1:]:
            if base.__name__ in exported or base.__module__ == "builtins":
                yield f"{name}: is a {base.__name__}"
        if issubclass(value, enum.Enum):
            yield from (f"{name}.{member.name} = {member.value!r}" for member in value)
            return
        if inspect.isfunction(value.__init__) or hasattr(value, "__struct_fields__"):
            yield from _signature_facts(name, value)
        yield from _member_facts(name, value)


def _member_facts(name, cls):
    own = [base for base in cls.__mro__ if base.__module__.startswith("rota")]
    members = {member for base in own for member in (*vars(base), *inspect.get_annotations(base))}
    if dataclasses.is_dataclass(cls):
        members |= {field.name for field in dataclasses.fields(cls)}
    for member in members:
        if member in PROTOCOL_METHODS:
            yield f"{name}.{member}"
        elif not member.startswith("_"):
            yield f"{name}.{member}"
            if inspect.isfunction(method := getattr(cls, member, None)) or inspect.ismethod(method):
                yield from _signature_facts(f"{name}.{member}", method)


def _signature_facts(name, function):
    if inspect.iscoroutinefunction(function):
        yield f"{name}: is a coroutine function"
    parameters = [each for each in inspect.signature(function).parameters.values() if each.name != "self"]
    for position, each in enumerate(parameters):
        if each.kind is each.VAR_POSITIONAL:
            yield f"{name}: takes more arguments"
        elif each.kind is each.VAR_KEYWORD:
            hint = typing.get_type_hints(function)[each.name] if isinstance(each.annotation, str) else each.annotation
            typed = [keys for keys in typing.get_args(hint) if typing.is_typeddict(keys)]
            yield from (f"{name}: takes {key}" for keys in typed for key in keys.__annotations__)
        else:
            yield f"{name}: takes {each.name}"
            if _is_literal(each.default):
                yield f"{name}: takes {each.name} = {each.default!r}"
            if each.kind is not each.KEYWORD_ONLY:
                yield f"{name}: argument {position + 1} is {each.name}"
            if each.default is each.empty:
                yield f"{name}: {each.name}{REQUIRED}"


def _is_literal(value):
    return type(value) in (type(None), bool, int, float, str)


def command_facts(name="command rota", command=None):
    command = command or typer.main.get_command(rota_command)
    facts = {name}
    arguments = [each for each in command.params if each.param_type_name == "argument"]
    for each in command.params:
        if each in arguments:
            spellings, kind = [f"argument {arguments.index(each) + 1}"], "repeatable" if each.nargs < 0 else "single"
        else:
            spellings = [*each.opts, *each.secondary_opts]
            spellings += [f"--{alias}" for alias, option in OPTION_ALIASES.items() if f"--{option}" in each.opts]
            kind = "flag" if each.is_flag else "repeatable" if each.multiple else "single"
        for spelling in spellings:
            facts.add(f"{name}: takes {spelling}")
            if kind != "single":
                facts.add(f"{name}: {spelling} is {'a flag' if kind == 'flag' else kind}")
            if each.required:
                facts.add(f"{name}: {spelling}{REQUIRED}")
    for subname, subcommand in getattr(command, "commands", {}).items():
        facts |= command_facts(f"{name} {subname}", subcommand)
    return facts


def django_facts():
    """Lists Rota's management commands, and the Django settings that it reads, with their constant defaults."""
    package = Path(importlib.import_module("rota.contrib.django").__file__).parent
    facts = {f"django command {file.stem}" for file in package.glob("management/commands/rota*.py")}
    files = (*package.rglob("*.py"), *package.parents[1].glob("settings/*.py"))  # Rota's own settings read `ROTA`.
    for node in (node for file in files for node in ast.walk(ast.parse(file.read_bytes()))):
        match node:
            case ast.Call(ast.Name("getattr"), [_, ast.Constant(name), default]) if name.split("_")[0] == "ROTA":
                facts.add(f"django setting {name}")
                if isinstance(default, ast.Constant | ast.Tuple):
                    facts.add(f"django setting {name} = {ast.unparse(default)}")
    return facts


def sql_facts(query):
    """Describes the routines, relations and columns. `query` runs a statement and returns its rows."""
    facts = {
        f"sql relation {name}"
        for (name,) in query(
            "SELECT relname FROM pg_class WHERE relnamespace = 'rota'::regnamespace AND relkind IN ('r', 'p', 'v', 'S')"
        )
    }
    for table, column, type_name in query(
        "SELECT table_name, column_name, udt_name FROM information_schema.columns WHERE table_schema = 'rota'"
    ):
        facts.add(f"sql column {table}.{column} {type_name}")
    for routine, result in query(
        "SELECT proname, pg_get_function_result(oid) FROM pg_proc WHERE pronamespace = 'rota'::regnamespace"
    ):
        facts |= {f"sql routine {routine}", f"sql routine {routine}: returns {result}"}
    for routine, position, parameter, type_name, default in query(
        "SELECT routine_name, ordinal_position, parameter_name, parameters.udt_name, parameter_default "
        "FROM information_schema.routines JOIN information_schema.parameters USING (specific_schema, specific_name) "
        "WHERE specific_schema = 'rota' AND parameter_mode <> 'OUT'"
    ):
        facts.add(f"sql routine {routine}: argument {position} is {parameter} {type_name}")
        facts.add(f"sql routine {routine}: {parameter}" + (REQUIRED if default is None else f" = {default}"))
    return facts


def json_facts(name, value, path=""):
    """Lists the path of each key in a JSON value."""
    if isinstance(value, list):
        return {fact for item in value for fact in json_facts(name, item, f"{path}[]")}
    if isinstance(value, dict):
        nested = {fact for key in value.keys() - DATA_KEYS for fact in json_facts(name, value[key], f"{path}.{key}")}
        return nested | {f"{name}: {path}.{key}" for key in value}
    return set()


def metric_facts(server, text):
    facts = set()
    for family in text_string_to_metric_families(text):
        name = f"metric {server} {family.name}"
        facts.add(f"{name}: {family.type}")
        facts.update(f"{name}: label {label}" for sample in family.samples for label in sample.labels)
    return facts


def openapi_facts(document, server):
    """Lists each operation of a server's API with its statuses and the fields of its bodies."""

    def fields(schema, path, seen=()):
        if (reference := schema.get("$ref")) in seen:
            return
        if reference:
            yield from fields(document["components"]["schemas"][reference.rpartition("/")[2]], path, (*seen, reference))
        for key, nested in schema.get("properties", {}).items():
            yield f"{path}.{key}"
            yield from fields(nested, f"{path}.{key}", seen)
        for nested in (*schema.get("anyOf", ()), *schema.get("oneOf", ()), *filter(None, [schema.get("items")])):
            yield from fields(nested, path, seen)

    facts = set()
    for path, operations in document["paths"].items():
        for method in operations.keys() - {"parameters"}:
            operation = operations[method]
            name = f"route {server} {method.upper()} {path}"
            facts.update(f"{name}: takes {each['name']}" for each in operation.get("parameters", ()))
            facts.update(f"{name}: may answer {status}" for status in operation["responses"])
            bodies = {"request": operation.get("requestBody", {}), **operation["responses"]}
            for label, body in bodies.items():
                if label == "request" or label.startswith("2"):
                    schema = body.get("content", {}).get("application/json", {}).get("schema", {})
                    facts.update(f"{name}: {field}" for field in fields(schema, label))
    return facts
