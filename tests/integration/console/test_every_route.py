"""Who may use each operation and page, and what no response may contain. A new route needs a line in `samples.py`."""

import html
import itertools
import json
import re
from dataclasses import dataclass, replace
from urllib.parse import quote

import asyncpg
import pytest

from rota.console.io.main import _all_sections
from tests.integration.console.history import OTHER, OWN, PRIVATE
from tests.integration.console.samples import OPERATIONS, PAGES, Sample
from tests.integration.console.sites import PREFIX, Client
from tests.integration.console.snapshot import Snapshot
from tests.integration.console.world import (
    DEPLOYMENT,
    SECRET,
    Things,
    add_jobs,
    add_the_rest,
    finish_bulk_actions,
    quoting_app,
)
from tests.integration.contrib.django_project import run, shop, shop_template  # noqa: F401 - fixtures

ROLES = ("viewer", "operator", "admin")
WRITTEN_BY_ANY_REQUEST = {"console_audit", "console_sessions"}
BULK_TABLES = {"bulk_actions", "all_bulk_actions"}


@dataclass(frozen=True)
class Route:
    method: str
    path: str
    sample: Sample
    is_form: bool = False


DECLARED = [operation for section in _all_sections() for operation in section.operations]
SAMPLED = [(one, one.signature) for one in DECLARED if one.signature.name in OPERATIONS]
API = [Route(one.method, f"/api{one.path}", OPERATIONS[one.name]) for _, one in SAMPLED]
FORMS = [
    Route("POST", f"/actions/{one.name}", OPERATIONS[one.name], is_form=True)
    for operation, one in SAMPLED
    if operation.form_reply
]
PAGE_ROUTES = [Route("GET", path, sample) for path, sample in PAGES.items()]


@dataclass(frozen=True)
class Person:
    role: str
    tenant: str | None
    payloads: bool
    client: Client
    token: int

    def __str__(self):
        return f"{self.role} of {self.tenant or 'the deployment'}{' with payloads' * self.payloads}"

    @property
    def lacks_one_right(self) -> bool:
        return (self.role != "admin") + (self.tenant is not None) + (not self.payloads) == 1

    def may(self, sample: Sample) -> bool:
        has_role = ROLES.index(self.role) >= ROLES.index(sample.role)
        return has_role and (self.payloads or not sample.payloads) and not (sample.deployment and self.tenant)


class World:
    """Sends requests, and collects in `faults` what must not happen."""

    def __init__(self, site, owners: list[Things], people: list[Person], snapshot: Snapshot):
        self.site, self.people, self.snapshot = site, people, snapshot
        self.own, self.other, self.deployment = owners
        self.faults = []

    async def check(self, route: Route, *, everyone: bool) -> None:
        """Sends a route's sample as each user. Without `everyone`, only as those at the edges of its rights."""
        sample = route.sample
        allowed = [person for person in self.people if person.may(sample)]
        for person in self.people:
            if person not in allowed and (everyone or person.lacks_one_right):
                await self.send(route, person, self.own, expect={403})
        members = [person for person in allowed if person.tenant]
        if sample.params(self.other) != sample.params(self.own):
            for person in _edges(members) if everyone else members[-1:]:
                await self._send_for_others(route, person)
        if route.method != "GET":
            # A bulk action is stored even if it selects nothing.
            harmless = WRITTEN_BY_ANY_REQUEST | (BULK_TABLES if sample.selects else set())
            if changed := await self._undo() - harmless:
                self.faults.append(f"{route.method} {route.path} was refused, and changed {changed}")
        edges = _edges(allowed)
        for person in allowed if everyone else edges:
            things = replace(self.own, token=person.token)
            if route.is_form and person is not edges[-1]:
                # Every user gets the next page in the test of pages.
                await self.send(route, person, things, expect={200, 303}, follow=False)
            else:
                await self.send(route, person, things, expect={200})
            if route.method != "GET":
                await self._undo()

    async def _send_for_others(self, route: Route, person: Person) -> None:
        refused = {200, 403, 404} if route.sample.selects else {403, 404}
        await self.send(route, person, self.other, expect=refused)
        if route.method == "GET":
            # A tenant's user sees the jobs without a tenant, but none of their texts.
            await self.send(route, person, self.deployment, expect={200, 403, 404})
        elif not route.sample.creates:
            await self.send(route, person, self.deployment, expect=refused)

    async def _undo(self) -> set[str]:
        if await self.snapshot.is_written(*BULK_TABLES):
            await finish_bulk_actions(self.site.app)
        return await self.snapshot.restore()

    async def send(self, route: Route, person: Person, things: Things, *, expect: set[int], follow=True) -> None:
        params = {name: value for name, value in route.sample.params(things).items() if value is not None}
        response = await _request(person.client, route, dict(params), follow=follow)
        where = f"{route.method} {route.path} for {things.word}"
        if response.status_code not in expect or f"{PREFIX}/login" in response.headers.get("location", ""):
            self.faults.append(f"{where} as {person}: {response.status_code} {_summary(response)}")
        self.search(response, person, where, sent=json.dumps(params))

    def search(self, response, person: Person, where: str, *, sent: str = "") -> None:
        """Looks for what a user must not see. A response may repeat the words of its request."""
        words = [SECRET]
        if not person.payloads:
            words.append(PRIVATE)
        if person.tenant:
            words += [OTHER, DEPLOYMENT, *self.other.jobs.values(), *self.other.ids.values()]
        pattern = rf"(?:{'|'.join(words)})[\w.-]*(?<!\.)"
        text = "".join(f"{one.text} {one.headers}" for one in (*response.history, response))
        if found := set(re.findall(pattern, text)) - set(re.findall(pattern, sent)):
            self.faults.append(f"{where} shows {sorted(found)} to {person}")
        is_page = "html" in response.headers.get("content-type", "")
        if is_page and any(markup in response.text for markup in ("<img src=x", 'onerror="', " style=")):
            self.faults.append(f"{where} has unescaped markup")

    async def crawl(self, person: Person) -> str:
        """Gets every page, and every route of the tenant's jobs, and follows the links. Returns the texts."""
        jobs = [*self.own.jobs.values(), self.deployment.failed, self.deployment.blocked]
        paths = [route.path for route in (*API, *PAGE_ROUTES) if route.method == "GET"]
        pending = [path for path in PAGES if "{" not in path]
        pending += [path.format(id=job, number=1) for path in paths if "/jobs/{id}" in path for job in jobs]
        pending += [f"/jobs/new?copy={job}" for job in jobs]
        seen, tried = {}, {part for url in pending for part in _parts_of(PREFIX + url)}
        while pending:
            url = pending.pop()
            response = await person.client.get(url, follow_redirects=True)
            assert response.status_code < 500, url
            self.search(response, person, url)
            seen[url] = response.text
            for link in map(html.unescape, re.findall(r'<a [^>]*href="([^"#]+)', response.text)):
                assert link.startswith(PREFIX), f"{url} links to {link}"
                if untried := _parts_of(link) - tried:
                    tried |= untried
                    pending.append(link.removeprefix(PREFIX))
        return "".join(seen.values())


def _edges(people: list[Person]) -> list[Person]:
    """The first has the fewest rights, and the last sees the most of a tenant."""
    return people[:1] + people[1:][-1:]


async def _request(client: Client, route: Route, params: dict, *, follow=True):
    url = re.sub(r"{(\w+)}", lambda name: quote(str(params.pop(name[1]))), route.path)
    if route.is_form:
        fields = {name: json.dumps(value) if isinstance(value, dict) else value for name, value in params.items()}
        return await client.post(url, data={"csrf": client.cookies["rota_csrf"], **fields}, follow_redirects=follow)
    if route.method in ("GET", "DELETE"):
        return await client.request(route.method, url, params=params, follow_redirects=True)
    return await client.request(route.method, url, json=params)


def _summary(response) -> str:
    return " ".join(re.sub(r"<[^>]*>", " ", response.text.rpartition("<main")[2]).split())[:200]


def _parts_of(link) -> set[tuple[str, str]]:
    """Returns a link's path without ids, alone and with each parameter. Pages link to many combinations of these."""
    path, _, query = link.partition("?")
    return {(re.sub(r"[0-9a-f-]{16,}", "", path), name) for name in ("", *re.findall(r"([^&=]+)=[^&]*", query))}


@pytest.fixture
def app(migrated_dsn):
    return quoting_app(migrated_dsn)


@pytest.fixture
async def world(site, migrated_dsn):
    owners, people = await add_jobs(site.app), []
    for things in owners:
        await add_the_rest(site, things)
    for tenant, role, payloads in itertools.product((None, OWN), ROLES, (False, True)):
        client = await site.client(role, tenant=tenant, payloads=payloads)
        await client.get("/no-such-page")  # Sets the CSRF cookie.
        token = (await client.post("/api/tokens", json={"name": "own"})).json()["token"]["id"]
        people.append(Person(role, tenant, payloads, client, token))
    connection = await asyncpg.connect(migrated_dsn)
    try:
        yield World(site, owners, people, await Snapshot.take(connection))
    finally:
        await connection.close()


def test_every_route_has_a_sample():
    assert {one.signature.name for one in DECLARED} == set(OPERATIONS)
    assert {page.path for section in _all_sections() for page in section.pages} == set(PAGES)


async def test_each_operation_checks_the_users_rights_and_tenant(world):
    for route in API:
        await world.check(route, everyone=False)
    assert not world.faults, "\n".join(world.faults)


@pytest.mark.ci
@pytest.mark.parametrize("routes", [API, FORMS, PAGE_ROUTES], ids=["api", "forms", "pages"])
async def test_every_route_as_every_user(world, routes):
    anonymous = await world.site.anonymous()
    await anonymous.get("/login")
    for route in routes:
        response = await _request(anonymous, route, route.sample.params(world.own))
        assert response.status_code == 401 or response.url.path.endswith("/login"), route
    assert await world.snapshot.restore() <= WRITTEN_BY_ANY_REQUEST
    for route in routes:
        await world.check(route, everyone=True)
    assert not world.faults, "\n".join(world.faults)


@pytest.mark.ci
async def test_no_link_leads_to_what_a_user_must_not_see(world):
    admins = [one for one in world.people if one.role == "admin" and (one.payloads or one.tenant is None)]
    seen = {(one.tenant, one.payloads): await world.crawl(one) for one in admins}
    assert not world.faults, "\n".join(world.faults)
    # The words must be there for those who may see them, or else the search proves nothing.
    for word in (PRIVATE, OTHER, DEPLOYMENT, "(hidden)", "(hidden 1)", "&lt;img src=x"):
        assert seen[None, True].count(word) > 10, word
    assert seen[OWN, True].count(PRIVATE) > 10


@pytest.mark.ci
async def test_djangos_admin_neither_shows_nor_confirms_a_hidden_value(shop):  # noqa: F811
    app = quoting_app(shop)
    try:
        await add_jobs(app)
    finally:
        await app.stop()
    seen = json.loads(run(shop, "visit_hidden.py", f"{SECRET}-payload", ROTA_CONSOLE_HIDDEN_FIELDS="card"))
    assert [url for url, page in seen["pages"].items() if SECRET in page] == []
    for word in (PRIVATE, "(hidden)", "(hidden 1)"):
        assert sum(word in page for page in seen["pages"].values()) > 10, word
    assert seen["confirmed"] == [] and seen["sorted_by_error"] is False
