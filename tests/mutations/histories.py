"""Deliberate bugs that break no promise of the log: only what clients saw tells of them."""

from __future__ import annotations

from .mutation import Mutation, in_actors, in_core

SILENCE = (
    "tests/transport_sim/test_scenarios_quiescence.py"
    "::test_follower_of_a_deposed_quiescent_leader_does_not_understate_staleness"
)
SUSPENSION = (
    "tests/transport_sim/test_scenarios_leases.py"
    "::test_heartbeats_that_waited_for_a_suspended_member_do_not_make_it_current"
)

HISTORIES = (
    in_core(
        "kept replies confuse false with true",
        "machines/result_codec",
        '        return b"t" if value else b"f"\n',
        '        return b"t"\n',
    ),
    in_actors(
        "a member that is asked second answers with whatever it has",
        "client/requester",
        '                    answers[member] = TimedOut("no answer")\n                except (ReadFailed',
        '                    answers[member] = TimedOut("no answer")\n'
        '                    if getattr(request, "args", ())[1:] == ("linearizable",):\n'
        "                        from quorate.raft.driver.actor import Read\n"
        "                        query = request.args[0]\n"
        "                        def request(reply):\n"
        '                            return Read(query, "stale", lambda error, told: reply(error, told and told[0]))\n'
        "                except (ReadFailed",
    ),
    Mutation(
        "a read takes the late answer to an earlier one",
        (
            (
                "actors/client/requester.py",
                "        self._leader = members()[0]  # the member that",
                "        self._late = {}\n        self._leader = members()[0]  # the member that",
            ),
            (
                "actors/client/requester.py",
                "                    return await self.loop.outcome("
                "self._submit(member, request), attempt_timeout_s(deadline))\n"
                "                except TimedOut as silence:\n",
                "                    same = member, repr(getattr(request, 'args', request))\n"
                "                    asked = self._late.pop(same, None) or self._submit(member, request)\n"
                "                    return await self.loop.outcome(asked, attempt_timeout_s(deadline))\n"
                "                except TimedOut as silence:\n"
                "                    self._late[same] = asked\n",
            ),
        ),
    ),
    in_core(
        "staleness reported before the term's first commit",
        "reads",
        "    return log.commit_index if leader.has_committed else leader.first_index\n",
        "    return log.commit_index\n",
    ),
    in_core(
        "staleness is never reported",
        "reads",
        "        return None if self.current_ms is None else now - self.current_ms\n",
        "        return None if self.current_ms is None else 0\n",
    ),
    in_core(
        "heartbeats that waited for a suspended member count as new",
        "reads",
        "self._suspended_ms if now < self._backlog_until_ms else now",
        "now",
        SUSPENSION,
    ),
    Mutation(
        "a deposed leader calls its followers current after its silence",
        (("raft/reads.py", "    if now - leader.quorum_heard_ms(now) >= leader.grace_ms:\n", "    if False:\n"),),
        SILENCE,
    ),
    Mutation(
        "a leader is current as of now and not as of its quorum",
        (
            (
                "raft/reads.py",
                "log.commit_index, leader.quorum_heard_ms(now),",
                "log.commit_index, now,",
            ),
        ),
        SILENCE,
    ),
)
