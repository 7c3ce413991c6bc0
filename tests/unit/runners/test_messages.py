"""The rules of the message classes themselves: what their fields accept, and what `repr` shows."""

import msgspec
import pytest

from rota.runners import messages

JOB = "0197c7a0-0000-7000-8000-0000000000a1"
ERROR = messages.OpError("timeout", "Too slow.", True)


def test_repr_hides_a_secret_field_only_if_it_has_a_value():
    complete = messages.Complete(lease_epoch=1, job_token="secret", outcome="succeeded")
    assert repr(complete) == "Complete(lease_epoch=1, job_token=…, outcome='succeeded', result=None, metrics=None)"


def test_job_ids_are_read_in_lower_case():
    assert msgspec.convert({"jobId": JOB.upper(), "leaseEpoch": 1}, messages.Held).job_id == JOB
    assert msgspec.convert({"jobId": JOB.upper(), "ok": True}, messages.LeaseAnswer).job_id == JOB


@pytest.mark.parametrize(("ok", "result", "error"), [(True, None, ERROR), (False, {}, None), (False, {}, ERROR)])
def test_a_response_cannot_contradict_its_flag(ok, result, error):
    with pytest.raises(ValueError, match="`result` if `ok`"):
        messages.OpResponse(lease_epoch=1, job_token="t", op_id="a", ok=ok, result=result, error=error)


@pytest.mark.parametrize(
    ("kind", "valid", "invalid"),
    [
        (messages.Word, "", "a\n"),
        (messages.Word, "é" * 200, "é" * 201),
        (messages.Id, "a", ""),
        (messages.Id, "a b", "a\x7fb"),
        (messages.Uuid, JOB, JOB + "\n"),
        (messages.Md5, "a" * 22 + "==", "a" * 22 + "==\n"),
    ],
    ids=range(6),
)
def test_a_text_that_is_logged_or_stored_has_a_limit_and_no_control_character(kind, valid, invalid):
    assert msgspec.convert(valid, kind) == valid
    with pytest.raises(msgspec.ValidationError):
        msgspec.convert(invalid, kind)
