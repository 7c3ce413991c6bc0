"""What makes two calls between steps equal, and how their replies are stored."""

from uuid import UUID

from msgspec import structs

from rota.model.lease import Lease
from rota.queue.job import Enqueued, NewJob, open_key
from rota.queue.recorded_calls import (
    Enqueue,
    RecordedCall,
    Reply,
    Send,
    decode_reply,
    different_call,
    digest_of,
    encode_reply,
    for_later_record,
    has_keys,
)

ID = UUID(int=7)
JOB = NewJob("mail", '{"to": "ann", "text": "hi"}')


def digest(**changes):
    return digest_of(Enqueue("enqueue", [structs.replace(JOB, **changes)]))


def test_only_the_work_makes_a_call_different():
    assert digest(payload='{"text":"hi","to":"ann"}', delay_s=5, priority=3, trace="00-1") == digest()
    changes = {"kind": "fax", "payload": "{}", "tenant": "t", "dedupe": open_key("k"), "parent_id": ID, "after": (ID,)}
    assert digest() not in {digest(**{name: value}) for name, value in changes.items()}
    assert digest_of(Send("send", ID, ("chat", "1", None))) != digest_of(Send("send", ID, ("chat", "2", None)))


def test_a_signal_and_a_message_with_a_key_decide_for_themselves():
    assert has_keys(Send("signal", ID, ("go", "true")))
    assert has_keys(Send("send", ID, ("chat", "1", "key")))
    assert not has_keys(Send("send", ID, ("chat", "1", None)))
    assert not has_keys(Send("end_sleeps", ID, ("pause",)))


def test_a_reply_is_restored_and_only_a_new_job_proves_its_commit():
    reply = Reply([Enqueued(UUID(int=1), False), Enqueued(ID, True)], UUID(int=2))
    assert decode_reply(encode_reply(reply)) == reply
    enqueue, send = Enqueue("enqueue_many", [JOB, JOB]), Send("send", ID, ("chat", "1", None))
    assert for_later_record(enqueue, reply, is_uncommitted=False) == reply
    assert for_later_record(enqueue, reply, is_uncommitted=True).proof == ID
    assert for_later_record(enqueue, Reply(reply.jobs[:1]), is_uncommitted=True) is None
    assert for_later_record(send, Reply(), is_uncommitted=True) is None


def test_the_error_for_a_celery_task_names_its_cause():
    request = Enqueue("enqueue", [structs.replace(JOB, _execution_id="abc")])
    assert "new task ID" in str(different_call(request, RecordedCall(Lease(ID, 2), "pay", 0, "", 1)))
