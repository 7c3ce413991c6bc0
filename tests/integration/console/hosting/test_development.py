"""The console of `rota dev`."""

import re
import signal
import socket

import pytest

from tests.integration.console.hosting.servers import client
from tests.integration.programs import ROTA, running


def dev(folder, *options, **environ):
    return running([*ROTA, "dev", *options], folder=folder, environ=environ)


@pytest.mark.ci
def test_the_link_logs_in_repeatedly_on_a_free_port_and_leaves_no_account(tmp_path, migrated_dsn, psql):
    with socket.create_server(("127.0.0.1", 0)) as taken:
        port = str(taken.getsockname()[1])
        # A deployed console's settings do not apply.
        settings = {"ROTA_CONSOLE_PORT": port, "ROTA_CONSOLE_CERT": "missing.pem", "ROTA_CONSOLE_PREFIX": "/rota"}
        with dev(tmp_path, "--dsn", migrated_dsn, **settings) as program:
            url, key = re.search(r"console: (http://127.0.0.1:\d+/)\?key=(\S+)", program.says("ROTA_DSN=")).groups()
            for _ in range(2):
                with client(url, follow_redirects=True) as browser:
                    assert browser.get("/", params={"key": "ü" + key}).url.path == "/login"
                    assert browser.get("/", params={"key": key}).url == url
                    for page in ("/", "/account", "/accounts", "/api/admin/jobs"):
                        assert browser.get(page, follow_redirects=False).status_code == 200, page
                    assert browser.post("/logout", data={"csrf": browser.cookies["rota_csrf"]}).url.path == "/login"
            assert psql(migrated_dsn, "SELECT count(*) FROM rota.console_accounts") == "0"
            program.signal(signal.SIGINT)
            assert (program.status(), program.err) == (0, "")

        with dev(tmp_path, "--dsn", migrated_dsn, "--console-port", port) as program:
            assert program.status() == 2
            assert "another program has this port" in program.err


def test_the_console_can_be_turned_off(tmp_path, migrated_dsn):
    with dev(tmp_path, "--dsn", migrated_dsn, "--no-console") as program:
        assert "console" not in program.says("ROTA_DSN=")
