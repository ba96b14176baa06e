"""Rejects changes that would end in an outage, before anything has changed."""

from __future__ import annotations

import math
from collections.abc import Mapping

from quorate.cli.commands.sizes import parse_size
from quorate.runtime.machines import MachineFactory
from quorate.runtime.settings import gather, settle
from quorate.transport_zmq.security.allow_list import PEER, entry_in

from .api import Object
from .release import Live, Rejected, Release

MIB = 1024 * 1024
QUOTA_PER_MEMORY = 5 / 32  # 320 MiB in 2 GiB: docs/operate.md#store-quota


def check_settings(release: Release, live: Live, environment: Mapping[str, str]) -> None:
    """Parse the settings as a member would."""
    settings = settle(gather({"data-dir": "/var/lib/quorate"}, environment))
    # Before the first install, a parent chart has not yet created the volume that has the code.
    if release.checks_machine and (live.stateful_set or live.pods):
        MachineFactory(settings.machine, settings.machine_source)


def check_change(release: Release, live: Live) -> None:
    """Check that the running pods can be brought to the release one by one."""
    _check_quota(release, live)
    if live.stateful_set is not None:
        _check_immutable(release, live.stateful_set["spec"])
    _check_shared_secret(live)
    for pod in live.ready_pods:
        if any(volume["name"] == "keys" for volume in pod["spec"]["volumes"]) != release.encrypted:
            raise Rejected(
                "encryption.enabled cannot change while members run, because those with and without encryption cannot "
                "talk to each other. Uninstall the release, which keeps its volumes, and install it with the new value"
            )
    if live.stateful_set is None and not live.pods:
        _check_kept_claims(release, live.kept_claims)


def fitting_quota(release: Release) -> int | None:
    """Return the largest quota that is safe under the memory limit; None without a limit."""
    limit = parse_size(release.memory_limit)
    return int(limit * QUOTA_PER_MEMORY) if limit else None


def explicit_quota(release: Release) -> int | None:
    """Return the value `quota` in bytes; None if it is not set."""
    if not release.quota:
        return None
    quota = parse_size(release.quota)
    if not quota:
        raise Rejected(f"quota must be a size such as 512Mi, not {release.quota!r}")
    return quota


def _check_shared_secret(live: Live) -> None:
    """Reject a running release whose members know each other by their own keys: no new pod could talk to them."""
    entries = filter(None, map(entry_in, live.state.get("allowed", "").splitlines()))
    if (live.stateful_set or live.pods) and any(PEER in entry.roles for entry in entries):
        raise Rejected(
            "the members have a key each, and this chart needs the shared secret. Move to it with chart 0.4.0 first: "
            "docs/kubernetes.md#move-to-the-shared-secret"
        )


def _check_quota(release: Release, live: Live) -> None:
    applied = live.state.get("quota", "")
    quota, fitting = explicit_quota(release) or (int(applied) if applied.isdecimal() else 0), fitting_quota(release)
    if fitting is not None and quota > fitting:
        raise Rejected(
            f"a store that fills its quota of {quota / MIB:g}Mi could make all members run out of memory. Set quota to "
            f"at most {fitting // MIB}Mi, or resources.limits.memory to {math.ceil(quota / QUOTA_PER_MEMORY / MIB)}Mi"
        )


def _check_immutable(release: Release, spec: Object) -> None:
    if not release.labels.items() <= spec["selector"]["matchLabels"].items():
        raise Rejected("nameOverride cannot change, because it is part of the StatefulSet's selector")
    claim = next(iter(spec.get("volumeClaimTemplates", ())), None)
    if (claim is None) != (release.claim is None):
        raise Rejected("persistence.enabled cannot change. Take a backup, and restore it into a new release")
    if claim is None or release.claim is None:
        return
    before, after = _persistence(claim), _persistence(release.claim)
    if changed := [f"persistence.{name}" for name in before if before[name] != after[name]]:
        raise Rejected(
            f"Kubernetes cannot change {' or '.join(changed)} of a StatefulSet. Run `kubectl --namespace "
            f"{release.namespace} delete statefulset {release.name} --cascade=orphan`, which leaves the pods running, "
            "and upgrade again. That affects only new volumes; to enlarge the existing ones, edit their claims"
        )


def _persistence(claim: Object) -> Object:
    spec = claim["spec"]
    size = str(spec["resources"]["requests"]["storage"])
    return {
        "size": parse_size(size) or size,  # Kubernetes stores 1024Mi as 1Gi
        "storageClass": spec.get("storageClassName"),
        "accessModes": spec["accessModes"],
        "annotations": claim["metadata"].get("annotations", {}),
    }


def _check_kept_claims(release: Release, kept: list[str]) -> None:
    used = [f"data-{member}" for member in release.members()]
    if release.restores and (old := [claim for claim in kept if claim != used[0]]):
        raise Rejected(f"a backup becomes a new cluster; first delete the data of the old one: {', '.join(old)}")
    if kept and not set(kept) & set(used):
        raise Rejected(
            f"an earlier cluster has left data in {', '.join(kept)}. Raise replicas to use these volume claims, or "
            "delete them to start a new cluster"
        )
