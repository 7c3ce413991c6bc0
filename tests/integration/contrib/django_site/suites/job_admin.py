"""The admin's search, its actions and its link to the console."""

import html
import re
from unittest import mock

from django.contrib.admin.models import LogEntry
from django.contrib.auth.models import Group, Permission, User
from django.db import connection
from django.test import Client, TestCase, override_settings
from django.urls import path
from shop import urls
from shop.console_urls import by_group
from shop.jobs import app

from rota.contrib.django.console import console_urls, superusers
from rota.contrib.django.models import Job
from rota.queue.admin.hidden_fields import HiddenFields

LIST = "/admin/rota/job/"
FAILED = """
    INSERT INTO rota.ended_jobs (id, run_after, created_at, finished_at, lease_epoch, priority, tries, state, place,
                                 kind, tenant, payload, last_error)
    VALUES (gen_random_uuid(), now(), now(), now(), 1, 0, 1, 'failed', 'worker', %s, %s, %s, %s) RETURNING id"""


def execute(sql, *values):
    with connection.cursor() as cursor:
        cursor.execute(sql, values or None)
        return cursor.description and cursor.fetchone()[0]


def failed(kind="charge", *, tenant=None, payload="{}", error="Declined"):
    return execute(FAILED, kind, tenant, payload, error)


def state_of(job_id):
    return Job.objects.get(pk=job_id).state


def history():
    return {entry.object_id: entry.change_message for entry in LogEntry.objects.all()}


def text_of(response):
    return html.unescape(response.content.decode())


class AdminTest(TestCase):
    def setUp(self):
        self.user = self.log_in("view_job", "operate_job")

    def log_in(self, *permissions):
        user = User.objects.create_user("-".join(permissions), is_staff=True)
        user.user_permissions.add(*Permission.objects.filter(codename__in=permissions))
        self.client.force_login(user)
        return user

    def act(self, action, *ids, query="", **more):
        return self.client.post(
            LIST + query, {"action": action, "_selected_action": ids, "index": 0, **more}, follow=True
        )

    def confirm(self, page):
        fields = {}
        for name, value in re.findall(r'type="hidden" name="(\w+)" value="([^"]*)"', text_of(page)):
            fields.setdefault(name, []).append(value)
        return self.client.post(page.wsgi_request.get_full_path(), fields, follow=True)


class Search(AdminTest):
    def found(self, **query):
        return {job.pk for job in self.client.get(LIST, query).context["cl"].result_list}

    def test_a_task_is_found_without_its_module(self):
        kinds = ("shop.tasks.sync_crm", "eu:shop.tasks.sync_crm@slow", "sync_crm")
        wanted = [failed(kind) for kind in kinds]
        other = failed("shop.tasks.resync_crm", tenant="two words")
        self.assertEqual(self.found(q="sync_crm"), set(wanted))
        self.assertEqual(self.found(q="shop.tasks.sync_crm"), set(wanted[:2]))
        self.assertEqual(self.found(q='resync_crm "two words"'), {other})
        self.assertEqual(self.found(q=other), {other})
        for nothing in ("crm", "sync%", "sync_crm other", '"'):
            self.assertEqual(self.found(q=nothing), set())

    def test_an_error_is_found_by_plain_text_and_an_action_keeps_that_filter(self):
        busy, unpaid = failed(error="HTTP 503: 100% busy"), failed(error="HTTP 402")
        self.assertEqual(self.found(error="http"), {busy, unpaid})
        self.assertEqual(self.found(error="%", q="charge", state__exact="failed"), {busy})
        self.assertEqual(self.found(error="5_3"), set())
        self.assertEqual(self.found(error="HTTP 40 "), set())
        for invalid in ({"error": "\0"}, {"error": "a", "error_below": "b"}):
            self.assertEqual(self.client.get(LIST, invalid).status_code, 302)
        self.act("retry", unpaid, query="?error=503", select_across=1)
        self.assertEqual([state_of(busy), state_of(unpaid)], ["queued", "failed"])

    def test_a_search_by_error_is_bounded_and_continues(self):
        oldest, *newest = sorted(failed() for _ in range(3))
        with mock.patch("rota.queue.monitor.io.search.EXAMINED_MAX", 2):
            self.assertContains(self.client.get(LIST, {"error": "decl"}), f"error_below={newest[0]}")
            self.assertEqual(self.found(error="decl"), set(newest))
            self.assertEqual(self.found(error="decl", error_below=newest[0]), {oldest})

    def test_it_confirms_no_guess_of_a_hidden_value(self):
        job = failed(payload='{"pin": "s3cr3t-pin"}', error="Wrong s3cr3t-pin")
        with mock.patch("rota.contrib.django.admin_contents.hidden_fields", lambda: HiddenFields(["pin"])):
            self.assertEqual(self.found(error="wrong"), {job})
            self.assertEqual(self.found(error="s3cr"), set())


class Retry(AdminTest):
    def test_the_button_retries_once_and_the_history_records_it(self):
        job = failed()
        url = f"{LIST}{job}/retry/"
        self.assertContains(self.client.get(f"{LIST}{job}/change/"), url)
        page = self.client.post(url, follow=True)
        self.assertContains(page, "1 job was queued again.")
        self.assertNotContains(page, url)
        self.assertContains(self.client.post(url, follow=True), "The job is already queued.")
        self.assertEqual(LogEntry.objects.get().user, self.user)
        self.assertContains(self.client.get(f"{LIST}{job}/history/"), "Queued again.")

    def test_the_result_names_a_pause(self):
        job = failed()
        execute("INSERT INTO rota.pauses (scope, name, paused_by, paused_at) VALUES ('kind', 'charge', 'ann', now())")
        self.assertContains(self.act("retry", job), "It does not start during the pause of the task charge.")

    def test_it_needs_a_post_a_token_and_the_permission(self):
        job = failed()
        url = f"{LIST}{job}/retry/"
        strict = Client(enforce_csrf_checks=True)
        strict.force_login(self.user)
        self.assertEqual([self.client.get(url).status_code, strict.post(url).status_code], [405, 403])
        self.assertEqual(self.client.post(url, {"shown_at": "soon"}).status_code, 400)
        self.log_in("operate_job")
        self.assertEqual(self.client.post(url).status_code, 403)
        self.log_in("view_job")
        self.assertEqual(self.client.post(url).status_code, 403)
        self.assertNotContains(self.client.get(f"{LIST}{job}/change/"), url)
        self.assertEqual((state_of(job), history()), ("failed", {}))

    def test_the_notes_of_the_plan_come_first(self):
        job = failed()
        execute("UPDATE rota.ended_jobs SET progress = '{}'")
        execute(
            "INSERT INTO rota.tries (job_id, epoch, started_at, ended_at, holder, ended, undo_jobs)"
            " SELECT id, 1, now(), now(), 'host:1', 'failed', ARRAY[id] FROM rota.ended_jobs"
        )
        preview = self.act("retry", job, select_across=1)
        self.assertContains(preview, "1 will be skipped.")
        self.assertContains(preview, f"jobs retry {job} --restart")
        page = self.client.post(f"{LIST}{job}/retry/")
        self.assertContains(page, "which may undo its work")
        self.assertEqual(state_of(job), "failed")
        self.assertContains(self.confirm(page), "1 job was queued again.")


class Cancel(AdminTest):
    def test_dependents_are_named_before_and_counted_afterwards(self):
        job = execute("SELECT id FROM rota.enqueue('build', '{}')")
        dependent = execute("SELECT id FROM rota.enqueue_after(ARRAY[%s::uuid], 'deploy')", job)
        page = self.act("cancel", job)
        self.assertContains(page, f"1 dependent is cancelled too: {dependent} (deploy).")
        self.assertEqual(state_of(job), "queued")
        self.assertContains(self.confirm(page), "1 job was cancelled, and 1 dependent with it.")
        self.assertEqual(history().keys(), {str(job), str(dependent)})

    def test_a_new_dependent_needs_a_new_confirmation(self):
        job = execute("SELECT id FROM rota.enqueue('build', '{}')")
        add_dependent = "SELECT id FROM rota.enqueue_after(ARRAY[%s::uuid], 'deploy')"
        execute(add_dependent, job)
        page = self.act("cancel", job)
        later = execute(add_dependent, job)
        page = self.confirm(page)
        self.assertContains(page, "nothing was changed")
        self.assertContains(page, str(later))
        self.assertEqual(state_of(job), "queued")
        self.assertContains(self.confirm(page), "1 job was cancelled, and 2 dependents with it.")

    def test_a_filter_spares_the_next_run_of_a_schedule_and_later_jobs(self):
        job, run = [execute("SELECT id FROM rota.enqueue(%s, '{}')", kind) for kind in ("build", "report")]
        execute("UPDATE rota.open_jobs SET dedupe_key = 'pass:report', dedupe_scope = 'open' WHERE kind = 'report'")
        page = self.act("cancel", job, select_across=1)
        self.assertIn("This spares the next run of the schedule 'report'", text_of(page))
        later = execute("SELECT id FROM rota.enqueue('build', '{}')")
        execute("UPDATE rota.open_jobs SET created_at = clock_timestamp() WHERE id = %s", later)
        self.assertContains(self.confirm(page), "1 job was cancelled.")
        self.assertEqual([*map(state_of, (job, run, later))], ["cancelled", "queued", "queued"])
        self.assertIn("This skips the next run of the schedule 'report'", text_of(self.act("cancel", run)))


class ConsoleLink(AdminTest):
    def is_shown(self, job, **mount):
        class Mounted:
            urlpatterns = (*urls.urlpatterns, path("Aufträge/", console_urls(app, **mount)))

        with override_settings(ROOT_URLCONF=Mounted):
            return "Open in the console" in text_of(self.client.get(f"{LIST}{job}/change/"))

    def test_it_follows_the_rule_of_the_mount(self):
        own, foreign = failed(tenant="acme"), failed(tenant="globex")
        self.user.groups.add(Group.objects.create(name="acme"))
        self.assertFalse(self.is_shown(own, authenticate=superusers))
        self.assertTrue(self.is_shown(own, authenticate=superusers, accounts=True))
        self.assertTrue(self.is_shown(own, authenticate=by_group))
        self.assertFalse(self.is_shown(foreign, authenticate=by_group))
        self.client.force_login(User.objects.create_superuser("root"))
        self.assertTrue(self.is_shown(own, authenticate=superusers))
