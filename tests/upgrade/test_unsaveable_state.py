"""A cluster whose log has left a value that cannot be saved names the field, and a remedy that works."""

from types import SimpleNamespace

import pytest

from quorate import CommandFailed
from quorate.raft.features import FEATURE_LEVEL
from quorate.typed.safety.notebook import Notebook
from tests.support.daemons import FAST, Daemon, free_ports, ready
from tests.support.waiting import until
from tests.upgrade.releases import PREVIOUS, PREVIOUS_LEVEL, TODAYS, released

pytestmark = pytest.mark.contract("T5")

FAULTY = """
from quorate import Machine, command, query

class Shop(Machine):
    total: int

    @command
    def pay(self, cents: int) -> int:
        self.total += cents * 7 / 8
        return round(self.total)

    @query
    def revenue(self) -> float:
        return self.total
"""
WIDENED = FAULTY.replace("total: int", "total: int | float = 0")
REPAIRING = f"""{FAULTY}
    @command
    def repair(self) -> None:
        self.total = int(self.total)
"""
NAMES_IT = "the field total of Shop holds a value that cannot be saved; before you correct the command"


def corrected(source):
    return source.replace("7 / 8", "7 // 8")


def recorded_outcomes(daemon):
    return Notebook(SimpleNamespace(read=(daemon.data / "results").read_bytes, replace=lambda _: None)).found


class Shops:
    """Daemons that run one release of the shop each."""

    def __init__(self, count, folder, closing):
        ports = [free_ports(3) for _ in range(count)]
        peers = ",".join(f"n{number}=127.0.0.1:{each[0]}" for number, each in enumerate(ports))
        options = (*FAST, "--machine", "shop:Shop")
        self.all = [closing(Daemon(f"n{number}", folder, each, peers, options)) for number, each in enumerate(ports)]
        self._folder = folder

    def start(self, daemon, source, program=TODAYS, options=()):
        if daemon.runs:
            assert daemon.stop() == 0
        checkout = self._folder / f"release-{hash(source)}"
        checkout.mkdir(exist_ok=True)
        (checkout / "shop.py").write_text(source, encoding="utf-8")
        daemon.log.write_text("")
        return daemon.start(options=options, **{**program.launch, "folder": checkout})

    def deploy(self, source):
        for daemon in self.all:
            ready(self.start(daemon, source))

    def client(self, source):
        names = {"__name__": "shop"}
        exec(source, names)
        return names["Shop"].client(",".join(daemon.client_address for daemon in self.all))

    def have(self, key, value):
        return all(daemon.status[key] == value for daemon in self.all)


@pytest.mark.parametrize(
    ("count", "is_upgrade", "remedy"),
    [
        pytest.param(1, False, REPAIRING, id="one, repaired"),
        pytest.param(1, True, WIDENED, id="one, widened", marks=pytest.mark.extended),
        pytest.param(3, True, REPAIRING, id="three, repaired", marks=pytest.mark.extended),
        pytest.param(3, False, WIDENED, id="three, widened", marks=pytest.mark.extended),
    ],
)
def test_corrected_release_is_refused_with_a_remedy_that_works(count, is_upgrade, remedy, tmp_path, closing):
    shops = Shops(count, tmp_path, closing)
    origin = (released(PREVIOUS),) if is_upgrade else (TODAYS, ("--feature-level", PREVIOUS_LEVEL))
    first = ready(*[shops.start(daemon, FAULTY, *origin) for daemon in shops.all])
    with shops.client(FAULTY) as shop:
        assert [shop.pay(100), shop.pay(100)] == [88, 175]
    # The upgrade is other code, so it makes no records of the payments. A follower of 0.4.0 may stop without its own.
    until(lambda: all(len(recorded_outcomes(daemon)) >= 2 for daemon in shops.all), "have all recorded the payments")

    shops.deploy(FAULTY)
    status = "status", "--json", "--cluster", "--endpoints", first.client_address  # any of them may lead
    until(lambda: NAMES_IT in TODAYS.run(*status), "does it say why")
    assert "total must be int, not float" in first.logged
    assert "only widens the annotation" in first.logged
    assert shops.have("feature_level", PREVIOUS_LEVEL)

    for daemon in shops.all:
        shops.start(daemon, corrected(FAULTY))
        until(lambda daemon=daemon: NAMES_IT in daemon.logged, "is the correction refused")
        if count > 1:
            until(lambda daemon=daemon: NAMES_IT in daemon.ask("/readyz")[1], "does it say why it is not ready")
    if count == 1:
        assert first.wait() != 0

    ready(*[shops.start(daemon, FAULTY) for daemon in shops.all])
    shops.deploy(remedy)
    if remedy is REPAIRING:
        with shops.client(remedy) as shop:
            shop.repair(timeout=60)
    until(lambda: all(list(daemon.data.rglob("*.snap")) for daemon in shops.all), "do snapshots succeed")
    until(lambda: shops.have("snapshot_failure", None) and shops.have("feature_level", FEATURE_LEVEL))
    if remedy is REPAIRING:
        with shops.client(remedy) as shop, pytest.raises(CommandFailed):
            shop.pay(100)

    shops.deploy(corrected(remedy))
    with shops.client(corrected(remedy)) as shop:
        assert shop.revenue() == 175
        assert shop.pay(100) == 175 + 87
        assert shop.revenue() == 175 + 87
