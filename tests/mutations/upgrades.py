"""Deliberate bugs in the feature level and in the versions of machines (contract M10, M15, M16)."""

from __future__ import annotations

from .mutation import in_core

UPGRADES = (
    in_core(
        "feature level raised before every member has reported",
        "features",
        "for member in configuration.members])",
        "for member in configuration.members[:-1] or (node.id,)])",
    ),
    in_core(
        "feature level waits for a member that has never joined",
        "membership",
        "        return member in self.incarnations or not self.is_bootstrapped\n",
        "        return True\n",
        "tests/transport_sim/test_scenarios_first_level.py",
    ),
    in_core(
        "old directories wait for an absent member",
        "features",
        "            level = node.features.minimum\n",
        "            pass\n",
    ),
    in_core(
        "minimum level forced on members that pin a lower one",
        "features",
        " and not self._objector(now):",
        ":",
        "tests/transport_sim/test_scenarios_first_level.py",
    ),
    in_core(
        "leader that cannot serve keeps the leadership",
        "leader",
        "            self.reconfiguration.upgrade.give_way(now)\n",
        "",
        "tests/transport_sim/test_scenarios_first_level.py",
    ),
    in_core(
        "commands logged below the minimum level",
        "driver/server",
        "node.configuration.feature_level < node.features.minimum and node.leading is not None",
        "False",
    ),
    in_core(
        "reads served below the minimum level",
        "leader",
        " and features.level >= features.minimum",
        "",
    ),
    in_core(
        "feature level in force before it is committed",
        "features",
        "        level = log.configurations.at(log.appliable_index).feature_level\n",
        "        level = log.configurations.newest.feature_level\n",
    ),
    in_core(
        "feature level lost in a joint configuration",
        "changes",
        "        outgoing=configuration.voters,\n",
        "        outgoing=configuration.voters,\n        feature_level=1,\n",
        "tests/raft/test_features.py",
    ),
    in_core(
        "feature level lost in a snapshot",
        "snapshots",
        "log.configurations.at(index))",
        "log.configurations.at(index).replaced(feature_level=1))",
    ),
    in_core(
        "old release keeps running above its feature level",
        "node",
        "            self.features.check(known.newest)\n",
        "",
        "tests/raft/test_features.py",
    ),
    in_core(
        "version of the machine raised although one member lacks it",
        "members/machine_versions",
        "min([version.newest] + ",
        "max([version.newest] + ",
        "tests/transport_sim/test_scenarios_machines.py",
    ),
    in_core(
        "version of the machine lost in a snapshot",
        "machines/machine_version",
        "        if not (self.is_agreed or self.is_bootstrapped):\n            return []\n",
        "        if self.in_force:\n            return []\n",
    ),
    in_core(
        "state compared with that of a minority",
        "members/tally",
        "if 2 * counted.count(report) > len(replicas):",
        "if counted.count(report) == min(map(counted.count, counted)):",
        "tests/transport_sim/test_scenarios_machines.py",
    ),
    in_core(
        "only the leader of the first term sets up a new cluster",
        "members/machine_setup",
        "= node.term, True, None",
        "= node.term, node.term == 1, None",
        "tests/transport_sim/test_scenarios_setup.py",
    ),
)
