"""The tiers of tests, as a pytest plugin: `--tier fast`, `system`, `wine`, `long` or `extended`. CI omits the last.

Every test is in exactly one tier, the slowest one that these rules give it:

1. its folder or file, by `PATHS`; a path that is not listed is fast;
2. a marker: `system`, `long` or `extended`;
3. a fixture that starts MicroPython or a browser makes it a system test, and so does the marker `real_time`;
4. in a sweep, a test with a parameter `seed`, all seeds but the first are extended;
5. so are the `FURTHER_VARIANTS` of slow scenarios;
6. and so are slow tests with few `INPUTS`, unless they or their inputs have changed (`tests/recent.py`).

Without `--tier`, pytest runs all given tests, except those marked for another system: `linux`, `posix`, `windows`.
On Windows, the default paths are those in `tests/windows/share.txt`, and system tests count as fast ones.
"""

import os
import re
import sys
from pathlib import Path

import pytest

from tests.recent import has_changed

TESTS = Path(__file__).resolve().parent
TIERS = FAST, SYSTEM, WINE, LONG, EXTENDED = "fast", "system", "wine", "long", "extended"
ON_WINDOWS = sys.platform == "win32"
OTHER_SYSTEMS = {"linux": ["windows"], "win32": ["linux", "posix"]}.get(sys.platform, ["linux", "windows"])
PLANTED_BUGS = TESTS / "mutations" / "test_mutations.py"
SYSTEM_FIXTURES = {"micropython", "any_micropython", "browser"}
# The kernel schedules all containers as one group, so these tests starve each other if they run at the same time.
CONTAINERS = {"containers", "kubernetes", "machines_aws"}
# Long tests whose paths begin like this get the marker `background`: they start no process and wait for nothing.
BACKGROUND = (
    "crons/",
    "deploys/",
    "lives/",
    "raft/",
    "transport_sim/test_scenarios_",
    "transport_sim/test_simulation.py",
    "workers/",
)

# The most specific path wins. Slow tests start in this order, slowest first, so that the workers finish together.
PATHS = {
    # Whole deployments, further fault runs, measurements, and the slow tests of the simulator's own tools.
    "machines_aws": EXTENDED,
    "containers/test_compose.py": EXTENDED,
    "containers/test_cluster.py": EXTENDED,
    "containers/test_service.py": EXTENDED,
    "patroni": EXTENDED,
    "faults/test_service.py": EXTENDED,
    "shell/test_lock_faults.py": EXTENDED,
    "faults/test_moving.py": EXTENDED,
    "faults/test_gateway.py": EXTENDED,
    "daemon/test_moving.py": EXTENDED,
    "bench": EXTENDED,
    "transport_sim/histories/test_performance.py": EXTENDED,
    "transport_sim/explore/test_mutations.py": EXTENDED,
    "transport_sim/traces/test_shrinking.py": EXTENDED,
    # Infrastructure, faults on real processes, and planted bugs.
    "kubernetes": LONG,
    "containers/test_image.py": LONG,
    "containers/test_networks.py": LONG,
    "terraform": LONG,
    "faults/test_faults.py": LONG,
    "faults/test_prefork.py": LONG,
    "faults/test_django_shop.py": LONG,
    "upgrade": LONG,
    "upstream": LONG,
    "transport_sim/test_many_seeds.py": LONG,
    "mutations/test_mutations.py": LONG,
    "storage/test_kill.py": LONG,
    "daemon/test_joining.py": LONG,
    "daemon/test_key_rotation.py": LONG,
    "daemon/test_rolling_upgrade.py": LONG,
    "daemon/test_siege.py": LONG,
    "client/test_client_processes.py": LONG,
    "transport_zmq/test_processes.py": LONG,
    "client/test_watch_processes.py": LONG,
    # The wheel on Windows.
    "windows/test_tutorial.py": WINE,
    "windows/test_share.py": WINE,
    "windows": WINE,
    "windows/test_checkout.py": SYSTEM,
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
    "firmware": SYSTEM,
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
    "transport_sim/test_soak.py": SYSTEM,
    "transport_sim/test_workers.py": SYSTEM,
    "transport_zmq": SYSTEM,
    # These need no socket.
    "cli/test_console.py": FAST,
    "transport_zmq/test_client_codec.py": FAST,
    "transport_zmq/test_codec.py": FAST,
    "transport_zmq/test_golden_frames.py": FAST,
    "transport_zmq/test_report_frames.py": FAST,
    "client/test_member_list.py": FAST,
    "transport_zmq/test_secret.py": FAST,
}

# Patterns of test names. CI keeps at least one variant of each test, and one for each release that the test covers.
FURTHER_VARIANTS = {
    "cluster/test_faults.py": r"\[(3-usual|5-many) snapshots",
    "django_app/test_commands.py": r"\[(peers down|dev mode)\]",
    "django_app/test_isolation.py": r"\[(serial|spawn|2)\]",
    "django_app/test_servers.py": r"\[.*, |does_not_start\[(?!gunicorn)",
    "firmware/test_digest.py": r"\[(five|leases|witness|members)\]",
    "member/test_footprint.py": r"many_tasks.*\[leader\]",
    "micro/test_storm.py": r"\[(amd64-3|i386-4)\]",
    "micropython/test_digest.py": r"\[(amd64|webassembly)-(five|leases|witness|members)\]",
    "packaging/test_wheel_and_sdist.py": r"(simulation_runs|beside_own_modules|finds_the_plugin).*\[(sdist|git)\]",
    "transport_sim/test_scenarios_progress.py": r"(one_faulty_member|slow_disks_delay).*\[5-",
    "transport_sim/test_simulation.py": r"any_number_of_nodes.*\[[5-8]\]",
}

# By the beginning of a test's id. The test's own folder is an input too.
BOARDS = ("raft/", "micro/", "examples/boards/", "tests/micro/", "tests/micropython/")
PRODUCT = ("raft/", "actors/", "transport_zmq/", "micro/", "quorate/", "setup.cfg", "setup.py")
INPUTS = {
    "django_app/test_servers.py": (
        "quorate/django/",
        "quorate/member/",
        "quorate/queues/",
        "quorate/system/",
        "setup.cfg",
    ),
    "faults/test_django_shop.py": (
        "examples/django_shop/",
        "quorate/django/",
        "quorate/limits/",
        "quorate/member/",
        "quorate/queues/",
    ),
    "firmware/test_digest.py": BOARDS,
    "firmware/test_memory.py": BOARDS,
    "firmware/test_stack.py": BOARDS,
    "micro/test_flash.py::test_power_loss_at_any_flash_write": BOARDS,
    "micro/test_load.py": BOARDS,
    "nightly/test_nightly.py::test_night_": ("setup.cfg",),
    "terraform/test_modules.py::test_checkov": ("ops/terraform/",),
    "terraform/test_modules.py::test_module_passes": ("ops/terraform/",),
    "upgrade/": (
        *PRODUCT,
        "transport_sim/histories/",
        "tests/daemon/",
        "tests/member/",
        "tests/micro/",
        "tests/support/",
    ),
    "upstream/test_limits.py": ("quorate/limits/", "quorate/client/store/", "raft/machines/"),
    "upstream/test_tasks.py": ("quorate/django/", "quorate/queues/"),
    "upstream/test_cache.py": ("quorate/django/cache/", "quorate/member/", "quorate/client/", "raft/machines/"),
}


def is_unaffected(id):
    """Whether a test is listed in `INPUTS`, and none of them has changed."""
    for beginning, inputs in INPUTS.items():
        if id.startswith(f"tests/{beginning}"):
            folder = beginning.partition("/")[0]
            return not has_changed([f"tests/{folder}/", *inputs])
    return False


def listed_path(file):
    """Return the most specific entry of `PATHS` that covers a file, or None."""
    if not file.is_relative_to(TESTS):
        return None
    relative = file.relative_to(TESTS)
    return next((path.as_posix() for path in (relative, *relative.parents) if path.as_posix() in PATHS), None)


def group_of(file):
    """Return the group of a slow test: one worker runs all tests of a group, one after the other."""
    relative = file.relative_to(TESTS)
    return "containers" if relative.parts[0] in CONTAINERS else relative.with_suffix("").as_posix()


def on_this_system(tier):
    return FAST if ON_WINDOWS and tier == SYSTEM else tier


def windows_paths(name):
    """Return the paths in a list of tests that run on Windows too."""
    lines = (TESTS / "windows" / name).read_text(encoding="utf-8").splitlines()
    return [line for line in lines if line and not line.startswith("#")]


def tiers_of(items):
    """Yield the tier of each collected test."""
    paths = {file: PATHS.get(listed_path(file), FAST) for file in {item.path for item in items}}
    first_seeds = {}
    for item in items:
        tiers = [paths[item.path], *(marker.name for marker in item.iter_markers() if marker.name in TIERS)]
        if SYSTEM_FIXTURES.intersection(item.fixturenames) or item.get_closest_marker("real_time"):
            tiers.append(SYSTEM)
        parameters = item.callspec.params if hasattr(item, "callspec") else {}
        if "seed" in parameters:
            first_seed = first_seeds.setdefault((item.parent, item.originalname), parameters["seed"])
            if parameters["seed"] != first_seed:
                tiers.append(EXTENDED)
        variants = FURTHER_VARIANTS.get(item.nodeid.partition("::")[0].removeprefix("tests/"))
        if variants and re.search(variants, item.name):
            tiers.append(EXTENDED)
        if is_unaffected(item.nodeid):
            tiers.append(EXTENDED)
        yield on_this_system(max(tiers, key=TIERS.index))


def deselect(config, items, is_unwanted):
    config.hook.pytest_deselected(items=[item for item in items if is_unwanted(item)])
    items[:] = [item for item in items if not is_unwanted(item)]


def pytest_addoption(parser):
    parser.addoption("--tier", choices=TIERS, help="run only the tests of this tier; see tests/tiers.py")


def pytest_configure(config):
    if ON_WINDOWS and config.args_source is pytest.Config.ArgsSource.TESTPATHS:
        config.args = windows_paths("share.txt")


def pytest_ignore_collect(collection_path, config):
    """Do not even import the files of slower tiers."""
    tier = config.getoption("tier")
    if tier and collection_path.suffix == ".py":
        listed_tier = on_this_system(PATHS.get(listed_path(collection_path), FAST))
        return TIERS.index(listed_tier) > TIERS.index(tier) or None
    return None


@pytest.hookimpl(tryfirst=True)  # before a shuffle or `-k` changes which seeds come first
def pytest_collection_modifyitems(config, items):
    deselect(config, items, lambda item: any(map(item.get_closest_marker, OTHER_SYSTEMS)))
    tier = config.getoption("tier")
    if tier is None:
        return
    tiers = dict(zip(items, tiers_of(items), strict=True))
    deselect(config, items, lambda item: tiers[item] != tier)
    if tier in (WINE, LONG, EXTENDED):
        order = [path for path in PATHS if PATHS[path] in (WINE, LONG, EXTENDED)]
        items.sort(key=lambda item: order.index(path) if (path := listed_path(item.path)) in order else len(order))
        items.sort(key=lambda item: item.path == PLANTED_BUGS)  # many and short, so they even out the end
        for item in items:
            if item.path.relative_to(TESTS).as_posix().startswith(BACKGROUND):
                item.add_marker(pytest.mark.background)
            if item.path != PLANTED_BUGS and tier != WINE:  # they would take one worker too long
                item.add_marker(pytest.mark.xdist_group(group_of(item.path)))


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(item):
    report = yield
    if report.skipped and not hasattr(report, "wasxfail") and item.config.getoption("tier") == FAST:
        report.outcome = "failed"
        report.longrepr = f"{report.longrepr[2]}\nA fast test must run everywhere: mark this one `system`."
    return report


@pytest.hookimpl(optionalhook=True)
def pytest_xdist_auto_num_workers(config):
    """Fast tests compute, so they get a worker per core. The others mostly wait for processes."""
    return (os.cpu_count() or 1) * (1 if config.getoption("tier") == FAST else 3)
