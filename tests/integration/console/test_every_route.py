"""Rules that hold for every page and operation, including those that are added later."""

import html
import re

import pytest

from tests.integration.console.history import OTHER, OWN, PRIVATE, fill, shop
from tests.integration.console.routes import GET_PATHS, SIGNATURES, filled_in
from tests.integration.console.sites import PREFIX

pytestmark = pytest.mark.ci

LINKS_PER_SHAPE = 2
"""How many links to follow among those that differ only in their values."""


@pytest.fixture
def app(migrated_dsn):
    return shop(migrated_dsn)


def shape_of(link):
    """Drops ids and values. The Overview links to every combination of its parameters, so only the first counts."""
    return re.sub(r"=[^&]*|[0-9a-f-]{16,}", "", re.sub(r"(/\?\w+).*", r"\1", link))


async def crawl(client, things, links_per_shape=LINKS_PER_SHAPE):
    """Gets every route with these values, and follows the pages' links. Returns the successful responses by URL."""
    pending = [url for path in GET_PATHS for url in filled_in(path, things)]
    found, shapes = {}, {}
    while pending:
        url = pending.pop()
        response = await client.get(url, follow_redirects=True)
        assert response.status_code < 500, url
        if response.status_code != 200:
            continue
        found[url] = response
        for link in map(html.unescape, re.findall(r'<a [^>]*href="([^"#]+)', response.text)):
            assert link.startswith(PREFIX), f"{url} links to {link}"
            followed = shapes.setdefault(shape_of(link), set())
            if link not in followed and len(followed) < links_per_shape:
                followed.add(link)
                pending.append(link.removeprefix(PREFIX))
    return found


def containing(responses, *texts):
    return {url: text for url, response in responses.items() for text in texts if text in response.text}


async def test_a_tenant_sees_and_changes_nothing_of_another(site):
    owned = await fill(site)
    own, other = owned[OWN], owned[OTHER]
    admin = await site.client(tenant=OWN)
    seen = await crawl(admin, own)
    assert len(containing(seen, OWN)) > 50
    assert containing(seen, OTHER, *other.ids, *other.fingerprints) == {}

    requests = [("GET", path) for path in GET_PATHS] + [(one.method, f"/api{one.path}") for one in SIGNATURES]
    answered = {
        (method, url)
        for method, path in set(requests)
        for url in (filled_in(path, other) if "{" in path else ())
        if (await admin.request(method, url)).status_code not in (400, 404)
    }
    assert answered == set()

    # Filters and forms that name the other tenant may repeat that name, but show nothing of it.
    named = {path: await admin.get(path, params={"tenant": OTHER}) for path in GET_PATHS if "{" not in path}
    assert containing(named, f"{OTHER} ", f"{OTHER}-", f"/{OTHER}", *other.ids, *other.fingerprints) == {}


async def test_payloads_need_their_right_and_text_is_escaped_everywhere(site):
    owned = await fill(site)
    entitled = await crawl(await site.client(), owned[OWN])
    pages = {url: response for url, response in entitled.items() if "html" in response.headers["content-type"]}
    assert len(containing(entitled, PRIVATE)) > 10 and containing(entitled, OTHER)
    assert len(containing(pages, "&lt;img src=x")) > 10
    assert containing(pages, "<img src=x", 'onerror="', " style=") == {}
    assert containing(await crawl(await site.client(payloads=False), owned[OWN]), PRIVATE) == {}


async def test_every_route_needs_a_login_and_a_viewer_changes_only_their_own_account(site):
    anonymous, viewer = await site.anonymous(), await site.client("viewer")
    assert {(await anonymous.get(path)).status_code for path in GET_PATHS} == {303, 401}
    allowed = set()
    for one in SIGNATURES:
        assert (await anonymous.request(one.method, f"/api{one.path}")).status_code == 401
        if one.method != "GET" and (await viewer.request(one.method, f"/api{one.path}")).status_code != 403:
            allowed.add(one.name)
    assert allowed == {"change_own_password", "create_token", "revoke_token"}
