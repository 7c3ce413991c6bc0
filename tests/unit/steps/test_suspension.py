"""The exception that ends a run which has to wait."""

from rota.steps.suspension import Suspended, Suspension


def test_a_suspension_names_its_first_five_steps():
    suspension = Suspension(tuple("abcdef"))
    error = Suspended(suspension)
    assert (str(error), error.suspension) == ("The job waits at 'a', 'b', 'c', 'd', 'e'", suspension)
    assert not isinstance(error, Exception)
