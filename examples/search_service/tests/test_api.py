"""Tests of the API. Documents are stored in the database of ROTA_DSN, and jobs in the in-memory queue."""

import json
from uuid import uuid4

import pytest
from fastapi.testclient import TestClient
from search.api import api
from search.background import app
from search.documents import index_document, reindex


@pytest.fixture
def org():
    return str(uuid4())


@pytest.fixture
def client(org):
    assert app.target  # an embedded PostgreSQL must start in this thread, not in the client's
    with TestClient(api, base_url=f"http://testserver/{org}") as client:
        yield client


def put(client, name, text):
    """Stores a document, and returns the path of its job."""
    return "/jobs/" + client.put(f"/documents/{name}", json={"text": text}).json()["id"]


def test_a_document_is_indexed_with_one_call_of_the_model(client, org, rota_queue, model):
    job = put(client, "menu", "Green tea\n\n* * *\n\nBlack coffee")
    (added,) = rota_queue.assert_enqueued(index_document)
    assert (added.tenant, added.priority) == (org, 10)

    rota_queue.sync.drain()

    assert model.calls == [["Green tea", "Black coffee"]]
    last = json.loads(client.get(f"{job}/events").text.removeprefix("data:"))
    assert (last["state"], last["result"], last["progress"]["text"]) == ("done", 2, "Stored 2 of 3 paragraphs")


def test_only_the_latest_text_is_indexed(client, rota_queue, model):
    put(client, "menu", "Green tea")
    put(client, "menu", "Black coffee")

    rota_queue.sync.drain()

    assert model.calls == [["Black coffee"]]


def test_a_job_of_the_former_task_still_runs(client, org, rota_queue):
    app.sync.cancel(put(client, "menu", "Green tea").removeprefix("/jobs/"))
    old = app.sync.enqueue("index_page", {"org": org, "page": "menu"})

    rota_queue.sync.drain(reraise=True)

    assert app.sync.result(old) == 1


def test_all_documents_are_indexed_again(client, org, rota_queue, model):
    put(client, "menu", "Green tea")
    rota_queue.sync.drain(reraise=True)
    reindex.enqueue(org)

    rota_queue.sync.drain(reraise=True)

    assert model.calls == [["Green tea"], ["Green tea"]]


def test_a_job_is_hidden_from_other_organizations(client):
    job = put(client, "menu", "Green tea")

    assert client.get(job).json()["state"] == "queued"
    assert client.get(f"http://testserver/globex{job}").status_code == 404
    assert client.get(f"http://testserver/globex{job}/events").status_code == 404
