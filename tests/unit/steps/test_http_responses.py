"""An exception in `raises` keeps its HTTP response in every run, and explains an attribute that it cannot keep."""

import sys
import threading

import httpx
import pytest
import requests

import rota
from rota.steps.http_responses import BODY_BYTES_MAX, StoredResponse, restore_response, store_response
from rota.testing import in_memory

URL = "https://pay.example/charges"


def fail_with_httpx():
    request = httpx.Request("POST", URL, headers={"Authorization": "hunter2"})
    headers = {"Retry-After": "3", "Set-Cookie": "hunter2"}
    httpx.Response(402, json={"code": "déclin"}, headers=headers, request=request).raise_for_status()


def fail_with_requests():
    response = requests.Response()
    response.request = requests.Request("POST", URL, headers={"Authorization": "hunter2"}).prepare()
    response.status_code, response._content = 402, '{"code": "déclin"}'.encode()
    response.headers.update({"Retry-After": "3", "Set-Cookie": "hunter2"})
    response.raise_for_status()


@pytest.mark.parametrize("fail", [fail_with_httpx, fail_with_requests])
async def test_the_response_is_there_in_every_run(fail):
    app, seen, errors = rota.App(), [], (httpx.HTTPStatusError, requests.HTTPError)

    @app.task
    async def charge():
        try:
            await rota.current().step("charge", fail, raises=errors)
        except errors as error:
            response = error.response
            seen.append((response.status_code, response.json(), response.headers["retry-after"], error.request.url))
            assert "hunter2" not in [*response.headers.values(), *error.request.headers.values()]
        await rota.current().sleep("nap", 1)

    with in_memory(app) as queue:
        await charge.aenqueue()
        await queue.drain(for_s=2, reraise=True)
    assert seen == [(402, {"code": "déclin"}, "3", URL)] * 2


async def test_reading_a_dropped_attribute_fails_the_job_with_advice():
    app = rota.App()

    def fail():
        error = LookupError("busy")
        error.lock = threading.Lock()
        raise error

    @app.task
    async def work():
        try:
            await rota.current().step("find", fail, raises=LookupError)
        except LookupError as error:
            error.lock.acquire()

    with in_memory(app) as queue:
        await work.aenqueue()
        (ran,) = await queue.drain()
        assert ran.state == "failed"
        assert "without the attribute 'lock'" in queue.jobs[0].last_error
        assert "return the data that you need" in queue.jobs[0].last_error


HEADERS = {"content-type": "text/plain; charset=utf-8", "x-shop": "café"}


@pytest.mark.parametrize("library", ["httpx", "requests"])
@pytest.mark.parametrize("request_", [("POST", URL), None])
@pytest.mark.parametrize("body", ["déclin".encode(), b"", b"x" * BODY_BYTES_MAX], ids=["text", "empty", "longest"])
def test_a_restored_response_is_stored_as_it_was(library, request_, body):
    stored = StoredResponse(library, 402, "Pay First", HEADERS | {"content-length": str(len(body))}, body, request_)
    response = restore_response(stored)
    assert (type(response), response.encoding, response.text) == (sys.modules[library].Response, "utf-8", body.decode())
    assert request_ is None or response.url == URL
    assert store_response(response) == stored


@pytest.mark.parametrize(("library", "error"), [("httpx", httpx.ResponseNotRead), ("requests", ValueError)])
def test_a_long_body_is_left_out_and_cannot_be_read(library, error):
    stored = store_response(restore_response(StoredResponse(library, 500, "", {}, b"x" * (BODY_BYTES_MAX + 1))))
    assert stored.body is None
    with pytest.raises(error):
        len(restore_response(stored).content)


def test_cookies_and_the_encoding_of_the_body_are_left_out():
    response = requests.Response()
    response.status_code = 500
    response.headers.update({"Set-Cookie": "hunter2", "Content-Encoding": "gzip", "Retry-After": 3})
    assert store_response(response) == StoredResponse("requests", 500, "", {"Retry-After": "3"})


@pytest.mark.parametrize("value", [None, "text", httpx.Request("GET", URL), requests.Response()])
def test_only_a_response_with_a_status_is_stored(value):
    assert store_response(value) is None


@pytest.mark.parametrize("library", ["requests", "json"])
def test_stored_data_cannot_import_or_choose_a_library(library, monkeypatch):
    monkeypatch.delitem(sys.modules, "requests")
    assert restore_response(StoredResponse(library, 500, "", {})) is None
