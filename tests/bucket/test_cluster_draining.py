"""Work that is running when all replicas get SIGTERM ends before the last stop, so the bucket has its writes."""

import time
from concurrent.futures import ThreadPoolExecutor

import httpx
import pytest

from quorate import Queue
from quorate.member.sharing.roster import FileRoster
from tests.bucket.shops import NEW, OLD, shops
from tests.support.waiting import T

__all__ = ["shops"]

pytestmark = [pytest.mark.linux, pytest.mark.extended, pytest.mark.contract("M27")]

GUNICORN = "-m gunicorn shop_app:wsgi --bind {host}:{port} --no-control-socket --config hooks.py --timeout 600"
SERVERS = {  # with the number of workers
    "uvicorn": ("-m uvicorn shop_app:wsgi --interface wsgi --lifespan off --host {host} --port {port}", 1),
    "gunicorn": (f"{GUNICORN} --workers 2", 2),
    "gunicorn, preload": (f"{GUNICORN} --workers 2 --preload", 2),
}
HOOKS = """
def post_worker_init(worker):
    from shop_app import member

    if worker.cfg.preload_app:
        member.start()
    member.wait_until_ready(600)
    open(f"ready-{worker.pid}", "w").close()
"""
WORK_S = {"request": 6.5, "job": 10}  # after SIGTERM; requests get 8 s, and jobs their grace period of 15 s


@pytest.mark.parametrize("work", ["request", "job"])
@pytest.mark.parametrize("server", SERVERS)
def test_work_of_one_process_finishes_although_all_others_are_idle(shops, server, work):
    command, workers = SERVERS[server]
    (shops.folder / "hooks.py").write_text(HOOKS)
    shops.create(server=command, QUORATE_ELECTION_TIMEOUT_MS="2000")
    if workers > 1:
        shops.until(lambda: len(list(shops.folder.glob("ready-*"))) == len(OLD) * workers)
    guest = shops.guest()
    jobs = Queue(guest, "slow", int)
    follower = min(set(OLD) - {shops.leader()})

    def busy():
        return {int(file.name.removeprefix("busy-")): file for file in shops.folder.glob("busy-*") if file.read_text()}

    with ThreadPoolExecutor() as threads:
        requests = []
        for count in range(1, 1 + workers * (len(OLD) if work == "job" else 1)):  # until each worker is busy
            if work == "job":
                jobs.put(count, timeout=T)
            else:
                url = f"http://{shops.hosts[follower]}:{shops.web_port}"
                requests.append(threads.submit(httpx.get, url, timeout=3 * T, trust_env=False))
            shops.until(lambda count=count: len(busy()) == count)
        files = busy()
        pids = sorted(files)
        owner = FileRoster(shops.folder / follower).last_owner().pid
        slowest = min((pid for pid in pids if files[pid].read_text() == follower), key=lambda pid: pid == owner)
        for pid in set(pids) - {slowest}:
            files[pid].unlink()
        shops.until(lambda: len(guest.calls.noted("slow", timeout=T)) == len(pids) - 1)

        shops.terminate(*OLD)
        time.sleep(WORK_S[work])
        files[slowest].unlink()

        assert all(request.result().status_code == 200 for request in requests), shops.logs()
    shops.wait_for_exit(*OLD)
    shops.start(*NEW)
    shops.ready(*NEW)
    assert sorted(guest.calls.noted("slow", timeout=T)) == pids
    assert jobs.length(timeout=T) == 0
