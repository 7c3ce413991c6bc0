"""What every page and response says about the databases: the menu, the switcher, the replica, and warnings."""

from contextlib import suppress

from rota.console.database_names import base_of
from rota.console.io.call import Call, Visit
from rota.console.replica.status import notice_of
from rota.console.views import MENU, READ_ONLY, DatabaseLink, MenuItem
from rota.errors import DatabaseError
from rota.runners.monitor.io.status import RunnerStatus


async def note_used_pages(call: Call) -> None:
    """Records whether the request's database has exec servers or runners, so that `menu` needs no query."""
    used, settings = call.state.used_pages, call.app.settings
    if settings.exec_addresses:
        used.add("/slots")
    if "/runners" not in used and call.pool is not None:
        with suppress(DatabaseError):  # The page matters more than its menu.
            if await call.cached("uses runners", RunnerStatus(call.database, settings).in_use):
                used.add("/runners")


def menu(call: Call) -> list[MenuItem]:
    """Returns the menu without the optional items that no database uses, unless their page is open."""
    used = call.state.used_pages.union(*(state.used_pages for state in call.shown.values()))
    return [item for item in MENU if not item.optional or item.path in used or call.path.startswith(item.path)]


def switcher(visit: Visit) -> list[DatabaseLink]:
    """Returns the links to the same menu item on each database, or nothing if the page is the same for all."""
    item = next((item for item in MENU if f"{visit.path}/".startswith(f"{item.path}/")), MENU[0])
    is_shared = not visit.base and (item.shared or visit.path == "/account")
    if not visit.databases.named or not isinstance(visit, Call) or is_shared:
        return []
    # The filters of the job lists mean the same on every database.
    lists = ("/jobs", "/workflows")
    path = visit.here if visit.path in lists else item.path
    links = [DatabaseLink(None, visit.root_url(path if item.path in lists else "/"), not visit.base)]
    for name, state in visit.shown.items():
        base = base_of(name)
        links.append(DatabaseLink(name, visit.root_url(base + path), base == visit.base, state.problem is None))
    return links


def warnings(visit: Visit) -> list[str]:
    """Returns the notices at the top of a page. Replicas concern only the deployment's users."""
    if not isinstance(visit, Call):
        return []
    states = [visit.state] if visit.base else list(visit.shown.values()) or [visit.state]
    notices = [READ_ONLY if visit.read_only else None]
    if visit.user.tenant is None:
        notices += [notice_of(one.replica.status, one.name) for one in states if one.replica and not one.problem]
    return [notice for notice in notices if notice]


def headers(visit: Visit) -> dict[str, str]:
    """Returns the response headers that name the request's database and the status of its replica."""
    if not isinstance(visit, Call) or (visit.databases.named and not visit.base):
        return {}
    replica = visit.state.replica if visit.user.tenant is None else None
    values = {"Rota-Database": visit.state.name, "Rota-Replica": replica.status if replica else None}
    return {name: str(value) for name, value in values.items() if value}
