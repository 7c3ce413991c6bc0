"""Queries of the model `Job` in the manual's words, and the admin's page for a job."""

from django.contrib.auth.models import User
from django.db import connection
from django.db.models import Case, Count, F, Max, Q, TextField, Value, When
from django.db.models.functions import Coalesce, Upper
from django.template import Context, Template
from django.test import TestCase, override_settings
from django.urls import path
from shop import urls
from shop.jobs import app

from rota.contrib.django.console import console_urls
from rota.contrib.django.models import Job

JOBS = """
    INSERT INTO rota.declared_kinds VALUES ('mail', '{emails}', '{}'), ('video', '{heavy,media}', '{}');
    SELECT rota.enqueue('mail', '{}'), rota.enqueue('video', '{}'), rota.enqueue('undeclared', '{}');
    INSERT INTO rota.open_jobs (id, kind, payload, queue, state, leased_by, lease_until, lease_epoch, started_at)
    VALUES (gen_random_uuid(), 'moved', '{}', 'emails', 'leased', 'host:1', now(), 1, now())"""
FAILED = """
    WITH job AS (
        INSERT INTO rota.ended_jobs (id, run_after, created_at, finished_at, lease_epoch, priority, tries, state, place,
                                     kind, payload, result, progress, last_error)
        VALUES (gen_random_uuid(), now(), now(), now(), 2, 0, 2, 'failed', 'worker', 'charge', %(json)s, %(json)s,
                %(json)s, 'Declined') RETURNING id)
    INSERT INTO rota.tries (job_id, epoch, started_at, ended_at, holder, ended, error, traceback)
    SELECT id, n, now(), now(), 'host:1', 'retry', 'Declined', '<i>frame ' || n FROM job, generate_series(1, 2) AS n
    RETURNING job_id"""
WITHOUT_GRANTS = """
    CREATE ROLE job_reader; GRANT USAGE ON SCHEMA rota TO job_reader; GRANT SELECT ON rota.jobs TO job_reader;
    GRANT SELECT ON django_session, auth_user, django_content_type TO job_reader;
    SET LOCAL search_path = rota, public; SET LOCAL ROLE job_reader"""


class WithConsole:
    urlpatterns = (*urls.urlpatterns, path("ops", console_urls(app)))


def execute(sql, values=None):
    with connection.cursor() as cursor:
        cursor.execute(sql, values)
        return cursor.description and cursor.fetchone()[0]


def tasks(jobs):
    return sorted(job.kind for job in jobs)


class WithJobs(TestCase):
    @classmethod
    def setUpTestData(cls):
        execute(JOBS)


class ManualsWords(WithJobs):
    def test_task_and_worker_are_fields(self):
        jobs = Job.objects
        self.assertEqual(jobs.get(task="moved").worker, "host:1")
        self.assertEqual(jobs.get(worker__startswith="host").task, "moved")
        self.assertEqual(tasks(jobs.exclude(Q(task="mail") | ~Q(worker=None))), ["undeclared", "video"])
        self.assertEqual(jobs.order_by("-task").first().task, "video")
        self.assertEqual(jobs.order_by(F("task").desc()).distinct("task").count(), 4)
        self.assertEqual(jobs.filter(task="mail").values("task", "worker").get(), {"task": "mail", "worker": None})
        self.assertEqual(jobs.values_list("task", "state").get(task="mail"), ("mail", "queued"))
        self.assertEqual(jobs.values("task").annotate(n=Count("id")).order_by("task")[0], {"task": "mail", "n": 1})
        self.assertEqual(jobs.aggregate(last=Max(Upper("task"))), {"last": "VIDEO"})

    def test_a_result_without_a_name_gets_the_callers_word(self):
        self.assertEqual(Job.objects.aggregate(Count("task"), Count("kind")), {"task__count": 4, "kind__count": 4})
        self.assertEqual(Job.objects.values("state").annotate(Count("worker")).get(state="running")["worker__count"], 1)

    def test_a_synonym_in_a_condition_selects_no_further_column(self):
        self.assertEqual(list(Job.objects.filter(task="mail").values()), list(Job.objects.filter(kind="mail").values()))
        both = Job.objects.filter(task="mail").union(Job.objects.filter(kind="video")).order_by("-task")
        self.assertEqual([job.task for job in both], ["video", "mail"])

    def test_running_is_a_state(self):
        self.assertEqual(tasks(Job.objects.filter(state="running")), ["moved"])
        self.assertEqual(tasks(Job.objects.exclude(state__in=["running", "queued"])), [])
        for states in (map(str.strip, [" running"]), {"running": 1}, Job.objects.filter(task="moved").values("state")):
            self.assertEqual(tasks(Job.objects.filter(state__in=states)), ["moved"])
        self.assertEqual(Job.objects.aggregate(n=Count("id", filter=Q(state="running"))), {"n": 1})
        labelled = Job.objects.annotate(busy=Case(When(state="running", then=True), default=False))
        self.assertEqual(tasks(labelled.filter(busy=True)), ["moved"])

    def test_a_query_leaves_its_arguments_unchanged(self):
        """A project may apply the same condition to a model of its own."""
        condition, expression = Q(task="moved") & ~Q(state="running"), Upper("task")
        Job.objects.filter(condition).annotate(name=expression)
        self.assertEqual(condition, Q(task="moved") & ~Q(state="running"))
        self.assertEqual(expression.get_source_expressions(), [F("task")])

    def test_a_template_shows_the_manuals_words(self):
        template = Template("{{ job.task }} {{ job.get_state_display }}")
        self.assertEqual(
            [template.render(Context({"job": job})) for job in Job.objects.order_by("task")],
            ["mail queued", "moved running", "undeclared queued", "video queued"],
        )


class StoredValues(WithJobs):
    def test_the_stored_values_stay(self):
        self.assertEqual(Job.objects.get(state="leased").state, "leased")
        self.assertEqual(tasks(Job.objects.filter(queue=None)), ["mail", "undeclared", "video"])
        self.assertEqual(tasks(Job.objects.filter(queue="emails")), ["moved"])
        self.assertEqual(tasks(Job.objects.exclude(queue__startswith="e")), ["mail", "undeclared", "video"])
        self.assertFalse({"task", "worker"} & Job.objects.values()[:1].get().keys())

    def test_a_projects_own_names_win(self):
        own = Job.objects.annotate(one=Value(1), task=Upper("kind"), worker=F("task")).filter(task="MAIL")
        self.assertEqual((own.get().task, own.get().worker), ("MAIL", "MAIL"))
        self.assertEqual(own.values_list().get()[-3:], (1, "MAIL", "MAIL"))
        self.assertEqual(list(own.values("task").union(own.values("task")).order_by("task")), [{"task": "MAIL"}])
        extra = Job.objects.extra(select={"task": "-length(kind)"}).order_by("task")
        self.assertEqual(extra.values_list("task", flat=True)[0], -10)

    def test_a_projects_own_label_is_not_translated(self):
        label = Case(When(state="leased", then=Value("running", TextField())), default=Coalesce("last_error", "state"))
        self.assertEqual(tasks(Job.objects.annotate(label=label).filter(label="running")), ["moved"])
        self.assertEqual(Job.objects.values("id").annotate(state=label).filter(state="running").count(), 1)

    def test_a_role_that_may_only_read_jobs_needs_no_further_grant(self):
        self.client.force_login(User.objects.create_superuser("root"))
        failed = execute(FAILED, {"json": "{}"})
        execute(WITHOUT_GRANTS)
        self.assertContains(self.client.get(f"/admin/rota/job/{failed}/change/"), "Declined")


class AdminPage(TestCase):
    def setUp(self):
        self.client.force_login(User.objects.create_superuser("root"))

    def page(self, stored):
        self.job_id = execute(FAILED, {"json": stored})
        return self.client.get(f"/admin/rota/job/{self.job_id}/change/").content.decode()

    def test_it_starts_with_the_arguments_and_the_last_traceback_as_text(self):
        page = self.page('{"to": "<b>Zoë", "price": 0.10}')
        places = [page.index(text) for text in ("&lt;b&gt;Zoë", "&lt;i&gt;frame 2", "field-state")]
        self.assertEqual(places, sorted(places))
        self.assertIn("0.10", page)
        self.assertNotIn("frame 1", page)
        self.assertNotIn("console", page)

    @override_settings(ROOT_URLCONF=WithConsole)
    def test_it_links_to_a_mounted_console(self):
        page = self.page("{}")
        self.assertIn(f'href="/ops/jobs/{self.job_id}"', page)

    def test_it_shows_the_queue_of_the_jobs_task(self):
        execute("INSERT INTO rota.declared_kinds VALUES ('charge', '{billing}', '{}')")
        self.assertIn('<div class="readonly">billing</div>', self.page("{}"))
