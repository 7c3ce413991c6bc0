"""The `rota accounts` commands, and the lockout across two `rota console` processes."""

import collections
import contextlib
import os
import pty
import re
import subprocess
from concurrent.futures import ThreadPoolExecutor

import httpx
import pytest

from tests.integration.programs import ROTA, WAIT_S, clean_environment, run
from tests.integration.rota_calls import folder, refused, rota

pytestmark = pytest.mark.ci

__all__ = ["folder", "rota"]

PASSWORD = "crème brûlée"


def piped(rota, text, *args):
    return run([*ROTA, "accounts", *args], folder=rota.folder, environ={"ROTA_DSN": rota.dsn}, stdin=text)


@contextlib.contextmanager
def console(rota, name):
    """Runs `rota console`, and yields a client for it."""
    with rota.start("console", "--port", "0", name=name) as program:
        url = re.search(r"console at (\S+)", program.says("console at"))[1]
        with httpx.Client(base_url=url, timeout=WAIT_S, trust_env=False) as client:
            client.get("/login")
            yield client


def log_in(client, name, password):
    return client.post("/login", data={"csrf": client.cookies["rota_csrf"], "name": name, "password": password})


def test_two_servers_share_the_lockout_and_every_change_to_an_account(rota):
    assert piped(rota, f"\ufeff{PASSWORD}\r\n", "add", "Ops", "--role", "Operator").status == 0
    with console(rota, "one") as one, console(rota, "two") as two, ThreadPoolExecutor(24) as pool:
        for name in ("ops", "nobody"):
            guesses = pool.map(log_in, [one, two] * 12, [name] * 24, [f"guess {n}" for n in range(24)])
            assert collections.Counter(guess.status_code for guess in guesses) == {401: 5, 429: 19}
        assert [log_in(server, "ops", PASSWORD).status_code for server in (one, two)] == [429, 429]
        assert rota.json("accounts", "list")[0]["locked_until"]
        assert rota("accounts", "unlock", "OPS").out == "Unlocked ops.\n"
        session = {"Cookie": f"rota_session={log_in(one, 'ops', PASSWORD).cookies['rota_session']}"}
        token = {"Authorization": f"Bearer {rota('accounts', 'token', 'create', 'ops').out.strip()}"}

        def roles():
            return [two.get("/api/account", headers=headers).json().get("role") for headers in (session, token)]

        assert roles() == ["operator", "operator"]
        rota("accounts", "set", "ops", "--role", "viewer")
        assert roles() == ["viewer", "viewer"]
        assert piped(rota, "another password", "password", "ops").status == 0
        assert roles() == [None, "viewer"]
        assert two.get(rota("accounts", "link", "ops", "--url", str(two.base_url)).out.strip()).status_code == 303
        rota("accounts", "remove", "ops")
        assert roles() == [None, None] and two.get("/api/account").status_code == 401


def test_accounts_and_tokens_are_managed_and_audited(rota):
    assert "rota accounts add NAME --role admin" in rota("accounts", "list").out
    added = rota.json("accounts", "add", "ci", "--no-password", "--role", "operator", "--tenant", "acme", "--payloads")
    assert added.items() >= {"name": "ci", "tenant": "acme", "payloads": True, "has_password": False}.items()
    changed = rota("accounts", "set", "ci", "--all-tenants", "--no-payloads", "--subject", "42")
    assert changed.out == "Changed ci: operator for all tenants, may not see payloads.\n"
    assert re.search(r"ci +operator +\(all\) +no +single sign-on +never", rota("accounts", "list").out)
    assert rota.json("accounts", "list", "--tenant", "acme") == []

    created = rota.json("accounts", "token", "create", "ci", "--name", "deploy", "--role", "viewer", "--expires", "12h")
    assert created["secret"].startswith("rota_") and created["token"]["expires_at"] > created["token"]["created_at"]
    assert re.search(r"1 +ci +deploy +viewer", rota("accounts", "token", "list").out)
    assert rota("accounts", "token", "revoke", "1").out == "Revoked the token deploy of ci.\n"
    link = rota("accounts", "link", "ci", environ={"ROTA_CONSOLE_PREFIX": "/rota"}).out
    assert link.startswith("http://127.0.0.1:8770/rota/login/link?token=")

    actions = [entry["action"] for entry in rota.json("accounts", "audit")["entries"]]
    assert actions == ["create_login_link", "revoke_token", "create_token", "change_account", "add_account"]
    shown = rota("accounts", "audit", "--search", "Deploy", "--limit", "1").out
    assert "revoke_token" in shown and shown.endswith("For older entries, add: --before 6\n")


def test_bad_input_gets_one_line_that_names_the_cause(rota):
    rota("accounts", "add", "ci", "--no-password")
    cases = [
        (("add", "CI"), "is taken", 1),
        (("add", "a/b"), "Invalid name", 2),
        (("add", "new", "--role", "owner"), "Invalid role", 2),
        (("add", "new", "--sso", "--tenant", ""), "Invalid tenant", 2),
        (("add", "new"), "Standard input has no password", 2),
        (("set", "ci"), "Give what to change", 2),
        (("unlock", "c\udcff"), "There is no account named", 1),
        (("link", "ci", "--url", "example.com"), "Invalid --url", 2),
        (("token", "create", "ci", "--role", "admin"), "cannot grant the role admin", 1),
        (("token", "revoke", "7"), "no token with the ID 7", 1),
    ]
    for done, (_, words, status) in zip(rota.each(*(("accounts", *args) for args, *_ in cases)), cases, strict=True):
        refused(done, words, status=status)
    assert len(rota.json("accounts", "list")) == 1


@pytest.mark.parametrize(("again", "ending"), [(PASSWORD, "Added ops"), ("another", "The two passwords differ")])
def test_a_terminal_prompts_twice_and_does_not_echo(rota, again, ending):
    ours, theirs = pty.openpty()
    environ = clean_environment({"ROTA_DSN": rota.dsn})
    streams = {"stdin": theirs, "stdout": theirs, "stderr": theirs}
    with subprocess.Popen([*ROTA, "accounts", "add", "ops"], env=environ, start_new_session=True, **streams):
        os.close(theirs)
        with open(ours, "r+b", buffering=0) as terminal:
            shown = b""
            for prompt, answer in (("Password for ops: ", PASSWORD), ("Again: ", again), (ending, "")):
                while prompt.encode() not in shown:
                    shown += terminal.read(1024)
                if answer:
                    terminal.write(f"{answer}\n".encode())
    assert PASSWORD.encode() not in shown
    assert len(rota.json("accounts", "list")) == (again == PASSWORD)
