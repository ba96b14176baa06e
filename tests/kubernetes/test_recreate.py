"""A Deployment without disks outlives all its pods, again and again, with the help of its bucket."""

import json
import secrets
from collections import Counter
from pathlib import Path

import pytest

from tests.kubernetes.cluster import CURL, REPOSITORY
from tests.kubernetes.example import Example
from tests.kubernetes.namespace import TIMEOUT
from tests.kubernetes.waiting import eventually

DEPLOYMENT = "deployment/tickets"
ROUNDS = 10
SALES_PER_ROUND = 20  # at least
CANNOT_CONNECT = 7  # an exit code of curl


class Office(Example):
    """`ticket_office.py` in the manifest of the manual.

    Attributes:
        sold: the price of each acknowledged order.
        in_doubt: the orders that may have reached a pod, but were not acknowledged.
    """

    NAME = "tickets"
    PAGE = "deploy.md"

    def __init__(self, namespace, tag, bucket):
        super().__init__(namespace, tag, bucket)
        self.sold = {}
        self.in_doubt = set()

    def write(self):
        order = secrets.token_hex(8)
        done = self.cluster.attempt(*CURL, "--fail", "--max-time", 30, "--request", "POST", f"{self.url}/{order}")
        if done.returncode == 0:
            self.sold[order] = int(done.stdout)
        elif done.returncode != CANNOT_CONNECT:
            self.in_doubt.add(order)

    def read(self, path):
        return json.loads(self.cluster.run(*CURL, "--fail-with-body", f"{self.url}/{path}"))

    def wait_for_sales(self, price):
        self.namespace.kubectl("rollout", "status", DEPLOYMENT, TIMEOUT)
        eventually(lambda: list(self.sold.values()).count(price) >= SALES_PER_ROUND, f"does release {price} sell")
        pods = self.namespace.get("pods", "--selector=app=tickets")["items"]
        assert [each["status"]["containerStatuses"][0]["restartCount"] for each in pods] == [0, 0, 0]


@pytest.mark.contract("M27", "M28")
def test_ten_rounds_of_recreate_or_a_scale_to_zero_lose_and_double_nothing(namespace, add_image, new_bucket, tmp_path):
    def release(price):
        source = Path(__file__).with_name("ticket_office.py").read_text(encoding="utf-8")
        (tmp_path / "tickets.py").write_text(source.replace("PRICE = 0", f"PRICE = {price}"), encoding="utf-8")
        return add_image(tmp_path / "tickets.py")

    office = Office(namespace, release(0), new_bucket())
    office.follow("A Deployment")
    office.use_recreate()

    with office.under_load(writers=2):
        office.wait_for_sales(0)
        for price in range(1, ROUNDS + 1):
            deploy = ("set", "image", DEPLOYMENT, f"tickets={REPOSITORY}:{release(price)}")
            if price % 2:
                namespace.kubectl(*deploy)
            else:
                namespace.kubectl("scale", DEPLOYMENT, "--replicas=0")
                eventually(lambda: not office.pods(), "have all pods gone")
                namespace.kubectl(*deploy)
                namespace.kubectl("scale", DEPLOYMENT, "--replicas=3")
            office.wait_for_sales(price)

    eventually(lambda: office.read("backlog") == 0, "are all jobs done")
    sales, deliveries = office.read("books")
    print(len(office.sold), "acknowledged orders, and", len(office.in_doubt), "in doubt")
    for orders in ([order for order, _ in sales], deliveries):
        assert [order for order, count in Counter(orders).items() if count > 1] == []
        assert set(orders) - office.in_doubt == office.sold.keys()
    assert office.sold.items() <= dict(sales).items()
