"""A caller whose command waits for a switch of code learns why, and gets its result if the switch ends in time."""

import pytest

from quorate import OutcomeUnknown, QuorateError
from quorate.actors.client.deadline import Deadline
from quorate.raft.driver.requests import LINEARIZABLE
from quorate.transport_sim.workloads.ledger import Ledger
from tests.deploys.bank import BANK, DOUBLED
from tests.deploys.scripted_bank import new_bank

pytestmark = pytest.mark.contract("T5")


@pytest.fixture
def bank():
    """Two of three replicas have code that disagrees with the last commands, so the leader waits for the third."""
    with new_bank(3) as bank:
        bank.start(BANK, "n1", "n2", "n3")
        bank.stop(only="n1")
        bank.start(DOUBLED, "n1")
        bank.call("deposit", 50)
        bank.service.run(0.1)  # n1 fetches the state, which it will not do again for a second
        bank.call("deposit", 50)
        bank.stop(crashes=True, only="n2")
        bank.stop(crashes=True, only="n3")
        [worker] = bank.launch(DOUBLED, "n2")
        bank.service.expect("T5", lambda: "the state of n3" not in worker.process.why_not_ready())
        yield bank


def begin(bank, name, *args, timeouts):
    """Begin a call at n1, and return a list that gets its result or its error."""
    worker = bank.service.sites["n1"].holder
    core = worker.process.core
    declared = worker.release._typed.calls[name]
    request = declared.encode(args, {})
    outcome = []

    async def call():
        deadline = Deadline(timeouts * bank.service.timeout_s)
        try:
            if declared.mark.is_command:
                _, answer = await core.propose(Ledger("waiting").new_command(request), deadline)
            else:
                _, answer = await core.read(request, deadline, LINEARIZABLE)
            outcome.append(declared.answer(answer))
        except QuorateError as error:
            outcome.append(error)

    worker.loop.spawn(call)
    return outcome


def test_call_that_times_out_says_what_the_switch_waits_for(bank):
    command = begin(bank, "deposit", 1, timeouts=1.6)
    query = begin(bank, "balance", timeouts=1.6)

    bank.service.expect("T5", lambda: not (command and query))

    assert isinstance(command[0], OutcomeUnknown)
    for error in command + query:
        assert "a switch between releases is pending: it waits for the state of n3;" in str(error)
        assert "majority" not in str(error)


def test_call_outlasts_the_wait_and_a_refusal(bank):
    command = begin(bank, "deposit", 1, timeouts=60)
    bank.service.run(15 * bank.service.timeout_s)
    assert not command

    bank.start(BANK, "n3")

    bank.service.expect("T5", lambda: not command)
    assert command[0] in (101, 102)  # the switch may come first
