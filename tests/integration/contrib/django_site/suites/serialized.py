"""Django restores its own tables before each of these tests, and flushes without post_migrate."""

from django.test import TransactionTestCase

from suites.everyday import use_every_table


class Serialized(TransactionTestCase):
    serialized_rollback = True

    def test_first(self):
        use_every_table(self)

    test_second = test_first
