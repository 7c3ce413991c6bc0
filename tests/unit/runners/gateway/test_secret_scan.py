"""Which texts count as credentials in a spec, in the URL of an op, and in the content of a file."""

import base64
import json

import pytest

from rota.runners.gateway.secret_scan import Finding, find_credential

OWN = ("the token of the internal API", "k" * 32)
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


def test_long_texts_and_expanding_letters_do_not_hide_a_credential() -> None:
    assert find_credential({"content": "İ" * 50_000 + " Bearer " + "a1" * 20})
    assert find_credential({"content": "x" * 50_000 + " Bearer " + "a1" * 20 + " y" * 50_000})
    assert find_credential({"content": "bearer " * 1000 + "Bearer " + "a1" * 20})


@pytest.mark.parametrize(("length", "found"), [(11, False), (12, True)])
def test_the_gateways_own_secret_is_found_only_if_it_is_long(length, found):
    assert bool(find_credential({"title": f"a{'k' * length}b"}, own=["k" * length])) is found


@pytest.mark.parametrize(
    ("value", "finding"),
    [
        ({"args": {"argv": ["-i", "AKIA" + "A1" * 8]}}, Finding("args.argv[1]", "an access key of AWS")),
        ({"spec": {OWN[1]: 1}}, Finding("spec", "a secret of this gateway")),
        ({"spec": {"API-Key": ["x"]}}, Finding("spec.API-Key[0]", "a field that is named as a credential")),
        ({"spec": {"key": "env:STORE_KEY"}}, Finding("spec.key", "a reference to a secret")),
        ({"spec": {"apiKey": "", "password": 5}}, None),
        ({"args": {"encoding": "base64", "content": "not base64 é"}}, None),
    ],
)
def test_a_finding_names_the_place_and_the_type_of_the_credential(value, finding):
    assert find_credential(value, own=OWN) == finding
