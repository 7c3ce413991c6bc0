"""Settings and exec.toml accept what people, editors and container platforms really write."""

import pytest

from rota.errors import SettingsError
from rota.runners.agent.io.identity import Identity, new_key, read_identity, write_identity
from rota.runners.handshake import credential_digest
from rota.settings import SECRET, Settings, load, secrets_of
from rota.settings.shared import shared_values
from rota.slots.server.config import read_exec_config

URL = "postgresql://app:hunter2@db/shop"
SERVICE = '[services.x]\ncommand = ["true"]\n'


@pytest.fixture
def loaded(tmp_path):
    return lambda **environ: load(folder=tmp_path, environ=environ)


def test_choices_ignore_case_and_whitespace(loaded):
    found = loaded(ROTA_LOG_LEVEL="INFO", ROTA_LOG_FORMAT=" Json\r", ROTA_POOLER="Transaction", ROTA_SCHEMA="jobs\n")
    assert found == Settings(log_level="info", log_format="json", pooler="transaction", schema="jobs")
    assert [loaded(ROTA_LOG_LEVEL=word).log_level for word in ("WARN", "CRITICAL")] == ["warning", "critical"]


def test_durations_and_sizes_are_converted_to_the_unit_of_the_setting(loaded):
    found = loaded(
        ROTA_LEASE_S="1h30m",
        ROTA_POLL_S="500ms",
        ROTA_KEEP_DAYS="36h",
        ROTA_GATEWAY_AUDIT_DAYS="2w",
        ROTA_RUNNER_MEMORY_MIB="512Mi",
        ROTA_RUNNER_QUOTA_MIB="2GB",
    )
    assert found == Settings(
        lease_s=5400, poll_s=0.5, keep_days=1.5, gateway_audit_days=14, runner_memory_mib=512, runner_quota_mib=1908
    )
    with pytest.raises(SettingsError, match=r"seconds from 0\.05 to 60"):
        loaded(ROTA_POLL_S="2m")


def test_a_blank_variable_is_unset_unless_that_turns_authentication_off(loaded):
    assert loaded(ROTA_DSN="", ROTA_LOG_LEVEL=" ", ROTA_METRICS_PORT="", ROTA_LIMIT_MAIL="") == Settings()
    for variable in ("ROTA_EXEC_TOKEN", "ROTA_METRICS_TOKEN"):
        with pytest.raises(SettingsError, match=f"{variable} is empty"):
            loaded(**{variable: "\n"})


def test_secrets_lose_their_trailing_newline_from_every_source(loaded, tmp_path):
    expected = Settings(**dict.fromkeys(SECRET, "s3cret"))
    assert loaded(**{f"ROTA_{name.upper()}": "\ufeffs3cret\r\n" for name in SECRET}) == expected
    assert Settings(**dict.fromkeys(SECRET, "s3cret\n")) == expected
    (tmp_path / "rota.toml").write_text("".join(f'{name} = """\ns3cret\n"""\n' for name in SECRET))
    assert loaded() == expected
    assert read_exec_config(f'[server]\ntoken = "s3cret\\n"\n{SERVICE}').server.token == "s3cret"
    assert credential_digest("s3cret\n") == credential_digest("s3cret")
    assert "s3cret" not in repr(expected)


@pytest.mark.parametrize(
    "service", ["rota", "rota-worker", "rota-gateway", "rota-metrics", "rota-runner", "rota-limit"]
)
def test_variables_of_kubernetes_and_docker_links_are_ignored(loaded, service):
    injected = {
        "SERVICE_HOST": "192.0.2.1",
        "SERVICE_PORT": "80",
        "SERVICE_PORT_HTTP_API": "80",
        "PORT": "tcp://192.0.2.1:80",
        "PORT_80_TCP": "tcp://192.0.2.1:80",
        "PORT_80_TCP_PROTO": "tcp",
        "PORT_80_TCP_PORT": "80",
        "PORT_53_UDP_ADDR": "192.0.2.1",
        "NAME": f"/web/{service}",
        "ENV_ROTA_DSN": URL,
    }
    prefix = service.upper().replace("-", "_")
    assert loaded(**{f"{prefix}_{name}": value for name, value in injected.items()}) == Settings()


def test_settings_that_resemble_those_variables_still_count(loaded):
    found = loaded(ROTA_GATEWAY_PORT="9000", ROTA_RUNNER_NAME="mac", ROTA_LIMIT_SYNC_ENV_VARS="2")
    assert found == Settings(gateway_port=9000, runner_name="mac", limits={"ROTA_LIMIT_SYNC_ENV_VARS": 2})
    with pytest.raises(SettingsError, match="Did you mean ROTA_METRICS_PORT"):
        loaded(ROTA_METRIC_PORT="9000")


def test_the_database_is_rota_dsn_then_database_url_then_the_pg_variables(loaded):
    assert loaded(ROTA_DSN="host=own", DATABASE_URL=URL, PGHOST="pg").require_dsn() == "host=own"
    assert loaded(ROTA_DSN="", DATABASE_URL=URL + "\n", PGHOST="pg").require_dsn() == URL
    assert loaded(PGHOST="pg").require_dsn() == "postgresql://"
    assert loaded(DATABASE_URL="mysql://db", PGSERVICE="shop").require_dsn() == "postgresql://"
    with pytest.raises(SettingsError, match="No database is set"):
        loaded(PGDATA="/data", PGSSLMODE="require").require_dsn()


def test_a_fallback_database_is_secret_and_does_not_count_as_a_setting(loaded):
    found = loaded(DATABASE_URL=URL)
    assert found.dsn is None and shared_values(found) == shared_values(Settings())
    assert "hunter2" in secrets_of(found) and "hunter2" not in repr(found)
    assert "hun ter" in secrets_of(Settings(dsn="host=db password='hun ter'"))


def test_the_url_of_another_database_system_fails_only_where_a_database_is_needed(loaded):
    found = loaded(DATABASE_URL="mysql://app:hunter2@db/shop")
    with pytest.raises(SettingsError, match="DATABASE_URL is not a PostgreSQL URL") as caught:
        found.require_dsn()
    assert "hunter2" not in str(caught.value)


@pytest.mark.parametrize("encoding", ["utf-8-sig", "utf-16", "utf-16-be"])
def test_files_give_the_same_result_in_any_unicode_encoding(loaded, tmp_path, encoding):
    (tmp_path / "rota.toml").write_text('runner_name = "Zoë"\nlease_s = "2m"\n', encoding, newline="\r\n")
    assert loaded() == Settings(runner_name="Zoë", lease_s=120)
    identity = Identity("wss://gateway", "device", "org", "Zoë", new_key()[0])
    path = write_identity(tmp_path, identity)
    path.write_text(path.read_text("utf-8"), encoding, newline="\r\n")
    assert read_identity(tmp_path) == identity


@pytest.mark.parametrize(
    ("text", "reason"),
    [
        ("role = " + "[" * 100_000 + "]" * 100_000, "limit of 32 levels"),
        ("#" * (17 << 20), "limit of 16 MiB"),
        ("limit = 0x" + "f" * 5000, "whole number from 0"),
        (f"limit = {[1] * 10_000}", "whole number from 0"),
        ("a" * 10_000 + " = 1", "Unknown setting"),
    ],
    ids=["depth", "size", "digits", "value", "name"],
)
def test_a_file_past_a_limit_gets_a_short_message(loaded, tmp_path, text, reason):
    (tmp_path / "rota.toml").write_text(text)
    with pytest.raises(SettingsError, match=reason) as caught:
        loaded()
    assert len(str(caught.value).replace(str(tmp_path), "")) < 200


def test_exec_toml_takes_durations_sizes_and_booleans():
    config = read_exec_config(
        '[server]\ndrain_s = "2m"\nfast_reserve = "No"\nfair_by = "Tenant"\nframe_bytes_max = "1.5Mi"\n'
        f'{SERVICE}timeout_s = "1h30m"\nstall_s = "off"\nmemory_max = "512Mi"\n'
    )
    server, limits = config.server, config.services["x"].limits
    assert (server.drain_s, server.fast_reserve, server.fair_by, server.frame_bytes_max) == (
        120,
        False,
        "tenant",
        3 << 19,
    )
    assert (limits.timeout_s, limits.stall_s, limits.memory_bytes_max) == (5400, None, 512 << 20)
    with pytest.raises(SettingsError, match="limit of 32 levels"):
        read_exec_config("a = " + "[" * 100_000)
