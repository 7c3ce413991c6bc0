"""Uses the site as a visitor or an admin, and prints the results as one JSON object. `test_django.py` runs it."""

import json
import os
import sys

import django

os.environ.setdefault("DJANGO_SETTINGS_MODULE", "shop.settings")
django.setup()

from django.contrib.auth.models import Permission, User
from django.db import transaction
from django.test import Client
from shop.models import Video

from rota.contrib.django.models import Job

CONFIRMED = {"shown_at": "2999-01-01T00:00:00Z"}


def upload() -> dict[str, object]:
    """Uploads three videos: a good one, a broken one, and one whose transaction is rolled back."""
    client = Client()
    good = client.get("/upload/", {"path": "a.mp4"}).json()
    bad = client.get("/upload/", {"path": "broken.mp4"}).json()
    lost = client.get("/upload/", {"path": "c.mp4", "fail": "1"}).json()
    return {"good": good, "bad": bad, "lost": lost, "jobs": Job.objects.count(), "videos": Video.objects.count()}


def operate() -> dict[str, object]:
    """Opens the admin pages and tries the actions, as a read-only user and as an operator."""
    failed = Job.objects.get(state="failed")
    reader = User.objects.create_user("reader", password="x", is_staff=True)
    reader.user_permissions.add(Permission.objects.get(codename="view_job"))
    operator = User.objects.create_user("operator", password="x", is_staff=True)
    operator.user_permissions.add(*Permission.objects.filter(codename__in=["view_job", "operate_job"]))
    retry = {"action": "retry", "_selected_action": [str(failed.pk)]}
    found: dict[str, object] = {}
    client = Client()
    client.force_login(reader)
    found["list"] = client.get("/admin/rota/job/").content.decode()
    found["detail"] = client.get(f"/admin/rota/job/{failed.pk}/change/").content.decode()
    found["add"] = client.get("/admin/rota/job/add/").status_code
    client.post("/admin/rota/job/", retry)
    found["after reader"] = Job.objects.get(pk=failed.pk).state
    strict = Client(enforce_csrf_checks=True)
    strict.force_login(operator)
    found["foreign post"] = strict.post("/admin/rota/job/", retry).status_code
    client.force_login(operator)
    everything = retry | {"select_across": "1"}
    found["after all"] = client.post("/admin/rota/job/?state=failed", everything, follow=True).content.decode()
    found["after action"] = client.post("/admin/rota/job/", retry | CONFIRMED, follow=True).content.decode()
    found["after operator"] = Job.objects.get(pk=failed.pk).state
    client.post("/admin/rota/job/", {"action": "cancel", "_selected_action": [str(failed.pk)]})
    found["after cancel"] = Job.objects.get(pk=failed.pk).state
    return found


def pages() -> dict[str, object]:
    """Returns every admin page that shows the only job, whose fields may contain anything."""
    job = Job.objects.get()
    operator = User.objects.create_user("operator", password="x", is_staff=True)
    operator.user_permissions.add(*Permission.objects.filter(codename__in=["view_job", "operate_job"]))
    client = Client()
    client.force_login(operator)
    found = {
        "list": client.get("/admin/rota/job/"),
        "detail": client.get(f"/admin/rota/job/{job.pk}/change/"),
        "search": client.get("/admin/rota/job/", {"q": job.kind}),
        "nothing found": client.get("/admin/rota/job/", {"q": f"{job.kind}?"}),
        "after action": client.post(
            "/admin/rota/job/", {"action": "cancel", "_selected_action": [str(job.pk)]}, follow=True
        ),
    }
    return {name: page.content.decode() for name, page in found.items()}


def retry_all() -> list[str]:
    """Retries the cancelled jobs and then all, each in a transaction as with ATOMIC_REQUESTS. Returns the pages."""
    client = Client()
    client.force_login(User.objects.create_superuser("root"))
    form = {"action": "retry", "select_across": "1", "_selected_action": [str(Job.objects.first().pk)], **CONFIRMED}
    post = transaction.atomic(client.post)
    return [post(f"/admin/rota/job/?{query}", form, follow=True).content.decode() for query in ("state=cancelled", "")]


print(json.dumps({"retry_all": retry_all, "upload": upload, "operate": operate, "pages": pages}[sys.argv[1]]()))
