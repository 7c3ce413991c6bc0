"""Connection strings are parsed as libpq parses them, and no message shows a password."""

from urllib.parse import quote

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from psycopg import pq
from psycopg.conninfo import conninfo_to_dict, make_conninfo

from rota.formats import dsn
from rota.formats.dsn import DsnError, Host

AS_LIBPQ = [
    "postgresql://",
    "postgres://app@db",
    "postgresql://app:pw@db:6543/shop?sslmode=require&channel_binding=require",
    "postgresql://app:p?w#[1]+:x@db/shop",
    "postgresql://a%40b:p%2F%25@db/my%20shop",
    "postgresql://one:1,two,[::1]:3/shop?target_session_attrs=read-write",
    "postgresql://:6543/shop",
    "postgresql://%2Frun%2Fpg/shop",
    "postgresql://localhost/shop?host=/cloudsql/project:region:name",
    "postgresql:///shop?user=a@b&password=a+b#c",
    "postgresql://db/shop?options=-c%20search_path%3Da&connect_timeout=5&",
    "postgresql://db/shop?ssl=true",
    "postgresql://db/shop?requiressl=1",
    "host=db port=6543 dbname=shop",
    " host = db\n\tdbname = 'my shop'  password='it\\'s \\\\ ' user=a\\ b ",
    "password=a=b://c host='db'user=app",
]


@pytest.mark.parametrize("text", AS_LIBPQ)
def test_a_connection_string_has_the_parameters_that_libpq_finds(text):
    assert dsn.parse(text) == conninfo_to_dict(text)


@settings(derandomize=True, deadline=None, database=None)
@given(
    st.text(
        st.characters(exclude_categories=["Cs"], exclude_characters="\0") | st.sampled_from("'\\ @/:?%"), min_size=1
    )
)
def test_any_password_survives_both_forms_and_is_not_shown(password):
    for text in (
        make_conninfo(password=password, host="db", dbname="shop"),
        f"postgresql://app:{quote(password, safe='')}@db/shop",
        f"postgresql://db/shop?password={quote(password, safe='')}",
    ):
        assert dsn.parse(text)["password"] == password
        assert password in dsn.secrets_in(text)
        assert dsn.show(text) == "postgresql://db/shop"


def test_every_parameter_of_libpq_is_known_with_its_variable():
    theirs = {
        option.keyword.decode(): option.envvar and option.envvar.decode() for option in pq.Conninfo.get_defaults()
    }
    assert theirs.items() <= dsn.VARIABLES.items()


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("postgresql+psycopg://db/shop", {"host": "db", "dbname": "shop"}),
        ("postgresql+asyncpg://db?ssl=require&prepared_statement_cache_size=0", {"host": "db", "sslmode": "require"}),
        ("postgresql+psycopg2:///?host=a:1&host=b:2", {"host": "a:1,b:2"}),
        ('"postgis://db"\n', {"host": "db"}),
        ("postgresql://app:p@ss%zz@db", {"user": "app", "password": "p@ss%zz", "host": "db"}),
        ("postgresql://db?user=a@b", {"host": "db", "user": "a@b"}),
        ("postgresql://?options=-c+jit%3Doff&search_path=a", {"options": "-c jit=off", "search_path": "a"}),
    ],
)
def test_the_forms_of_other_python_libraries_are_accepted(text, expected):
    assert dsn.parse(text) == expected


def test_hosts_are_paired_with_their_ports_and_addresses():
    assert dsn.hosts_of({"host": "a,/run/pg,::1", "port": "1,,3"}) == [
        Host("a", 1, "a"),
        Host("/run/pg", 5432, "/run/pg"),
        Host("::1", 3, "::1"),
    ]
    assert dsn.hosts_of({"host": "a:1,b", "port": "2"}) == [Host("a", 1, "a"), Host("b", 2, "b")]
    assert dsn.hosts_of({"host": "a", "hostaddr": "192.0.2.1"}) == [Host("192.0.2.1", 5432, "a")]
    assert dsn.hosts_of({"host": "/run/pg", "hostaddr": "192.0.2.1"}) == [Host("/run/pg", 5432, "/run/pg")]
    assert [host.address for host in dsn.hosts_of({})] == list(dsn.DEFAULT_HOSTS)


@pytest.mark.parametrize(
    ("text", "reason"),
    [
        ("postgresql://app:hun/ter2@db/shop", "percent-encode"),
        ("postgresql://app:hunter2", "port"),
        ("postgresql://db/shop?password=hun&ter2", "percent-encode"),
        ("postgresql://app:hun%ffter2@db", "%25"),
        ("host=db password=hun ter2", "single quotes"),
        ("host=db password=hun ter2=x", "key number 3"),
        ("host=db password='hunter2", "close them"),
        ("host=db pasword=hunter2", "did you mean password"),
        ("host=a,b port=1,2,3 password=hunter2", "same number"),
        ("host=db sslmode=hunter2", "verify-full"),
        ("host=db connect_timeout=hunter2", "whole number"),
        ("host=db sslrootcert=system sslmode=require", "needs sslmode=verify-full"),
        ("mysql://app:hunter2@db", "use postgresql://"),
    ],
)
def test_an_invalid_connection_string_is_explained_without_its_password(text, reason):
    with pytest.raises(DsnError, match=reason) as caught:
        dsn.hosts_of(dsn.checked(dsn.parse(text)))
    for shown in (str(caught.value), dsn.show(text)):
        assert "hun" not in shown and "ter2" not in shown


OBEYED = [
    "application_name",
    "connect_timeout",
    "dbname",
    "fallback_application_name",
    "gsslib",
    "host",
    "hostaddr",
    "keepalives",
    "keepalives_count",
    "keepalives_idle",
    "keepalives_interval",
    "krbsrvname",
    "load_balance_hosts",
    "options",
    "passfile",
    "password",
    "password_function",
    "port",
    "service",
    "ssl_max_protocol_version",
    "ssl_min_protocol_version",
    "sslcert",
    "sslcrl",
    "sslcrldir",
    "sslkey",
    "sslkeylogfile",
    "sslmode",
    "sslnegotiation",
    "sslpassword",
    "sslrootcert",
    "sslsni",
    "target_session_attrs",
    "tcp_user_timeout",
    "user",
]
WITHOUT_EFFECT = ["client_encoding", "max_protocol_version", "sslcompression"]
VERIFYING = {"channel_binding": "require", "gssencmode": "require", "require_auth": "scram-sha-256"}
REFUSED = {
    **dict.fromkeys(["oauth_client_id", "oauth_client_secret", "oauth_issuer", "oauth_scope"], "hunter2"),
    **dict.fromkeys(["scram_client_key", "scram_server_key", "requirepeer"], "hunter2"),
    "gssdelegation": "1",
    "min_protocol_version": "3.2",
    "replication": "database",
    "sslcertmode": "require",
}


def test_each_parameter_is_obeyed_or_refused():
    assert sorted([*OBEYED, *WITHOUT_EFFECT, *VERIFYING, *REFUSED]) == sorted(dsn.VARIABLES)
    for key, value in REFUSED.items():
        with pytest.raises(DsnError, match=key) as caught:
            dsn.checked({key: value})
        assert "hunter2" not in str(caught.value)


@pytest.mark.parametrize(("key", "value"), VERIFYING.items())
def test_a_parameter_that_protects_the_password_verifies_the_server(key, value):
    for mode in {}, {"sslmode": "allow"}, {"sslmode": "require"}, {"sslmode": "verify-ca"}:
        assert dsn.checked({key: value, **mode})["sslmode"] == "verify-full"
    with pytest.raises(DsnError, match=f"{key}.*needs TLS"):
        dsn.checked({key: value, "sslmode": "disable"})
    with pytest.raises(DsnError, match="sslsni"):
        dsn.checked({key: value, "sslsni": "0"})


def test_values_that_demand_nothing_are_accepted():
    given = {"channel_binding": "prefer", "gssencmode": "disable", "sslsni": "0", "host": "db", "requirepeer": "pg"}
    assert dsn.checked(given) == {**given, "sslmode": "prefer"}


@pytest.mark.parametrize(
    ("given", "defaults", "mode"),
    [
        ({"sslrootcert": "ca.pem"}, {}, "verify-ca"),
        ({"sslrootcert": "system"}, {}, "verify-full"),
        ({"sslrootcert": "ca.pem"}, {"sslmode": "disable"}, "disable"),
        ({}, {"sslrootcert": "ca.pem"}, "prefer"),
    ],
)
def test_a_ca_file_in_the_string_is_used(given, defaults, mode):
    assert dsn.checked(dsn.merged(given, defaults))["sslmode"] == mode


def test_a_service_is_read_from_its_section_only():
    text = "# all\n[other]\nhost=a\nnonsense\n[shop]\n host=b\npassword=100%#=\n[last]\nport=1\n"
    assert dsn.parse_service(text, "shop") == {"host": "b", "password": "100%#="}
    assert dsn.parse_service(text, "sho") is None
    with pytest.raises(DsnError, match="line 4"):
        dsn.parse_service(text, "other")


def test_the_first_matching_line_of_a_password_file_wins():
    text = "#db:*:*:*:no\ndb:1:*:*:other port\ndb:*:shop:app:a\\:b\\\\\nlocalhost:*:*:*:local\n"
    assert dsn.find_password(text, Host("192.0.2.1", 5432, "db"), dbname="shop", user="app") == "a:b\\"
    assert dsn.find_password(text, Host("/run/pg", 5432, "/run/pg"), dbname="x", user="y") == "local"
    assert dsn.find_password(text, Host("db", 5432, "db"), dbname="shop", user="other") is None
