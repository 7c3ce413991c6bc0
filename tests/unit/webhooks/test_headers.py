"""A target's own request headers, whose values are secret."""

import pytest

from rota.errors import WebhookError
from rota.webhooks.headers import checked, without_values


def test_lines_and_mappings_give_the_same_headers():
    assert checked("A: b:c \r\n\r\n X-Y :z") == checked({"A": "b:c", "X-Y": " z"}) == {"A": "b:c", "X-Y": "z"}


@pytest.mark.parametrize(
    "given",
    [
        *({"A": f"s3cret{bad}B: c"} for bad in ("\r\n", "\n", "\r", "\0", "é")),
        *({name: "s3cret"} for name in ("", "a b", "a:", "a\n", 1, "Webhook-Signature", "webhook_id", " HOST")),
        *({name: "s3cret"} for name in ("Content-Length", "Transfer-Encoding", "Proxy-Authorization")),
        {"A": "s3cret\n"}, {"A": " "}, {"A": None}, {"A": "s3cret" * 2000}, {f"A{n}": "b" for n in range(21)},
        "s3cret", "Bearer s3cret", "A: s3cret\na: b", "A: b\rB: s3cret", ["A: s3cret"],
    ],
)  # fmt: skip
def test_bad_headers_are_refused_without_their_values(given):
    with pytest.raises(WebhookError) as raised:
        checked(given)
    assert raised.value.field == "headers" and "s3cret" not in str(raised.value)


def test_values_are_hidden_however_a_response_quotes_them():
    text = r'Bearer ab/cd12, ab/cd12, "ab\/cd12", v1, and Bearer ab/c'
    assert without_values(text, ["Bearer ab/cd12", "v1"]) == '(hidden), (hidden), "(hidden)", v1, and (hidden)'
