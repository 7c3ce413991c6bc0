"""Describes the admin API's operations, and builds the OpenAPI document from their types."""

import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Any, Final, Literal

import msgspec

from rota.console.access import Requirement
from rota.console.database_names import base_of
from rota.console.parameters import Params
from rota.console.problems import ErrorBody
from rota.version import __version__

Method = Literal["GET", "POST", "PUT", "PATCH", "DELETE"]

_REF: Final = "#/components/schemas/{name}"
_DATABASE: Final = {
    "name": "database",
    "in": "path",
    "required": True,
    "description": "The name of a database, from /api/databases.",
    "schema": {"type": "string"},
}
_ERRORS: Final = {
    400: "A parameter is invalid.",
    401: "The request is not authenticated.",
    403: "The user lacks a right.",
    404: "It does not exist, or belongs to another tenant.",
    409: "Its current state does not allow this.",
    413: "The body is too large.",
    429: "There were too many attempts. Try again later.",
    503: "The database is unavailable, or has not finished a query in time.",
}


@dataclass(frozen=True, slots=True)
class Signature:
    """The interface of one operation.

    Attributes:
        name: Its name in the document, in form actions and in the audit log.
        tag: The subject that it belongs to.
        method: The HTTP method. Only GET operations leave everything unchanged.
        path: The path below `/api`, with `{field}` for a parameter.
        description: A summary line, optionally followed by details.
        requirement: Who may call it.
        params: The type of its parameters.
        result: The type of its result.
    """

    name: str
    tag: str
    method: Method
    path: str
    description: str
    requirement: Requirement
    params: type[Params]
    result: Any

    @property
    def has_body(self) -> bool:
        """Whether the parameters that are not in the path are a JSON body, rather than a query string."""
        return self.method not in ("GET", "DELETE")


def document(signatures: Sequence[Signature], *, prefix: str, named: Sequence[Signature] = ()) -> dict[str, Any]:
    """Returns the OpenAPI document of a console, as JSON values.

    Args:
        signatures: The operations below `/api`.
        prefix: The path under which the console is mounted.
        named: The operations below the name of one of several databases.
    """
    first_named, signatures = len(signatures), [*signatures, *named]
    types = [ErrorBody, *(one.result for one in signatures), *(one.params for one in signatures)]
    (error, *references), schemas = msgspec.json.schema_components(types, ref_template=_REF)
    results, params = references[: len(signatures)], references[len(signatures) :]
    paths: dict[str, dict[str, Any]] = {}
    for number, (signature, result, reference) in enumerate(zip(signatures, results, params, strict=True)):
        responses = {"200": _json("Success.", result)} | {
            str(code): _json(text, error) for code, text in _ERRORS.items()
        }
        path = f"/api{signature.path}"
        operation = {**_heading(signature), **_inputs(signature, schemas[_name(reference)]), "responses": responses}
        if number >= first_named:
            path = base_of("{database}") + path
            operation["operationId"] += "_in_database"
            operation["parameters"].insert(0, _DATABASE)
        paths.setdefault(path, {})[signature.method.lower()] = operation
    # The parameters are written out in each operation.
    for name in {_name(reference) for reference in params}:
        if _REF.format(name=name) + '"' not in msgspec.json.encode([paths, schemas]).decode():
            del schemas[name]
    return {
        "openapi": "3.1.0",
        "info": {"title": "Rota admin API", "version": __version__},
        "servers": [{"url": prefix or "/"}],
        "security": [{"token": []}],
        "paths": paths,
        "components": {"schemas": schemas, "securitySchemes": {"token": {"type": "http", "scheme": "bearer"}}},
    }


def _name(reference: Mapping[str, str]) -> str:
    return reference["$ref"].rpartition("/")[2]


def _heading(signature: Signature) -> dict[str, Any]:
    summary, _, details = signature.description.partition("\n\n")
    required = signature.requirement
    needs = [f"the {required.role} role"]
    needs += ["the right to see payloads"] if required.payloads else []
    needs += ["a user of the whole deployment"] if required.deployment else []
    return {
        "operationId": signature.name,
        "tags": [signature.tag],
        "summary": " ".join(summary.split()),
        "description": f"{details}\n\nNeeds {' and '.join(needs)}.".strip(),
    }


def _inputs(signature: Signature, schema: Mapping[str, Any]) -> dict[str, Any]:
    in_path = re.findall(r"{(\w+)}", signature.path)
    others = {name: field for name, field in schema["properties"].items() if name not in in_path}
    required = [name for name in schema.get("required", ()) if name in others]
    parameters = [
        {"name": name, "in": "path", "required": True, "schema": schema["properties"][name]} for name in in_path
    ]
    if not signature.has_body:
        parameters += [
            {"name": name, "in": "query", "required": name in required, "schema": _without_null(field)}
            for name, field in others.items()
        ]
    if not signature.has_body or not others:
        return {"parameters": parameters}
    body = {"type": "object", "properties": others, "required": required, "additionalProperties": False}
    content = {"application/json": {"schema": body}}
    return {"parameters": parameters, "requestBody": {"required": bool(required), "content": content}}


def _without_null(field: Mapping[str, Any]) -> dict[str, Any]:
    """A query string has no null: an optional parameter is left out instead."""
    rest = {key: value for key, value in field.items() if key != "anyOf" and (key, value) != ("default", None)}
    options = [option for option in field.get("anyOf", ()) if option != {"type": "null"}]
    if not options:
        return rest
    if len(options) == 1:
        return {**rest, **options[0]}
    return {**rest, "anyOf": options}


def _json(description: str, schema: Mapping[str, Any]) -> dict[str, Any]:
    return {"description": description, "content": {"application/json": {"schema": schema}}}
