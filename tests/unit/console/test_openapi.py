"""The OpenAPI document that is built from the types of operations."""

import pytest
from msgspec import Struct

from rota.console.access import Requirement, Role
from rota.console.openapi import Signature, document
from rota.console.parameters import Params

ANYONE = Requirement()


class Reference(Params):
    id: int


class Search(Reference):
    text: str
    page: int | None = None
    key: int | str | None = None


class Change(Reference):
    note: str = ""


class Answer(Struct):
    repeats: Change


def signature(method="GET", params=Reference, *, description="Get it.", requirement=ANYONE):
    return Signature("act", "Things", method, "/things/{id}", description, requirement, params, Answer)


def operation(method="GET", params=Reference, **fields):
    return document([signature(method, params, **fields)], prefix="")["paths"]["/api/things/{id}"][method.lower()]


@pytest.mark.parametrize("method", ["GET", "DELETE"])
def test_without_a_body_the_parameters_are_in_the_query_and_never_null(method):
    described = operation(method, Search)
    assert "requestBody" not in described
    assert [(one["name"], one["in"], one["required"], one["schema"]) for one in described["parameters"]] == [
        ("id", "path", True, {"type": "integer"}),
        ("text", "query", True, {"type": "string"}),
        ("page", "query", False, {"type": "integer"}),
        ("key", "query", False, {"anyOf": [{"type": "integer"}, {"type": "string"}]}),
    ]


@pytest.mark.parametrize("method", ["POST", "PUT", "PATCH"])
def test_the_body_has_the_parameters_that_are_not_in_the_path(method):
    described = operation(method, Search)
    body = described["requestBody"]["content"]["application/json"]["schema"]
    assert [one["name"] for one in described["parameters"]] == ["id"]
    assert (list(body["properties"]), body["required"]) == (["text", "page", "key"], ["text"])
    assert body["additionalProperties"] is False


def test_a_body_is_required_only_if_one_of_its_fields_is():
    assert operation("POST", Search)["requestBody"]["required"] is True
    assert operation("POST", Change)["requestBody"]["required"] is False
    assert "requestBody" not in operation("POST", Reference)


def test_the_description_ends_with_the_rights_that_are_needed():
    assert operation()["description"] == "Needs the viewer role."
    described = operation(description="Get a\nthing.\n\nDetails.", requirement=Requirement(Role.ADMIN, True, True))
    assert described["summary"] == "Get a thing."
    assert described["description"] == (
        "Details.\n\nNeeds the admin role and the right to see payloads and a user of the whole deployment."
    )


def test_an_operation_of_a_named_database_has_its_own_path_id_and_parameter():
    paths = document([signature()], prefix="", named=[signature()])["paths"]
    found = {
        path: (one["get"]["operationId"], [field["name"] for field in one["get"]["parameters"]])
        for path, one in paths.items()
    }
    assert found == {
        "/api/things/{id}": ("act", ["id"]),
        "/db/{database}/api/things/{id}": ("act_in_database", ["database", "id"]),
    }


def test_a_parameter_type_stays_a_component_only_if_a_result_refers_to_it():
    described = document([signature("GET", Search), signature("PUT", Change)], prefix="")
    assert set(described["components"]["schemas"]) == {"Answer", "Change", "ErrorBody"}
    assert list(described["paths"]["/api/things/{id}"]) == ["get", "put"]


@pytest.mark.parametrize(("prefix", "url"), [("", "/"), ("/rota", "/rota")])
def test_the_server_is_the_mount_point(prefix, url):
    assert document([], prefix=prefix)["servers"] == [{"url": url}]
