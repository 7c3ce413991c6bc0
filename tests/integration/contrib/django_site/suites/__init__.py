"""Tests of the shop, as its developers would write them. `test_django_test_database.py` runs them."""
