"""The tiers of tests, as a pytest plugin. CI runs `--tier fast`, `system` and `long`; the night runs `extended`.

Every test is in exactly one tier, the slowest one that these rules give it:

1. its folder or file, by `PATHS`; a path that is not listed is fast;
2. a marker: `system`, `long` or `extended`;
3. a fixture that starts MicroPython or a browser makes it a system test, and so does the marker `real_time`;
4. in a sweep, a test with a parameter `seed`, all seeds but the first are extended.

Without `--tier`, pytest runs all given tests.
"""

from pathlib import Path

import pytest

from tests.platforms import ON_WINDOWS, deselect

TESTS = Path(__file__).resolve().parent
TIERS = FAST, SYSTEM, LONG, EXTENDED = "fast", "system", "long", "extended"
SYSTEM_FIXTURES = {"micropython", "any_micropython", "browser"}
# The kernel schedules all containers as one group, so these tests starve each other if they run at the same time.
CONTAINERS = {"containers", "kubernetes", "machines_aws"}

# The most specific path wins. Slow tests start in this order, slowest first, so that the workers finish together.
PATHS = {
    # Whole deployments, other systems and versions, further fault runs, measurements, and the simulator's own tools.
    "machines_aws": EXTENDED,
    "kubernetes": EXTENDED,
    "containers/test_compose.py": EXTENDED,
    "containers/test_cluster.py": EXTENDED,
    "containers/test_service.py": EXTENDED,
    "patroni": EXTENDED,
    "wagtail": EXTENDED,
    "windows": EXTENDED,
    "upstream": EXTENDED,
    "versions": EXTENDED,
    "firmware": EXTENDED,
    "micro/test_load.py": EXTENDED,
    "faults/test_django_shop.py": EXTENDED,
    "faults/test_prefork.py": EXTENDED,
    "faults/test_cache_reads.py": EXTENDED,
    "faults/test_service.py": EXTENDED,
    "shell/test_lock_faults.py": EXTENDED,
    "faults/test_moving.py": EXTENDED,
    "faults/test_gateway.py": EXTENDED,
    "daemon/test_moving.py": EXTENDED,
    "bench": EXTENDED,
    "transport_sim/test_soak.py": EXTENDED,
    "transport_sim/histories/test_performance.py": EXTENDED,
    "mutations/test_mutations.py": EXTENDED,
    "transport_sim/explore/test_mutations.py": EXTENDED,
    "transport_sim/traces/test_shrinking.py": EXTENDED,
    # A short form of each real thing.
    "kubernetes/test_operations.py": LONG,
    "containers/test_image.py": LONG,
    "containers/test_networks.py": LONG,
    "terraform": LONG,
    "faults/test_faults.py": LONG,
    "upgrade": LONG,
    "transport_sim/test_many_seeds.py": LONG,
    "storage/test_kill.py": LONG,
    "daemon/test_joining.py": LONG,
    "daemon/test_key_rotation.py": LONG,
    "daemon/test_siege.py": LONG,
    "client/test_client_processes.py": LONG,
    "transport_zmq/test_processes.py": LONG,
    "client/test_watch_processes.py": LONG,
    # Simulations that are too slow for `make test`.
    "deploys": LONG,
    "lives": LONG,
    "transport_sim/traces/test_replaying.py": LONG,
    # Processes, sockets, boards, docs and packaging.
    "cluster/test_examples.py": SYSTEM,
    "cluster/test_gevent_settings.py": SYSTEM,
    "architecture/test_core_compiles_for_micropython.py": SYSTEM,
    "cli": SYSTEM,
    "client": SYSTEM,
    "containers": SYSTEM,
    "contract/test_boards.py": SYSTEM,
    "daemon": SYSTEM,
    "django_app": SYSTEM,
    "docs": SYSTEM,
    "docs/test_addresses.py": FAST,
    "faults": SYSTEM,
    "gateway": SYSTEM,
    "helm": SYSTEM,
    "member": SYSTEM,
    "micro": SYSTEM,
    "micropython": SYSTEM,
    "ops": SYSTEM,
    "packaging": SYSTEM,
    "shell": SYSTEM,
    "support/test_timeouts.py": SYSTEM,
    "api/test_package.py": SYSTEM,
    "transport_sim/explore/test_command.py": SYSTEM,
    "transport_sim/explore/test_walk.py": SYSTEM,
    "transport_sim/test_hash_seeds.py": SYSTEM,
    "transport_sim/test_pytest_plugin.py": SYSTEM,
    "transport_sim/test_workers.py": SYSTEM,
    "transport_zmq": SYSTEM,
    "windows/test_checkout.py": SYSTEM,
    # These need no socket.
    "cli/test_console.py": FAST,
    "transport_zmq/test_account.py": FAST,
    "transport_zmq/test_client_codec.py": FAST,
    "transport_zmq/test_codec.py": FAST,
    "transport_zmq/test_golden_frames.py": FAST,
    "transport_zmq/test_report_frames.py": FAST,
    "client/test_member_list.py": FAST,
    "transport_zmq/test_secret.py": FAST,
}


def listed_path(file):
    """Return the most specific entry of `PATHS` that covers a file, or None."""
    if not file.is_relative_to(TESTS):
        return None
    relative = file.relative_to(TESTS)
    return next((path.as_posix() for path in (relative, *relative.parents) if path.as_posix() in PATHS), None)


def listed_tier(file):
    return PATHS.get(listed_path(file), FAST)


def slowest(*tiers):
    """Return the slowest of some tiers. On Windows, system tests count as fast ones."""
    tier = max(tiers, key=TIERS.index)
    return FAST if ON_WINDOWS and tier == SYSTEM else tier


def tiers_of(items):
    """Yield the tier of each collected test."""
    listed = {file: listed_tier(file) for file in {item.path for item in items}}
    first_seeds = {}
    for item in items:
        tiers = [listed[item.path], *(marker.name for marker in item.iter_markers() if marker.name in TIERS)]
        if SYSTEM_FIXTURES.intersection(item.fixturenames) or item.get_closest_marker("real_time"):
            tiers.append(SYSTEM)
        parameters = item.callspec.params if hasattr(item, "callspec") else {}
        if "seed" in parameters:
            first_seed = first_seeds.setdefault((item.parent, item.originalname), parameters["seed"])
            if parameters["seed"] != first_seed:
                tiers.append(EXTENDED)
        yield slowest(*tiers)


def schedule(items):
    """Put slow tests in the order of `PATHS`, and into groups: one worker runs the tests of a group one by one."""
    order = [path for path, tier in PATHS.items() if tier in (LONG, EXTENDED)]
    items.sort(key=lambda item: order.index(path) if (path := listed_path(item.path)) in order else len(order))
    for item in items:
        file = item.path.relative_to(TESTS)
        if file.parts[0] in CONTAINERS:
            item.add_marker(pytest.mark.xdist_group("containers"))
        elif file.parts[0] != "mutations":  # the planted bugs would take one worker too long
            item.add_marker(pytest.mark.xdist_group(file.with_suffix("").as_posix()))


def pytest_addoption(parser):
    parser.addoption("--tier", choices=TIERS, help="run only the tests of this tier; see tests/tiers.py")


def pytest_ignore_collect(collection_path, config):
    """Do not even import the files of slower tiers."""
    tier = config.getoption("tier")
    if tier and collection_path.suffix == ".py":
        return TIERS.index(slowest(listed_tier(collection_path))) > TIERS.index(tier) or None
    return None


@pytest.hookimpl(tryfirst=True)  # before a shuffle or `-k` changes which seeds come first
def pytest_collection_modifyitems(config, items):
    if tier := config.getoption("tier"):
        tiers = dict(zip(items, tiers_of(items), strict=True))
        deselect(config, items, lambda item: tiers[item] != tier)
    if tier in (LONG, EXTENDED):
        schedule(items)


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(item):
    report = yield
    if report.skipped and not hasattr(report, "wasxfail") and item.config.getoption("tier") == FAST:
        report.outcome = "failed"
        report.longrepr = f"{report.longrepr[2]}\nA fast test must run everywhere: mark this one `system`."
    return report
