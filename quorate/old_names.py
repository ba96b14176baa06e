"""The modules and names of earlier releases, and where they are now. `compat.py` and `setup.py` read these tables."""

MOVED = {
    ("", "raft"): "storage",
    ("actors", "actors.client"): "session_client stale_read waiter=blocking_query",
    ("actors", "actors.runtime"): "interrupts=sigint loop references threads=affinity timers",
    ("actors", "actors.supervision"): "handing_over=supervisor leadership node restorer supervisor",
    ("actors", "quorate"): "recipes",
    ("actors", "quorate.cli"): "commands",
    ("actors", "quorate.cli.demo"): "demo=in_process",
    ("actors", "quorate.client"): (
        "kv_access=store.calls kv_calls=store.calls leases=store.leases ranges=store.types "
        "transactions=store.transactions watches=store.watches"
    ),
    (
        "actors",
        "quorate.cluster",
    ): "cluster=local_cluster fault_calls=local_cluster local_nodes local_transport member_calls=local_cluster",
    ("actors", "quorate.typed.safety"): "replay_check",
    ("actors", "raft.machines"): (
        "chunks=snapshot_reader kv kv_commands kv_contents=kv_snapshot kv_history kv_leases kv_order=kv_ranges "
        "kv_transactions results=result_codec session_commands session_table sessions"
    ),
    ("actors.client", "quorate.client"): (
        "async_kv=store.calls async_kv_calls=store.calls awaited=store.calls kv_access=store.calls "
        "kv_calls=store.calls leases=store.leases ranges=store.types transactions=store.transactions "
        "watches=store.watches"
    ),
    ("actors.cluster", "actors.supervision"): "leadership node restorer supervisor",
    ("actors.cluster", "quorate.cli.demo"): "demo=in_process",
    ("actors.cluster", "quorate.cluster"): "background_cluster=local_cluster local_cluster local_nodes local_transport",
    ("actors.commands", "quorate.cli"): "number_range=options output path_type=options",
    (
        "actors.commands",
        "quorate.cli.commands",
    ): "backup common=offline founding=offline opened=offline recover restore snapshot wal",
    ("actors.recipes", "quorate.client"): "keeper=store.lease_keepalive lease_keepalive=store.lease_keepalive",
    ("actors.recipes", "quorate.recipes"): (
        "barrier clients counter election errors front_waiter=wait_queue holders line=wait_queue lock prefix_cache "
        "turn=holders view=prefix_cache wait_queue=holders"
    ),
    ("actors.runtime", "actors.runtime"): "home=affinity",
    ("actors.storage", "actors.storage"): (
        "content=transfers entries=address_file findings=directory founding=bootstrap numbers=new_cluster "
        "pace=directory places=factories reading=real_disk upkeep=batches"
    ),
    ("quorate", "quorate.cli"): "command_line=main standard_error",
    ("quorate.client", "quorate.client"): (
        "client_core=core cluster_connections=connections.cluster kv_calls=store.calls "
        "kv_types=store.types transactions=store.transactions watches=store.watches"  # pickles of results name these
    ),
    ("quorate.cluster", "quorate.cluster"): "local_core=local_links",
    ("quorate.daemon", "quorate.runtime"): "membership schedules",
    ("quorate.member", "quorate.runtime.membership"): "joining",
    ("quorate.typed", "quorate.typed.safety"): "compatibility in_force",
    ("raft", "raft"): (
        "election_messages=messages log_messages=messages losses=leader message=messages news=commit_notice "
        "room=disk_space round_messages=messages succession=leadership_transfer transfer=leadership_transfer "
        "rare_errors=errors upgrade=features"
    ),
    ("raft", "raft.driver"): (
        "actor blocking_queries due=log_timer log_timer machine_reads ports requests restoring "
        "routine=deferred_responses saving=snapshot_schedule waiting=blocking_queries"
    ),
    (
        "raft",
        "raft.events",
    ): "debug_events=observer event=observer info_events=observer null_tracer tracer watch=tracer",
    ("raft", "raft.members"): (
        "eligibility founder=bootstrap identity lost=leader_loss machine_versions recovery removal "
        "restraint=eligibility state_comparison witness"
    ),
    ("storage", "raft.storage"): (
        "ballot closing codec disk errors files fingerprint identity log recovery renewal scan segment snapshots store "
        "walk"
    ),
    ("transport_sim", "quorate.cli"): "commands=sim",
    ("transport_sim", "transport_sim"): "forks=workers heirs=neighbour trial=user_test",
    ("transport_sim", "transport_sim.checks"): (
        "ages audit chains=committed committed conditions=liveness cost durability health invariants levels liveness "
        "mandates=membership_requests parts quorums session_model situations spotter=coverage standing=removals "
        "transfers"
    ),
    ("transport_sim", "transport_sim.faults"): (
        "aim=targeted_faults climate=fault_profile injector lasting lull=idle_period operator partitions replacement "
        "rolling usurper=lease_attack"
    ),
    ("transport_sim", "transport_sim.soaking"): "journal runner soak",
    ("transport_sim", "transport_sim.workloads"): "caller=real_client links processes requests",
    ("transport_sim", "transport_sim.world"): (
        "accidents=byte_disk agreement alarms=stored_disk application byte_disk chance=rng clock=runtime delays disk "
        "disk_worker faulty_disk host ledger=rng loop machine network outcomes=trials past=initial_state places "
        "programs restorer roll=membership runtime scheduler shadow=checker_state space=disk stored_disk "
        "stored_space=stored_disk traffic"
    ),
    ("transport_sim.commands", "quorate.cli.sim"): (
        "check convert explain explore numbers=options refusal=options replay run shrink soak storage=options "
        "summary=run"
    ),
    ("transport_sim.explore", "transport_sim.explore"): (
        "crew=walk lanes=space pasts=space together=world worker_pool=walk"
    ),
    ("transport_sim.hash_seeds", "transport_sim.hash_seeds"): "succession=comparison",
    ("transport_sim.histories", "transport_sim.histories"): "prospects=pruning",
    ("transport_sim.traces", "transport_sim.replay"): "replaying shrinking",
    ("transport_sim.workloads", "transport_sim.workloads"): (
        "asker=pipelining caller=real_client product_client=pipelining proposer=hostile_client reader=hostile_client "
        "session_client=hostile_client"
    ),
    ("transport_sim.world", "transport_sim.world"): "roll=membership",
    ("transport_zmq", "actors.runtime"): "alarm",
    ("transport_zmq", "quorate"): "daemon",
    ("transport_zmq", "quorate.cli"): "bench commands demo",
    ("transport_zmq", "quorate.client"): (
        "admin_calls=admin async_admin_calls=admin async_client async_kv=store.calls async_kv_calls=store.calls "
        "asyncio_loop=dispatch.asyncio_loop client client_calls=core link=connections.node links=connections.cluster "
        "pipeline"
    ),
    ("transport_zmq", "quorate.daemon"): "local_daemons maelstrom",
    ("transport_zmq", "transport_zmq.peers"): "peer",
    ("transport_zmq", "transport_zmq.security"): "allow_list allow_list_file keys",
    (
        "transport_zmq",
        "transport_zmq.server",
    ): "caller=client_session client_port client_room=admission report=node_info translation watches",
    ("transport_zmq", "transport_zmq.sockets"): (
        "address allocated client_connection client_listener connection inbound lane=channel listener monitor "
        "network watcher"
    ),
    ("transport_zmq", "transport_zmq.wire"): "client_answers client_codec codec frame framing limits versions",
    ("transport_zmq.bench", "quorate.cli.bench"): "histogram load run",
    ("transport_zmq.client", "quorate.client"): (
        "admin_calls=admin async_admin_calls=admin async_client async_kv=store.calls async_kv_calls=store.calls "
        "asyncio_loop=dispatch.asyncio_loop background_client=async_client backup=connections.backup client "
        "client_core=core cluster_connections=connections.cluster moving_waiter=dispatch "
        "node_connection=connections.node pipeline sides=dispatch thread_sides=dispatch.threads"
    ),
    ("transport_zmq.commands", "quorate.cli"): "tables=console",
    ("transport_zmq.commands", "quorate.cli.commands"): (
        "asking backup bench boards cas config debug delete get keys member put serve settings_options status transfer "
        "watch"
    ),
    ("transport_zmq.daemon", "quorate.daemon"): "local_daemons logs member process service signals systemd",
    ("transport_zmq.daemon", "quorate.runtime"): (
        "advice client_addresses crash_file disk_watch errors event_history "
        "machines member_addresses metrics options server_sent_events "
        "settings settings_file state streams=server_sent_events ticker=event_history "
        "whereabouts=member_addresses"
    ),
    ("transport_zmq.daemon", "quorate.runtime.http_port"): "host_names http=server http_connections=connections page",
    ("transport_zmq.demo", "quorate.cli.demo"): "board_process boards micropython=board_process play report",
    ("transport_zmq.maelstrom", "quorate.daemon.maelstrom"): (
        "desk=request_handler envelope lin_kv=request_handler lines=service member request_handler service "
        "settings=service transport=member"
    ),
}
"""The modules that moved from one package to another: `name`, or `old=new` if the name changed too.

A package is named after its folder in the repository, so `raft` on the right stands for `quorate.raft`.
"""

RENAMED = {
    "actors.cluster.local_cluster:SETTLE_S": "quorate.cluster.local_links:FLUSH_S",
    "actors.replay_check:ACCEPTABLE": "quorate.actors.accepted_changes:ACCEPTABLE",
    "actors.replay_check:Notes": "quorate.actors.ports:Notes",
    "quorate.client.client_core:AnyMachine": "quorate.client.connections.remote:AnyMachine",
    "quorate.client.client_core:ClientCore": "quorate.client.core:Core",
    "quorate.client.client_core:EndpointAnswer": "quorate.client.links:EndpointAnswer",
    "quorate.client.client_core:LinkedCore": "quorate.client.core:Core",
    "quorate.client.client_core:TARGET_S": "quorate.client.connections.remote:TARGET_S",
    "quorate.cluster.local_core:LocalCore": "quorate.cluster.local_links:LocalLinks",
    "raft.actor:RoomLeft": "quorate.raft.driver.actor:SpaceLeft",
    "transport_zmq.daemon.logs:EventLog": "quorate.runtime.event_log:EventLog",
    "transport_zmq.client.cluster_connections:MOST_PROBE_S": "quorate.client.connections.cluster:MAX_PROBE_S",
    "transport_zmq.client.cluster_connections:SETTLE_S": "quorate.client.connections.cluster:CONNECT_GRACE_S",
}
"""The names that a moved module had, and its successor lacks."""

EXPORTED = {
    "actors": (
        "AlreadyRunning BackupFile Batch Change ChangeRefused ClientTracing ClusterClosed CommandRefused Compacted "
        "Config DamagedBackup DirectoryInTheWay EntryTooLarge Event FileIsThere GeventActor GeventFuture InvalidChange "
        "InvalidCommand InvalidConfig InvalidGroups Item KeyValue LEARNER LastVoter Lease LeaseExpired LocalCluster "
        "MachineNeeded MemberStatus Metrics NoMoreNodes NoSpace NodeStopped NotCaughtUp NotImportable NotKeyValue "
        "NotLeader NotReadable NotRunning NotWatchable NothingToBackUp OutOfBounds Outcome OutcomeUnknown Overloaded "
        "Page ProposalRefused REMOVED RaftError ResultNotKept SessionExpired SessionLimits StaleRead StateMachine "
        "TakesNoSnapshots TooManyLeases Transaction TransferFailed TransferRefused Unavailable UnknownNode "
        "UnsupportedResult VOTER Watch WitnessMajority WrongThread backup_directory import_snapshot recover restore"
    ),
    "transport_sim": "Result SimClient Simulation SimulationFailed Violation shrink",
    "transport_zmq": (
        "ADMIN Address AllowList AnotherCluster AsyncClient BackupCutOff CLIENT CannotListen Client ClientClosed "
        "ClientLimits ClientPort EndpointStatus Grant InsecureBind InvalidAddress InvalidAllowList KeyFileError "
        "KeyFileExposed KeyPair Limits Network NotAdmitted NotAnswerable NotConnected NotUnderstood PEER PeerTransport "
        "Pipeline PortOverloaded REASONS Refusal RoutingObserver Security Statistics TransportError Unauthorized "
        "WrongLoop WrongMachine"
    ),
}
"""The names of `quorate` that these packages export too."""


def moved_modules() -> dict[str, str]:
    """Return a mapping from the old name of each moved module to its current name."""
    moved = {}
    for (old_package, new_package), names in MOVED.items():
        home = new_package if new_package.startswith("quorate") else f"quorate.{new_package}"
        for name in names.split():
            old = f"{old_package}.{name.partition('=')[0]}".lstrip(".")
            moved[old] = f"{home}.{name.rpartition('=')[2]}"
    return moved
