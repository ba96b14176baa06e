"""Compares what the workers of a calm service report, and what they keep, with the facts (H1, H9).

Reports travel through pipes, so a difference is a violation only if it lasts.
"""

from quorate.member.sharing.owner import AttachedProcess


def why_untrue(service):
    """Return a difference, if there is one."""
    leader = service.cluster.leader()
    if leader is None:
        return "there is no leader"
    for site in service.deployed_sites:
        if site.runtime is None or site.holder.process.owner is None:
            return f"no process runs {site.host.id}"
        for worker in site.workers:
            for what, (reported, true) in _reports(worker, leader).items():
                if reported != true:
                    return f"{worker} reports {reported!r} as its {what}, instead of {true!r}"
            if kept := list(_leftovers(worker)):
                return f"{worker} keeps {' and '.join(kept)}"
    return None


def _reports(worker, leader):
    site = worker.site
    process = worker.process
    links = process.core.links
    configuration = leader.node.configuration
    replicas = set(configuration.members) - set(configuration.witnesses)
    has_owners_edition = worker.rendezvous.roster.has_edition_of(site.holder)
    is_fresh = process.staleness_s is not None and 0 <= process.staleness_s < 2 * worker.service.timeout_s + 1
    reports = {
        "leader": (links.leader(), leader.id),
        "term": (process.term, leader.node.term),
        "members": (sorted(links.members()), sorted({site.host.id, leader.id, *replicas})),
        "leadership": (worker.jobs.is_leader, site.host is leader and not worker.is_guest),
        "freshness": (is_fresh, not site.host.is_witness),
        "owner": (process.state.owner_pid, 0 if worker is site.holder else site.holder.pid),
        "reason for silence": (links.obstacle(), ""),
    }
    if has_owners_edition:
        reports["obstacle"] = process.obstacle(), ""
        reports["code's being in force"] = process.has_code_in_force, True
        reports["readiness to take over"] = worker in site.roster, True
    return reports


def _leftovers(worker):
    process = worker.process
    attachment = process.attachment
    copy = attachment.copy
    if copy is not None and copy.queued_bytes and not copy.unapplied:
        yield "a count of entries that it has applied"
    if attachment._download is not None:
        yield "a snapshot in flight"
    if process.owner is not None:
        yield from _leftovers_of_owner(process.owner, len(worker.service.sites))
        if copy is not None:
            yield "a copy of its own state"
    elif sum(not pipe.is_closed for pipe in worker.pipes) != 1:
        yield "other pipes than that to its owner"


def _leftovers_of_owner(owner, members):
    relayed = owner.runtime.forwarding.relayed
    for listener in [*owner.node.signals.batch, *relayed.values()]:
        served = getattr(listener, "__self__", None)
        if isinstance(served, AttachedProcess) and served not in owner.attached:
            yield "a listener for a process that is gone"
    if len(relayed) > (members - 1) * len(owner.attached):
        yield "streams that have been replaced"
    for attached in owner.attached:
        feed = attached._feed
        if attached._pipe.is_closed:
            yield "a process that is gone"
        if feed is not None and not feed._held and (feed._held_bytes or feed._held_levels):
            yield "a count of entries that it has sent"
