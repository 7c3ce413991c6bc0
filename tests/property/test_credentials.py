"""The secret scanner finds a credential anywhere in a JSON value, and lets realistic requests pass."""

import base64
import json
from pathlib import Path
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from rota.runners.gateway.secret_scan import NAMES, find_credential

OWN = ("the token of the internal API", "k" * 32)
HEX = st.text("0123456789abcdef", min_size=24, max_size=64)
UPPER = st.text("ABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789", min_size=16, max_size=16)
WORD = st.text("abcdefghijklmnopqrstuvwxyz0123456789", min_size=1, max_size=12)
TOKEN = st.text("abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789", min_size=30, max_size=50)


def b64(value: object) -> str:
    return base64.urlsafe_b64encode(json.dumps(value).encode()).decode().rstrip("=")


CREDENTIALS = st.one_of(
    st.sampled_from(OWN),
    st.builds("postgresql://{}:{}@{}/{}".format, WORD, WORD, WORD, WORD),
    st.builds("{}://{}/{}".format, st.sampled_from(["postgres", "mysql", "mongodb+srv", "rediss", "amqp"]), WORD, WORD),
    st.builds("https://{}:{}@{}.example/x".format, WORD, WORD, WORD),
    st.builds("{}{}".format, st.sampled_from(["AKIA", "ASIA"]), UPPER),
    st.builds("-----BEGIN {}-----\n{}\n".format, st.sampled_from(["PRIVATE KEY", "CERTIFICATE"]), TOKEN),
    st.builds(lambda org: f"{b64({'alg': 'HS256'})}.{b64({'orgId': org})}.{'s' * 43}", WORD),
    st.builds("Bearer {}".format, TOKEN),
    st.builds("Authorization: Basic {}".format, TOKEN),
    st.builds("rpool_{}".format, TOKEN),
    st.builds("sk-proj-{}1{}".format, HEX, TOKEN),
    st.builds("sk_live_1{}".format, HEX),
    st.builds("ghp_{}".format, TOKEN),
    st.builds("hf_{}".format, TOKEN),
    st.builds("xoxb-{}".format, TOKEN),
    st.builds("https://s3.example/b/k?X-Amz-Signature={}".format, HEX),
    st.builds("password={}{}".format, HEX, WORD),
)
"""Built from the real formats of these credentials, independently of the scanner's patterns."""

LEAVES = st.one_of(st.none(), st.booleans(), st.integers(), st.floats(allow_nan=False), st.text(max_size=10))
JSON = st.recursive(
    LEAVES,
    lambda inner: st.lists(inner, max_size=3) | st.dictionaries(st.text("abcdef", max_size=4), inner, max_size=3),
    max_leaves=8,
)


def planted(value: Any, draw: Any, secret: str) -> Any:
    """Returns `value` with the secret inserted at a random position."""
    if isinstance(value, list):
        at = draw(st.integers(0, len(value)))
        deeper = at < len(value) and draw(st.booleans())
        return [*value[:at], planted(value[at], draw, secret) if deeper else secret, *value[at + deeper :]]
    if isinstance(value, dict):
        key = draw(st.sampled_from([*value, "more"]))
        if key in value and draw(st.booleans()):
            return value | {key: planted(value[key], draw, secret)}
        return value | ({secret: 1} if draw(st.booleans()) else {key: secret})
    return secret


@given(data=st.data(), spec=JSON, secret=CREDENTIALS, before=st.sampled_from(["", "x ", "\n", '"', "="]), after=WORD)
def test_a_credential_is_found_at_any_position(data: Any, spec: Any, secret: str, before: str, after: str) -> None:
    text = f"{before}{secret} {after}"
    value = planted(spec, data.draw, text)
    found = find_credential(value, own=OWN)
    assert found is not None
    # The finding does not reveal the secret.
    assert secret not in found.what


@given(secret=CREDENTIALS, extra=st.text(max_size=20))
def test_a_credential_is_found_in_base64_content_and_in_argv(secret: str, extra: str) -> None:
    content = base64.b64encode(f"{extra}\n{secret}\n".encode()).decode()
    assert find_credential({"path": "a", "content": content, "encoding": "base64"}, own=OWN)
    assert find_credential(
        {"op": "ffmpeg", "args": {"argv": ["-i", "a.mp4", "-metadata", f"comment={secret}"]}}, own=OWN
    )


@given(name=st.sampled_from(sorted(NAMES)), dash=st.sampled_from(["", "-", "_"]), value=WORD, spec=JSON)
def test_a_field_that_is_named_as_a_credential_is_refused(name: str, dash: str, value: str, spec: Any) -> None:
    written = name[:3].upper() + dash + name[3:]
    assert find_credential([spec, {"deep": {written: value}}])
    assert find_credential({written: ""}) is None and find_credential({written: 5}) is None


URL = "https://s3.example/bucket/runner-staging/j/1?X-Amz-Credential=AKIAABCDEFGHIJKLMNOP&X-Amz-Signature=0123"


def test_a_presigned_url_is_allowed_only_in_the_url_fields_of_an_op() -> None:
    for args in ({"url": URL}, {"putUrl": URL}, {"manifest": [{"path": "a", "url": URL}]}):
        assert find_credential({"op": "stage", "args": args}, urls=True) is None
        assert find_credential({"spec": args}) is not None
    assert find_credential({"args": {"argv": ["-i", URL]}}, urls=True) is not None
    # Even in those fields, a URL may not contain any other credential.
    for url in (URL.replace("//", "//user:word@"), f"{URL}&x=Bearer%20 Bearer {'a' * 30}", f"{URL}&t={OWN[1]}"):
        assert find_credential({"args": {"url": url}}, own=OWN, urls=True) is not None


@pytest.mark.parametrize("token", ["eyJhbGciOiJIUzUxMiJ9.eyJhY2Nlc3NLZXkiOiJ4In0.c2lnbmF0dXJl", "IQoJb3JpZ2luX2Vj1234"])
def test_a_presigned_url_may_contain_its_session_token(token: str) -> None:
    url = f"{URL}&X-Amz-Security-Token={token}"
    assert find_credential({"args": {"url": url}}, own=[token], urls=True) is None
    assert find_credential({"args": {"url": f"{url}&t={token}"}}, own=[token], urls=True) is not None
    assert find_credential({"args": {"path": url}}, own=[token], urls=True) is not None


def test_realistic_requests_pass() -> None:
    corpus = Path(__file__).parents[1] / "runners" / "argv-corpus.jsonl"
    lines = [json.loads(line) for line in corpus.read_text().splitlines()]
    for line in lines:
        args = {"argv": line["argv"]}
        assert line["expect"] == "reject" or find_credential({"args": args}, own=OWN, urls=True) is None, line
    for text in (
        "drawtext=text='Bearer of news':fontfile=a.ttf", "https://a.example/b?size=3", "sk-a-very-long-word-of-none",
        "task-list-of-the-seventh-day-1234567890123456789", "key = value", "concat:a.ts|b.ts", "http://[::1]:80/a@b",
        "rota.example:8760", "password", "env:", "AKIA", "the secret of the sea",
    ):  # fmt: skip
        assert find_credential({"spec": {"text": text}}, own=OWN) is None, text


def as_requests(text):
    """Returns requests with this text in a spec, in a composition's properties and in an overlay."""
    argvs = (
        [f"--props={json.dumps({'title': text, 'by': 'a@b.example'}, separators=(',', ':'))}"],
        ["-vf", f"drawtext=text='{text}':fontcolor=white@0.5"],
    )
    return [{"spec": {"title": text}}, *({"args": {"argv": argv}} for argv in argvs)]


@pytest.mark.ci
@pytest.mark.parametrize(
    "text",
    [
        "Prior Authorization: a guide", "Authorization: Basic principles", "Authorization: Key takeaways",
        "Authorization: Basic JavaScript", "Prior authorization: PA-2026-001234", "Authorization: OAuth2 explained",
        "Authorization: Bearer <token>", "Bearer YOUR_ACCESS_TOKEN_GOES_HERE", "Bearer responsibilities/obligations",
        "the role bearer (i.e. account)", "Password = freedom", "API_KEY=YOUR_KEY", "password=********",
        "Handles password reset requests", "Risk-Management Analyst", "(starts pk_test_)", "What is redis://?",
        "Connect to redis://localhost:6379", "postgres://user:password@localhost/db", "https://shop.example",
        "https://shop.example:8443", "https://shop.example/?signature=dish", "hf_interview_final_cut_v2.mp4",
        "npm_install_explained_part_1", "-----BEGIN TRANSMISSION-----",
    ],
)  # fmt: skip
def test_ordinary_text_passes(text: str) -> None:
    assert [find_credential(request) for request in as_requests(text)] == [None] * 3


@pytest.mark.ci
@pytest.mark.parametrize(
    "text",
    [
        "Authorization: Basic dXNlcjpwYXNz", "Proxy-Authorization: Bearer abc123xy", "authorization: " + "f0" * 16,
        'Authorization: Digest username="a"', "Authorization: Negotiate " + "YII1" * 8, "password=letmein",
        "password = hunter2", 'password="letmein"', '{"apiKey": "' + "f0" * 16 + '"}', "MY_API_KEY=" + "f0" * 16,
        "redis://:letmein@localhost", "postgres://localhost/db?password=x", "https://a:b@1.2.3.4/",
        "https://a.example/b?sig=" + "a%2B" * 10,
    ],
)  # fmt: skip
def test_a_value_in_text_is_refused(text: str) -> None:
    assert all(find_credential(request) for request in as_requests(text))


def test_only_a_field_with_an_everyday_name_may_hold_a_phrase() -> None:
    assert find_credential({"credentials": "MD, PhD", "secret": "Use cold butter"}) is None
    assert find_credential({"passphrase": "correct horse"}) and find_credential({"authorization": "Basic YTpi"})


def as_files(text):
    """Returns the `writeFile` requests for this text, in both encodings."""
    contents = {"utf8": text, "base64": base64.b64encode(text.encode()).decode()}
    return [{"op": "writeFile", "args": {"content": one, "encoding": name}} for name, one in contents.items()]


@pytest.mark.parametrize(
    "source",
    [
        'const [password, setPassword] = useState(""); const password = useState("")', "const apiKey = props.apiKey2",
        "<Input password={password1234567890} />", "API_KEY=YOUR_API_KEY_HERE", 'password = "correct horse"',
        "Authorization: required", "headers: { Authorization: `Bearer ${token}` }",
        "Bearer YOUR_ACCESS_TOKEN_GOES_HERE",
        "postgres://localhost/demo", "postgres://user:password@localhost/db", "`https://${user}:${secret}@host`",
        "process.env.npm_config_user_agent", "import { hf_inference_client_name } from 'x'", "`${url}?sig=${sig}`",
        "-----BEGIN CERTIFICATE-----\nMIIBszCCAVmgAwIB", 'text.startsWith("-----BEGIN PRIVATE KEY-----")',
        "data:image/png;base64,iVBORw0/AIza" + "Qk1" * 20,
    ],
)  # fmt: skip
def test_a_file_may_mention_credentials(source: str) -> None:
    assert [find_credential(request, own=OWN, urls=True) for request in as_files(source)] == [None, None]


@pytest.mark.ci
@pytest.mark.parametrize(
    "source",
    [
        OWN[1], "postgresql://shop:s3cret@db/shop", "postgresql://db/shop?user=a&password=x1", "AKIA" + "A1" * 8,
        "-----BEGIN RSA PRIVATE KEY-----\nMIIEowIBAAKC", r'"-----BEGIN PRIVATE KEY-----\nMIIEvQIBADAN"',
        "Bearer " + "a1" * 20, '"Authorization": "Basic dXNlcjpwYXNzd29yZA=="', 'const apiKey = "' + "f0" * 16 + '"',
        "OPENAI_API_KEY=" + "f0" * 16, "sk-proj-" + "a1" * 20, "ghp_" + "a" * 36, "npm_" + "a1" * 18,
        "xoxb-" + "1-a" * 9,
        "key: 'AIza" + "a" * 35 + "'", "https://s3.example/b/k?X-Amz-Signature=" + "f0" * 32, "rpool_" + "a" * 30,
    ],
)  # fmt: skip
def test_a_file_may_not_contain_the_value_of_a_credential(source: str) -> None:
    for request in as_files(f"// settings\n{source}\n"):
        assert find_credential(request, own=OWN, urls=True).where == "args.content"


@pytest.mark.parametrize(
    "text", ["a." * 10**6, "eyJ-" * 10**6, "sk-" * 10**6, "://" * 10**6, "bearer " * 10**5, "?&" * 10**6]
)
def test_long_adversarial_texts_do_not_stall_the_scan(text: str) -> None:
    value = {"content": text * (4_000_000 // len(text)) + "://"}
    assert find_credential(value) is None and find_credential({"args": value}) is None


def test_long_texts_and_expanding_letters_do_not_hide_a_credential() -> None:
    assert find_credential({"content": "İ" * 50_000 + " Bearer " + "a1" * 20})
    assert find_credential({"content": "x" * 50_000 + " Bearer " + "a1" * 20 + " y" * 50_000})
    assert find_credential({"content": "bearer " * 1000 + "Bearer " + "a1" * 20})


def test_deep_nesting_does_not_overflow_the_stack() -> None:
    value: Any = "AKIAABCDEFGHIJKLMNOP"
    for _ in range(20_000):
        value = [value]
    assert find_credential(value) is not None
