"""An exception in `raises` keeps its HTTP response in every run, and explains an attribute that it cannot keep."""

import threading

import httpx
import pytest
import requests

import rota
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
