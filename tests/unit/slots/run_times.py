"""Run times for the tests of a broker whose order of grants must not depend on how long commands take."""

from rota.slots.runtimes import RunTimes


class NoRunTimes(RunTimes):
    """Measures nothing, and reserves no slot."""

    def observe(self, service, ended_by, duration_s):
        pass

    def closed(self, reserve, in_use):
        return frozenset()
