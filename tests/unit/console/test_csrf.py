"""Which forms and API calls count as forged by another website."""

import pytest

from rota.console.csrf import check_api_call, check_form
from rota.console.problems import Problem

HOST = {"host": "rota.example:8000"}
CROSS_SITE = {"sec-fetch-site": "cross-site"}


@pytest.mark.parametrize(
    "headers",
    [{}, {"sec-fetch-site": "same-origin"}, {"sec-fetch-site": "none"}, {**HOST, "origin": "https://proxy.example"}],
)
def test_a_form_that_repeats_the_cookie_is_accepted(headers):
    check_form(headers, cookie="tökén", field="tökén")


@pytest.mark.parametrize(
    ("headers", "cookie", "field", "reason"),
    [
        (CROSS_SITE, "a", "a", "another website"),
        ({"sec-fetch-site": "same-site"}, "a", "a", "another website"),
        ({}, "a", "b", "CSRF token"),
        ({}, "a", "é", "CSRF token"),
        ({}, "a", None, "CSRF token"),
        ({}, None, "a", "CSRF token"),
        ({}, "", "", "CSRF token"),
    ],
)
def test_a_form_from_another_site_or_without_the_token_is_refused(headers, cookie, field, reason):
    with pytest.raises(Problem, match=reason) as raised:
        check_form(headers, cookie=cookie, field=field)
    assert raised.value.status == 403


@pytest.mark.parametrize(
    "headers",
    [
        pytest.param({}, id="not a browser"),
        pytest.param({"origin": "https://rota.example:8000"}, id="own origin"),
        pytest.param({"sec-fetch-site": "same-origin", "origin": "https://proxy.example"}, id="behind a proxy"),
        pytest.param({**CROSS_SITE, "authorization": "Bearer rota_1", "cookie": "a=1"}, id="API token"),
        pytest.param({**CROSS_SITE, "authorization": "BEARER other"}, id="other token without a cookie"),
    ],
)
def test_an_api_call_that_no_other_website_can_have_caused_is_accepted(headers):
    check_api_call(HOST | headers)


@pytest.mark.parametrize(
    "headers",
    [
        pytest.param(CROSS_SITE, id="other site"),
        pytest.param({"sec-fetch-site": "same-site", "origin": "https://rota.example:8000"}, id="the site decides"),
        pytest.param({"origin": "https://rota.example:8001"}, id="other port"),
        pytest.param({"origin": "null"}, id="sandboxed page"),
        pytest.param({**CROSS_SITE, "authorization": "Bearer other", "cookie": "a=1"}, id="token of a gateway"),
        pytest.param({**CROSS_SITE, "authorization": "Basic YTpi"}, id="credentials that browsers add"),
    ],
)
def test_an_api_call_on_behalf_of_another_website_is_refused(headers):
    with pytest.raises(Problem, match="another website") as raised:
        check_api_call(HOST | headers)
    assert raised.value.status == 403
