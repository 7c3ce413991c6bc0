"""The JSON schema of a record describes `dict(record)`."""

import rota
from rota.queue.record_schema import record_schema


def test_the_fields_of_a_status_have_their_json_types():
    fields = record_schema(rota.JobStatus)["properties"]
    assert fields["id"] == {"type": "string", "format": "uuid"}
    assert fields["state"]["enum"] == [state.value for state in rota.State]
    assert fields["tries"] == {"type": "integer"}
    assert fields["progress"] == {"type": "object", "additionalProperties": True}
    assert fields["finished_at"] == {"anyOf": [{"type": "string", "format": "date-time"}, {"type": "null"}]}
    assert fields["result"] == {}


def test_a_nested_record_is_inline_and_has_no_private_field():
    enqueued = record_schema(rota.Enqueued)
    assert list(enqueued["properties"]) == enqueued["required"] == ["id", "created"]
    assert enqueued["description"] == "The result of enqueueing one job."
    assert record_schema(rota.EnqueuedBatch)["properties"]["jobs"] == {"type": "array", "items": enqueued}
