"""The life of examples/kubernetes/tickets.yaml, a Deployment without disks, with the commands of docs/deploy.md."""

import pytest

from tests.kubernetes.cluster import CURL
from tests.kubernetes.example import Example
from tests.kubernetes.namespace import TIMEOUT
from tests.kubernetes.waiting import eventually

DEPLOYMENT = "deployment/tickets"
SEATS = 3


class Tickets(Example):
    """The service in a namespace.

    Attributes:
        sold: the acknowledged numbers. A lost write repeats a number, and a doubled one skips a number.
    """

    NAME = "tickets"
    PAGE = "deploy.md"

    def __init__(self, namespace, tag):
        super().__init__(namespace, tag)
        self.sold = []

    def write(self):
        self.sold.append(int(self.cluster.run(*CURL, "--fail-with-body", "--request", "POST", self.url)))

    def pods(self):
        """Return the node of each replica, including those that are stopping."""
        found = self.namespace.get("pods", "--selector=app=tickets")["items"]
        return {each["metadata"]["name"]: each["spec"].get("nodeName") for each in found}

    def change(self, *command):
        self.namespace.kubectl(*command, DEPLOYMENT)
        self.namespace.kubectl("rollout", "status", DEPLOYMENT, TIMEOUT)

    def wait_for(self, replicas):
        """Wait until only this many replicas run, and they hold all seats."""
        self.namespace.kubectl("rollout", "status", DEPLOYMENT, TIMEOUT)
        eventually(lambda: len(self.pods()) == replicas, "have the other replicas stopped")

        def are_seated():
            voters = self.voters(DEPLOYMENT)
            return len(voters) == SEATS and voters <= set(self.pods())

        eventually(are_seated, "do running replicas hold the seats")

    def drain(self):
        node = min(self.pods().values())
        try:
            self.cluster.kubectl("drain", node, "--delete-emptydir-data", "--pod-selector=app=tickets", TIMEOUT)
            self.wait_for(SEATS)
            assert node not in self.pods().values()
        finally:
            self.cluster.kubectl("uncordon", node)

    def check(self):
        self.wait_for(SEATS)
        eventually(lambda: self.cluster.attempt(*CURL, self.url).returncode == 0, "is the Service up")
        self.write()
        assert sorted(self.sold) == list(range(1, len(self.sold) + 1))


@pytest.fixture
def tickets(namespace, app_tag):
    tickets = Tickets(namespace, app_tag)
    tickets.follow("A Deployment")
    tickets.check()
    return tickets


@pytest.mark.contract("M22", "M23")
@pytest.mark.parametrize(("restarts", "replicas"), [(1, 4), (10, 7)])
def test_rollouts_a_drain_and_scaling_fail_no_request(tickets, restarts, replicas):
    with tickets.under_load(writers=2):
        for _ in range(restarts):
            tickets.change("rollout", "restart")
        tickets.wait_for(SEATS)
        tickets.drain()

        tickets.change("scale", f"--replicas={replicas}")
        tickets.wait_for(replicas)
        stop_first = "controller.kubernetes.io/pod-deletion-cost=-1"
        tickets.namespace.kubectl("annotate", "pods", *tickets.voters(DEPLOYMENT), stop_first)
        tickets.change("scale", f"--replicas={SEATS}")
        tickets.follow("Migrations and other commands")
        tickets.sold.append(int(tickets.namespace.kubectl("logs", "job/tickets-job")))
        tickets.wait_for(SEATS)

    tickets.check()
    print(len(tickets.sold), "requests")


def test_state_is_lost_when_all_replicas_stop_and_a_backup_restores_it(tickets):
    def replace_all():
        tickets.change("scale", "--replicas=0")
        eventually(lambda: not tickets.pods(), "have all stopped")
        tickets.namespace.kubectl("scale", f"--replicas={SEATS}", DEPLOYMENT)

    tickets.write()
    tickets.follow("Back up")
    saved = tickets.sold.copy()
    tickets.write()

    replace_all()
    tickets.sold = []
    tickets.check()

    tickets.follow("Replicas without disks")
    replace_all()
    logs = ("kubectl", f"--namespace={tickets.namespace.name}", "logs", "--previous", DEPLOYMENT)
    eventually(lambda: "MemberNotReady" in tickets.cluster.attempt(*logs).stdout, "has a replica given up")
    assert not tickets.namespace.get(DEPLOYMENT)["status"].get("readyReplicas")

    tickets.follow("Start again from a backup")
    tickets.sold = saved
    tickets.check()
