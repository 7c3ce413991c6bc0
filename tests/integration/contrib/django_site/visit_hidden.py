"""Prints the admin's pages of all jobs, and the ways in which it confirms the hidden value in the first argument."""

import json
import sys

import django

django.setup()

from django.contrib.auth.models import Permission, User
from django.test import Client
from django.test.utils import setup_test_environment

from rota.contrib.django.models import Job

LIST = "/admin/rota/job/"
LOOKUPS = (
    "q",
    "last_error__contains",
    "dedupe_key__endswith",
    "order_key__regex",
    "limit_key__icontains",
    "payload__user__card",
    "payload__icontains",
    "result__text__startswith",
    "progress__icontains",
)


def client_with(*permissions: str) -> Client:
    user = User.objects.create_user(permissions[-1], is_staff=True)
    user.user_permissions.add(*Permission.objects.filter(codename__in=permissions))
    client = Client()
    client.force_login(user)
    return client


def listed(**query: object) -> list[Job]:
    response = reader.get(LIST, query)
    return list(response.context["cl"].result_list) if response.status_code == 200 else []


setup_test_environment()
reader, operator = client_with("view_job"), client_with("view_job", "operate_job")
ids = [str(job.pk) for job in Job.objects.all()]
confirmed = [lookup for lookup in LOOKUPS if listed(**{lookup: sys.argv[1]})]
column = reader.get(LIST).context["cl"].list_display.index("last_error")
sorted_by_error = listed(o=column) != listed(o=f"-{column}")
urls = [LIST, *(f"{LIST}{job_id}/change/" for job_id in ids)]
pages = {url: reader.get(url) for url in urls}
for action in ("retry", "cancel"):
    pages[action] = operator.post(LIST, {"action": action, "_selected_action": ids}, follow=True)
pages |= {f"{job_id} history": reader.get(f"{LIST}{job_id}/history/") for job_id in ids}
texts = {url: page.content.decode() for url, page in pages.items()}
print(json.dumps({"pages": texts, "confirmed": confirmed, "sorted_by_error": sorted_by_error}))
