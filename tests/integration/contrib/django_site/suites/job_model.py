"""Queries of the model `Job` in the manual's words, and the admin's page for a job."""

from decimal import Decimal

from django.apps import apps
from django.contrib.auth.models import User
from django.core.exceptions import FieldError
from django.db import connection, models
from django.db.models import Case, Count, F, Max, Q, TextField, Value, When
from django.db.models.functions import Coalesce, Upper
from django.template import Context, Template
from django.test import TestCase, override_settings
from django.urls import path
from shop import urls
from shop.jobs import app

from rota.contrib.django.console import console_urls
from rota.contrib.django.models import Job
from rota.queue.payloads.signatures import Field, Signature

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


@app.task(queue="sms")
def notify(user=0, channel="sms", price: Decimal = Decimal(0)): ...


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
        self.assertEqual(Job.objects.get(task="moved").state, "running")
        self.assertEqual(Job.objects.values_list("state").get(task="moved"), ("running",))

    def test_an_unknown_state_is_refused(self):
        for condition in ({"state": "runing"}, {"state__in": ["queued", "Failed"]}, {"state__iexact": "x"}):
            with self.assertRaisesRegex(ValueError, "use queued, running"):
                Job.objects.filter(**condition)
        self.assertEqual(Job.objects.filter(state__iexact="QUEUED").count(), 3)
        self.client.force_login(User.objects.create_superuser("root"))
        self.assertEqual(self.client.get("/admin/rota/job/?state__exact=runing").status_code, 302)

    def test_a_task_stands_for_its_name(self):
        app.sync.enqueue(notify, {}, conn=connection)
        self.assertEqual(tasks(Job.objects.filter(task=notify)), ["notify"])
        self.assertEqual(tasks(Job.objects.filter(kind__in=iter([notify, "mail"]))), ["mail", "notify"])
        self.assertEqual(tasks(Job.objects.filter(task__in=[])), [])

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
        self.assertEqual(tasks(Job.objects.filter(queue="emails")), ["mail", "moved"])
        self.assertEqual(tasks(Job.objects.exclude(queue__startswith="e")), ["undeclared", "video"])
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


class Queues(WithJobs):
    def test_a_job_that_names_no_queue_is_in_those_of_its_task(self):
        jobs = Job.objects
        self.assertEqual(tasks(jobs.filter(queue__in=["media", "default"])), ["undeclared", "video"])
        self.assertEqual(tasks(jobs.exclude(queue="emails")), ["undeclared", "video"])
        self.assertEqual(tasks(jobs.filter(pk__in=jobs.filter(queue="heavy"))), ["video"])
        self.assertEqual(jobs.aggregate(n=Count("id", filter=Q(queue="emails"))), {"n": 2})

    def test_a_name_that_is_not_in_djangos_queues_is_taken_as_written(self):
        app.sync.enqueue("dotted", {}, queue="a.b", conn=connection)
        app.sync.enqueue("dashed", {}, queue="a-b", conn=connection)
        self.assertEqual(tasks(Job.objects.filter(queue="a.b")), ["dotted"])

    def test_the_project_knows_the_queue_before_a_worker_has_started(self):
        app.sync.enqueue(notify, {}, conn=connection)
        self.assertEqual(tasks(Job.objects.filter(queue="sms")), ["notify"])


class Arguments(WithJobs):
    def test_a_condition_on_the_json_is_refused_if_it_would_miss_jobs(self):
        signature = Signature(Field(fields={"user": Field()}), "celery", positions=("user",))
        execute("UPDATE rota.declared_kinds SET signature = %s WHERE kind = 'mail'", [signature.as_json()])
        app.sync.enqueue(notify, {"user": 7, "channel": "push"}, conn=connection)
        jobs = Job.objects
        for missing in (
            jobs.filter(payload__user=7),
            jobs.exclude(payload__user__gt=7),
            jobs.filter(payload__contains={"user": 7}),
            jobs.filter(Q(task="notify") | Q(payload__user=7)),
            jobs.filter(task="notify", payload__channel="sms"),
            jobs.filter(payload__channel__in=["sms", "push"]),
            jobs.filter(payload__price="9.9"),
        ):
            with self.assertRaisesRegex(FieldError, r"would miss jobs of .* app\.sync\.jobs\.list"):
                list(missing)
        for complete in (
            jobs.filter(payload__user=7).filter(task="notify"),
            jobs.filter(Q(task__in=["notify"], payload__user=7) | Q(task="other")),
            jobs.filter(payload__channel="push"),
            jobs.filter(payload__has_key="user"),
            jobs.filter(Q(payload__kwargs__user=7) | Q(task="notify")),
        ):
            self.assertEqual(tasks(complete), ["notify"])

    def test_the_admin_refuses_it(self):
        self.client.force_login(User.objects.create_superuser("root"))
        with self.assertLogs("django.security"):
            self.assertEqual(self.client.get("/admin/rota/job/?payload__user=7").status_code, 400)


class Relations(WithJobs):
    """The project has models `Task` and `Worker` that refer to jobs."""

    def model(self, name, /, **fields):
        job = models.ForeignKey(Job, models.DO_NOTHING, db_constraint=False)
        model = type(name, (models.Model,), {"__module__": "shop.models", "job": job, **fields})
        self.addCleanup(apps.clear_cache)
        self.addCleanup(apps.all_models["shop"].pop, name.lower())
        with connection.schema_editor() as editor:
            editor.create_model(model)
        return model

    def test_the_name_of_a_relation_is_not_translated(self):
        row = self.model("Task").objects.create(job=Job.objects.get(kind="video"))
        self.model("Worker", name=TextField(primary_key=True)).objects.create(name="ann", job=row.job)
        for condition in ({"task": row}, {"task": str(row.pk)}, {"task__isnull": False}, {"worker__pk": "ann"}):
            self.assertEqual(tasks(Job.objects.filter(**condition)), ["video"])
        self.assertEqual(Job.objects.aggregate(Count("task")), {"task__count": 1})
        for condition, fix in (({"task": "mail"}, "kind="), ({"worker__in": ["host:1"]}, "leased_by=")):
            with self.assertRaisesRegex(FieldError, fix):
                Job.objects.filter(**condition)

    def test_a_query_from_the_other_side_finds_the_state_and_refuses_the_queue(self):
        rows = self.model("Task").objects
        rows.create(job=Job.objects.get(kind="moved"))
        self.assertEqual(rows.filter(job__state="running").count(), 1)
        self.assertEqual(rows.filter(job__in=Job.objects.filter(queue="emails")).count(), 1)
        with self.assertRaisesRegex(FieldError, "job__in="):
            rows.filter(job__queue="emails").count()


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
