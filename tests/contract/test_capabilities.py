"""Lists the capabilities that each runtime lacks, so that no test is skipped unnoticed."""

from tests.contract.port import Capability

LACKS = {
    "simulator": set(),
    "actors": {Capability.KEEPS_REMOVED},
    "daemons": {Capability.CUTS_LINKS, Capability.ASKS_SILENCED, Capability.EXPIRES_SESSIONS},
    "curve": {Capability.CUTS_LINKS, Capability.ASKS_SILENCED, Capability.EXPIRES_SESSIONS},
    "Member": {Capability.CUTS_LINKS, Capability.ASKS_SILENCED, Capability.EXPIRES_SESSIONS},
    "AsyncMember": {Capability.CUTS_LINKS, Capability.ASKS_SILENCED, Capability.EXPIRES_SESSIONS},
    "boards": set(),
}


def test_missing_capabilities_of_each_runtime_are_listed(realization):
    assert set(Capability) - realization.capabilities == LACKS[realization.name]
