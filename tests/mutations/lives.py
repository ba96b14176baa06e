"""Planted bugs in bootstrapping, yielding and leaving (contract M18 to M21)."""

from .mutation import in_core, in_package

_RANDOM, _SCRIPTED = "tests/lives/test_cases.py", "tests/lives/test_stories.py"


def _bug(name, file, before, after, test=_SCRIPTED):
    return in_package("quorate/runtime/membership", name, file, before, after, test)


LIVES = (
    _bug("silence counts as an answer", "bootstrap", "if obstacles and not has_decided:", "if False:", _RANDOM),
    _bug("other lists of peers are accepted", "bootstrap", "_names(answer.configuration) != _names(initial)", "0"),
    _bug(
        "a restart forgets that all peers were empty",
        "bootstrap",
        "await self._progress.record(_BOOTSTRAP, names)",
        "pass",
    ),
    in_package(
        "quorate/runtime",
        "ready before the first level",
        "state",
        "from quorate.raft.features import MIN_LEVEL",
        "MIN_LEVEL = 1",
        _SCRIPTED,
    ),
    _bug("a deliberate removal is undone", "joining", "return not self._was_member or", "return True or"),
    _bug("a joiner votes beside an absent voter", "joining", "elif not self._is_replacing_itself and", "elif 0 and"),
    in_package(
        "quorate/runtime",
        "a stop loses the origin",
        "member",
        "await self.membership.origin.flush()\n        return all_answered",
        "return all_answered",
        _SCRIPTED,
    ),
    in_core(
        "late members bootstrap beside a cluster",
        "members/identity",
        "of_cluster = True",
        "of_cluster = False",
        _SCRIPTED,
    ),
    _bug("leave returns before the removal", "joining", "if error is None:\n                    break", "break"),
    _bug("an older copy counts as the original", "joining", " <= self._actor.status().last_index", " < 1000"),
    _bug("a young cluster never yields", "yielding", "if age_s <= YOUNG_S and", "if False and"),
    _bug("an old cluster yields to an initial member", "yielding", "if age_s <= YOUNG_S and", "if"),
    _bug("a displaced minority never yields", "yielding", "elif report.is_live and", "elif False and"),
    _bug("a cluster yields to a younger one", "yielding", " or report.age_ms < 1000 * age_s", ""),
    _bug("only the members that met the other cluster yield", "yielding", "self._census.send(member)", "pass"),
    _bug("a voter is removed without a replacement", "absence", "max(MIN_VOTERS, size)", "MIN_VOTERS"),
    _bug(
        "a voter that responds is removed",
        "absence",
        "absent_ms.get(id, 0) >= after_ms",
        "id != self._settings.name",
        _RANDOM,
    ),
    in_core(
        "a cluster that yields takes writes", "driver/server", "if self.node.yield_reason:", "if False:", _SCRIPTED
    ),
    in_core("a leader that names no cluster is followed", "members/identity", "const(6)", "const(99)", _SCRIPTED),
    in_core(
        "a candidate does not learn the cluster id",
        "members/identity",
        "if is_ours and not message.from_leader:",
        "if False:",
        "tests/raft/test_identity.py",
    ),
    in_core("removed members bootstrap", "members/identity", "self.removal.refuse_bootstrap(message)", "", _SCRIPTED),
    in_core("a cluster that yields keeps its tenure", "members/tenure", " or node.yield_reason", "", _SCRIPTED),
    in_core(
        "a faulty disk is refilled", "leader", "acknowledged + 1 if replace else next_index", "next_index", _SCRIPTED
    ),
)
