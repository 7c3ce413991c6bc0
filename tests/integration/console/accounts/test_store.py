"""Accounts, sessions, tokens, the lockout and the audit log, on PostgreSQL and without pages."""

import asyncio
from urllib.parse import parse_qs, urlsplit

import argon2
import pytest
from starlette.requests import Request

from rota.console.access import User
from rota.console.accounts.errors import AccountError
from rota.console.accounts.io import audit, passwords, tokens
from rota.console.accounts.io.audit import AuditLog
from rota.console.accounts.io.authentication import authenticate
from rota.console.accounts.io.logins import Logins
from rota.console.accounts.io.sessions import Sessions
from rota.console.accounts.io.store import Accounts
from rota.console.accounts.io.tokens import Tokens
from rota.console.accounts.sso import ProviderUser
from rota.io.postgres.database import Database, Target
from rota.settings import Settings

PASSWORD = "correct horse"
ISSUER = "https://id.example.com"


@pytest.fixture
async def database(migrated_dsn):
    opened = Database(Target(migrated_dsn))
    yield opened
    await opened.stop()


@pytest.fixture
def accounts(database):
    return Accounts(database)


@pytest.fixture
def logins(database):
    return Logins(database, Settings(), address="192.0.2.1")


async def who(database, *, session=None, token=None, headers=()):
    sent = dict(headers)
    if session:
        sent["cookie"] = f"theme=dark; rota_session={session}"
    if token:
        sent["authorization"] = f"bearer  {token} "
    scope = {"type": "http", "headers": [(name.encode(), value.encode()) for name, value in sent.items()]}
    user = await authenticate(database, Request(scope))
    return user and (user.name, user.role, user.tenant, user.payloads)


async def refusal(call):
    with pytest.raises(AccountError) as caught:
        await call
    return caught.value.status, str(caught.value)


async def entries(database, **options):
    return (await AuditLog(database).read(**{"tenant": None, "limit": 100, **options})).entries


async def test_names_and_passwords_match_however_they_are_typed(database, accounts, logins):
    await accounts.add(" Zo\u00eb  Ops ", password="cr\u00e8me br\u00fbl\u00e9e\r\n", role=" Operator")
    session = await logins.with_password("\ufeffZOE\u0308 OPS", " cre\u0300me bru\u0302le\u0301e")
    assert await who(database, session=session) == ("zo\u00eb ops", "operator", None, False)
    assert (await refusal(logins.with_password("zo\u00eb ops", "CR\u00c8ME BR\u00dbL\u00c9E")))[0] == 401
    assert (await refusal(accounts.add("ZO\u00cb OPS")))[0] == 409


async def test_the_database_holds_no_secret(database, accounts, logins, migrated_dsn, psql):
    await accounts.add("ops", password=PASSWORD)
    await refusal(logins.with_password("typed-in-the-wrong-field", "x"))
    secrets = [
        PASSWORD,
        "typed-in-the-wrong-field",
        await logins.with_password("ops", PASSWORD),
        (await Tokens(database).create("ops", "deploy"))[1],
        (await Sessions(database).link("ops", "")).partition("=")[2],
    ]
    tables = (
        "console_accounts",
        "console_sessions",
        "console_links",
        "console_tokens",
        "auth_failures",
        "console_audit",
    )
    stored = " ".join(psql(migrated_dsn, f"SELECT t::text FROM rota.{table} t") for table in tables)
    assert "$argon2id$" in stored
    assert [secret for secret in secrets if secret in stored or secret.encode().hex() in stored] == []


@pytest.mark.parametrize("name", ["nobody", "no-password", "nul\x00\ud800", "x" * 100_000, ""], ids=range(5))
async def test_a_name_without_a_password_fails_and_locks_like_any_other(accounts, logins, monkeypatch, name):
    await accounts.add("ops", password=PASSWORD)
    await accounts.add("no-password")
    known = [await refusal(logins.with_password("ops", "wrong")) for _ in range(7)]
    hashed, real = [], passwords.Hasher.hash
    monkeypatch.setattr(passwords.Hasher, "hash", lambda self, password: hashed.append(1) or real(self, password))
    assert [await refusal(logins.with_password(name, "wrong\ud800")) for _ in range(7)] == known
    assert [status for status, _ in known] == [401] * 5 + [429] * 2
    assert len(hashed) == 5


async def test_a_lockout_refuses_the_right_password_until_it_ends(database, accounts, logins):
    await accounts.add("ops", password=PASSWORD)
    for end in (
        lambda: accounts.unlock("OPS"),
        lambda: database.fetch("UPDATE rota.auth_failures SET expires_at = now()"),
        lambda: accounts.set_password("ops", PASSWORD),
    ):
        for spelling in ("ops", "OPS", " Ops", "ops ", "\uff4fps"):
            assert (await refusal(logins.with_password(spelling, "wrong")))[0] == 401
        assert (await refusal(logins.with_password("ops", PASSWORD)))[0] == 429
        assert (await accounts.get("ops")).locked_until
        await end()
        assert not (await accounts.get("ops")).locked_until
        await refusal(logins.with_password("ops", "wrong"))
        assert await logins.with_password("ops", PASSWORD)
    assert [entry.outcome for entry in await entries(database)][:4] == ["ok", "failed", "refused", "locked"]


async def test_correct_logins_at_the_same_time_do_not_lock_their_account(accounts, logins):
    await accounts.add("ops", password=PASSWORD)
    assert len(set(await asyncio.gather(*(logins.with_password("ops", PASSWORD) for _ in range(20))))) == 20


async def test_a_flood_of_logins_is_refused_without_counting(accounts, logins, monkeypatch):
    monkeypatch.setattr(passwords, "WAITING_MAX", 1)
    await accounts.add("ops", password=PASSWORD)
    results = await asyncio.gather(*(refusal(logins.with_password("ops", "wrong")) for _ in range(10)))
    assert sum("busy" in message for _, message in results) == 7
    assert await logins.with_password("ops", PASSWORD)


async def test_an_outdated_hash_is_replaced_at_the_next_login(database, accounts, logins, monkeypatch):
    await accounts.add("ops", password=PASSWORD)
    monkeypatch.setattr(passwords, "_ARGON2", argon2.PasswordHasher(time_cost=2, memory_cost=8, parallelism=1))
    await logins.with_password("ops", PASSWORD)
    assert "t=2" in (await database.fetch("SELECT password_hash FROM rota.console_accounts"))[0][0]
    assert await logins.with_password("ops", PASSWORD)


async def test_a_password_that_changes_during_a_login_opens_no_session(accounts, logins, monkeypatch):
    await accounts.add("ops", password=PASSWORD)
    real = passwords.Hasher.verify

    async def verify_and_change(self, stored, password):
        await accounts.set_password("ops", "another password")
        return await real(self, stored, password)

    monkeypatch.setattr(passwords.Hasher, "verify", verify_and_change)
    assert (await refusal(logins.with_password("ops", PASSWORD)))[0] == 401


async def test_only_activity_extends_a_session_and_never_past_its_end(database, accounts):
    session = await Sessions(database).open(await accounts.add("ops"))

    async def version():
        return (await database.fetch("SELECT xmin::text FROM rota.console_sessions"))[0][0]

    async def idle_for(interval):
        await database.fetch(f"UPDATE rota.console_sessions SET used_at = used_at - interval '{interval}'")

    fresh = await version()
    assert await who(database, session=session) and await version() == fresh
    await idle_for("5 h")
    assert await who(database, session=session)
    await idle_for("5 h")
    assert await who(database, session=session, headers={"rota-live": "1"})
    await idle_for("5 h")
    assert not await who(database, session=session)
    assert not await who(database, session=session)
    await database.fetch("UPDATE rota.console_sessions SET used_at = now(), expires_at = now()")
    assert not await who(database, session=session)


async def test_changes_to_an_account_apply_to_its_sessions_at_once(database, accounts, logins):
    await accounts.add("ops", password=PASSWORD, role="admin", payloads=True)
    here, there = [await logins.with_password("ops", PASSWORD) for _ in range(2)]
    await accounts.change("ops", role="viewer", tenant="acme", payloads=False)
    assert await who(database, session=there) == ("ops", "viewer", "acme", False)
    assert (await refusal(logins.change_password("ops", current="wrong", new="a new one", session=here)))[0] == 400
    await logins.change_password("ops", current=PASSWORD, new="a new one", session=here)
    assert await who(database, session=here) and not await who(database, session=there)
    await accounts.remove("ops")
    await accounts.add("ops")
    assert not await who(database, session=here)


async def test_a_bad_token_does_not_fall_back_to_the_cookie_but_basic_authentication_does(database, accounts):
    session = await Sessions(database).open(await accounts.add("ops"))
    assert not await who(database, session=session, token="rota_wrong")
    assert not await who(database, token=session)
    assert await who(database, session=session, headers={"authorization": "Basic b3BzOm9wcw=="})


async def test_a_token_has_only_the_rights_that_it_and_its_account_both_have(database, accounts):
    await accounts.add("ops", role="operator", tenant="acme", payloads=True)
    store = Tokens(database)
    for more in ({"role": "admin"}, {"tenant": "globex"}):
        assert (await refusal(store.create("ops", "more", **more)))[0] == 403
    _, full = await store.create("ops", "full")
    _, narrow = await store.create("ops", "narrow", role="viewer", payloads=False)
    assert await who(database, token=narrow) == ("ops", "viewer", "acme", False)
    await accounts.change("ops", role="admin", tenant=None)
    assert await who(database, token=full) == ("ops", "operator", "acme", True)
    await accounts.change("ops", role="viewer", payloads=False)
    assert await who(database, token=full) == ("ops", "viewer", "acme", False)
    await accounts.change("ops", tenant="globex")
    assert not await who(database, token=full)


async def test_a_token_ends_when_it_expires_or_is_revoked(database, accounts, monkeypatch):
    monkeypatch.setattr(tokens, "TOKENS_MAX", 2)
    await accounts.add("ops", tenant="acme")
    store = Tokens(database)
    _, expiring = await store.create("ops", "expiring", valid_s=3600)
    token, secret = await store.create("ops", "lasting")
    assert (await refusal(store.create("ops", "third")))[0] == 409
    assert await who(database, token=expiring)
    await database.fetch("UPDATE rota.console_tokens SET expires_at = expires_at - interval '1 h'")
    assert not await who(database, token=expiring)
    assert [(found.expired, bool(found.used_at)) for found in await store.list("ops")] == [(False, False), (True, True)]
    for stranger in (User("other", "operator", "acme"), User("other", "admin", "globex")):
        assert (await refusal(Tokens(database, by=stranger).revoke(token.id)))[0] == 404
    await Tokens(database, by=User("other", "admin", "acme")).revoke(token.id)
    assert not await who(database, token=secret)


async def test_a_link_logs_in_once_and_not_after_it_has_expired(database, accounts, logins):
    await accounts.add("dev", role="admin", payloads=True)
    first, second = [await Sessions(database).link("dev", "http://127.0.0.1:8770/rota/") for _ in range(2)]
    assert first.startswith("http://127.0.0.1:8770/rota/login/link?token=")
    first, second = (parse_qs(urlsplit(link).query)["token"][0] for link in (first, second))
    results = await asyncio.gather(*(logins.with_link(first) for _ in range(4)), return_exceptions=True)
    (session,) = [result for result in results if not isinstance(result, AccountError)]
    assert await who(database, session=session) == ("dev", "admin", None, True)
    await database.fetch("UPDATE rota.console_links SET expires_at = now()")
    assert (await refusal(logins.with_link(second)))[0] == 401


async def test_a_login_prunes_expired_rows(database, accounts, logins):
    await accounts.add("ops", password=PASSWORD)
    await logins.with_password("ops", PASSWORD)
    await refusal(logins.with_password("nobody", "wrong"))
    await Sessions(database).link("ops", "")
    await Tokens(database).create("ops", "old", valid_s=1)
    tables = ("console_sessions", "auth_failures", "console_links", "console_tokens")
    for table in tables:
        await database.fetch(f"UPDATE rota.{table} SET expires_at = now() - interval '31 days'")
    await Tokens(database).create("ops", "lasting")
    await logins.with_password("ops", PASSWORD)
    assert [len(await database.fetch(f"SELECT FROM rota.{table}")) for table in tables] == [1, 0, 0, 1]


async def test_an_admin_of_a_tenant_manages_only_its_accounts_and_grants_no_more_than_they_have(database, accounts):
    admin = await accounts.add("lead", password=PASSWORD, role="admin", tenant="acme")
    await accounts.add("reader", tenant="acme", payloads=True)
    await accounts.add("root", role="admin")
    await accounts.add("rival", tenant="globex")
    own = Accounts(database, by=admin.user)
    assert [account.name for account in await own.list()] == ["lead", "reader"]
    for name in ("root", "rival", "missing"):
        for call in (
            own.change(name, tenant="acme"),
            own.remove(name),
            own.unlock(name),
            own.set_password(name, PASSWORD),
        ):
            assert await refusal(call) == (404, f"There is no account named '{name}'.")
    for call in (
        own.add("new"),
        own.add("new", tenant="globex"),
        own.add("new", tenant="acme", payloads=True),
        own.change("lead", payloads=True),
        own.change("lead", tenant=None),
        own.change("reader", sso_subject="mine"),
        own.set_password("reader", PASSWORD),
    ):
        assert (await refusal(call))[0] == 403
    assert (await own.add("new+acme", role="admin", tenant="acme")).role == "admin"


@pytest.mark.parametrize("tenant", [None, "acme"])
async def test_the_last_admin_stays_even_if_two_remove_each_other(database, accounts, tenant):
    one, two = [await accounts.add(name, sso=True, role="admin", tenant=tenant) for name in ("one", "two")]
    await accounts.add("cannot-log-in", role="admin", tenant=tenant)
    await asyncio.gather(*(database.fetch("SELECT pg_sleep(0.05)") for _ in range(2)))  # Opens two connections.
    results = await asyncio.gather(
        Accounts(database, by=one.user).remove("two"),
        Accounts(database, by=two.user).remove("one"),
        return_exceptions=True,
    )
    assert [result.status for result in results if isinstance(result, AccountError)] == [409]
    (last,) = [account for account in await accounts.list() if account.sso]
    for change in ({"role": "operator"}, {"sso": False}):
        assert "last admin" in (await refusal(Accounts(database, by=last.user).change(last.name, **change)))[1]
    await accounts.remove(last.name)


async def test_single_sign_on_needs_a_prepared_account_and_then_follows_the_subject(database, accounts, logins):
    await accounts.add("ops@example.com", sso=True, role="operator", tenant="acme")
    await accounts.add("local@example.com", password=PASSWORD)
    await accounts.add("by subject", sso_subject="s3")
    assert (await refusal(accounts.add("twin", sso_subject="s3")))[0] == 409

    async def name_of(subject, email, *, verified=True, issuer=ISSUER):
        try:
            session = await logins.with_provider(ProviderUser(issuer, subject, email, verified))
        except AccountError:
            return None
        return (await who(database, session=session))[0]

    assert await name_of("s1", "ops@example.com", verified=False) is None
    assert await name_of("s1", "local@example.com") is None
    assert await name_of("s1", "Ops@Example.com") == "ops@example.com"
    assert await name_of("s1", "renamed@example.com") == "ops@example.com"
    assert await name_of("s2", "ops@example.com") is None
    assert await name_of("s1", "ops@example.com", issuer="https://other.example.com") is None
    assert await name_of("s3", None, verified=False) == "by subject"
    assert (await refusal(logins.change_password("by subject", current="", new=PASSWORD, session="")))[0] == 403
    await accounts.change("by subject", sso=False)
    assert await name_of("s3", None) is None
    assert len(await database.fetch("SELECT FROM rota.console_sessions")) == 2


async def test_the_audit_log_is_paged_scoped_and_searched_within_a_bound(database, monkeypatch):
    log = AuditLog(database)
    for number in range(12):
        user = User("ops", "admin", ["acme", "globex", None][number % 3])
        await log.record(user, "retry", details={"n": number, "kind": f"Mail{number}"}, outcome="ok", address=None)

    async def pages(**options):
        found, before = [], None
        while not found or before:
            page = await log.read(before=before, **options)
            found.append([entry.details["n"] for entry in page.entries])
            before = page.next
        return found

    assert await pages(tenant="acme", limit=2) == [[9, 6], [3, 0]]
    assert await pages(tenant=None, limit=5) == [[11, 10, 9, 8, 7], [6, 5, 4, 3, 2], [1, 0]]
    monkeypatch.setattr(audit, "SEARCH_ENTRIES_MAX", 5)
    assert await pages(tenant=None, search=" MAIL1", limit=2) == [[11, 10], [], [1]]
    assert await entries(database, search="\x00%") == []


async def test_a_new_entry_deletes_those_past_their_retention(database):
    async def record(action, **options):
        details = {"note": "a\x00\ud800", "ratio": float("nan")}
        await AuditLog(database, **options).record(
            User("ops", "admin", None), action, details=details, outcome="ok", address=None
        )

    await record("old")
    await database.fetch("UPDATE rota.console_audit SET at = at - interval '31 days'")
    await record("new")
    assert len(await entries(database)) == 2
    await record("newest", keep_days=30)
    assert [entry.action for entry in await entries(database)] == ["newest", "new"]
