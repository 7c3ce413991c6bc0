"""The mask of a job that may quote the errors of other jobs."""

import json
from uuid import UUID

from rota.queue.admin.hidden_fields import HiddenFields, JobMask, PayloadMask
from rota.queue.admin.quoted_jobs import MaskedJob, with_sources
from rota.queue.admin.quotes import NOT_EXAMINED
from rota.queue.payloads.signatures import Signature

TASK = PayloadMask(HiddenFields(["card"]), Signature())
A, B, C = (UUID(int=number) for number in (1, 2, 3))


def job(*related, tenant=None, others=(), **payload):
    return MaskedJob(JobMask(TASK, json.dumps(payload), others), tenant, related)


def test_the_values_of_indirect_sources_are_masked_also_in_a_cycle():
    jobs = {A: job(B), B: job(C, A), C: job(card="4111")}
    assert with_sources(A, jobs).text("card 4111 declined") == "card (hidden) declined"


def test_a_source_that_is_deleted_or_has_lost_a_value_hides_every_text():
    for sources in ({}, {B: job(others=None)}):
        assert with_sources(A, {A: job(B), **sources}).text("declined") == NOT_EXAMINED


def test_a_payload_that_names_another_tenants_job_confirms_no_guess():
    report = {"job_id": str(B), "fingerprint": "f", "error": "4111 or 5500"}
    for tenant, error in (("acme", "(hidden) or 5500"), ("other", "(hidden)")):
        mask = with_sources(A, {A: job(tenant=tenant, **report), B: job(tenant="acme", card="4111")})
        assert json.loads(mask.payload(json.dumps(report))) == report | {"error": error}
