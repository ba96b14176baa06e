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

    def __init__(self, namespace, tag, bucket):
        super().__init__(namespace, tag, bucket)
        self.sold = []

    def write(self):
        self.sold.append(int(self.cluster.run(*CURL, "--fail-with-body", "--request", "POST", self.url)))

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
def tickets(namespace, app_tag, new_bucket):
    tickets = Tickets(namespace, app_tag, new_bucket())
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


@pytest.mark.contract("M23", "M24", "M25", "M28")
def test_state_survives_a_scale_to_one_and_recreate_and_comes_back_from_the_bucket_after_a_kill(tickets):
    namespace = tickets.namespace
    with pytest.raises(AssertionError, match="the cluster exists already"):
        namespace.kubectl("exec", DEPLOYMENT, "--", "quorate", "init")

    namespace.kubectl("scale", "--replicas=1", DEPLOYMENT)
    eventually(lambda: len(tickets.pods()) == 1 and not tickets.ready_pods(), "is one replica left, and not ready")
    [last] = tickets.pods()
    address = namespace.get("pod", last)["status"]["podIP"]
    refusal = tickets.cluster.run(*CURL, "--include", "--request", "POST", f"http://{address}:8000/tickets")
    assert refusal.startswith("HTTP/1.1 503")
    tickets.follow("Scale the Deployment")
    tickets.check()

    tickets.use_recreate()
    tickets.change("rollout", "restart")
    tickets.wait_for(SEATS)

    old = set(tickets.pods())
    tickets.isolate(*old)  # as with a kill, they cannot commit their stop
    namespace.kubectl("delete", "pods", *old)
    tickets.wait_until_all_say(f"quorate restore {tickets.bucket}", SEATS)

    with pytest.raises(AssertionError, match="terminated with exit code 3"):  # outlasts the members' `start_timeout`
        namespace.kubectl("exec", DEPLOYMENT, "--", "quorate", "get", "anything", "--timeout=60")
    assert not tickets.ready_pods()
    pods = namespace.get("pods", "--selector=app=tickets")["items"]
    assert [each["status"]["containerStatuses"][0]["restartCount"] for each in pods] == SEATS * [0]

    tickets.follow("Start again from a backup", typed="y\n")
    tickets.check()


@pytest.mark.contract("M25")
def test_continues_from_the_survivor_of_a_lost_majority(tickets):
    survivor, *lost = tickets.pods()
    tickets.isolate(*lost)
    tickets.namespace.kubectl("delete", "pods", *lost)
    tickets.wait_until_all_say("quorate recover", SEATS)

    assert f"continues from {survivor}" in tickets.follow("Continue from a survivor", typed="y\n")
    tickets.check()
