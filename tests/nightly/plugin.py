"""A pytest plugin: `--journal=FILE` records each test's outcome, and leaves out those that have passed before."""

import pytest

from tests.nightly.journal import FAILED, PASSED, SKIPPED, Journal


def pytest_addoption(parser):
    parser.addoption("--journal", help="record outcomes in this file, and resume from it")


def pytest_configure(config):
    if hasattr(config, "workerinput"):
        passed = set(config.workerinput["passed"])
    else:
        journal = Journal(config.getoption("journal"))
        passed = journal.passed()
        config.pluginmanager.register(Recorder(journal))
    config.pluginmanager.register(Selector(passed))


class Selector:
    def __init__(self, passed):
        self._passed = passed

    @pytest.hookimpl(optionalhook=True)
    def pytest_configure_node(self, node):
        node.workerinput["passed"] = list(self._passed)  # a worker that replaces another must collect the same tests

    @pytest.hookimpl(trylast=True)  # after the tiers have seen every seed, and xdist has added its groups to the ids
    def pytest_collection_modifyitems(self, config, items):
        config.hook.pytest_deselected(items=[item for item in items if item.nodeid in self._passed])
        items[:] = [item for item in items if item.nodeid not in self._passed]

    def pytest_sessionfinish(self, session, exitstatus):
        if self._passed and exitstatus == pytest.ExitCode.NO_TESTS_COLLECTED:
            session.exitstatus = pytest.ExitCode.OK


class Recorder:
    def __init__(self, journal):
        self._journal = journal
        self._not_passed = set()

    def pytest_runtest_logreport(self, report):
        if report.failed:
            self._not_passed.add(report.nodeid)
            self._journal.add(report.nodeid, FAILED)
            print(f"\n{report.nodeid} failed:\n{report.longreprtext}", flush=True)  # pytest's report may be hours away
        elif report.skipped and not hasattr(report, "wasxfail"):
            self._not_passed.add(report.nodeid)
            self._journal.add(report.nodeid, SKIPPED, report.longrepr[2].removeprefix("Skipped: "))
        elif report.when == "teardown" and report.nodeid not in self._not_passed:
            self._journal.add(report.nodeid, PASSED)
