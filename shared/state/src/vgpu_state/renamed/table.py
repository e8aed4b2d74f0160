"""The table of released names that have been renamed or moved to another module. `importer` keeps them working."""

_KUBECTL_ADAPTERS = "vgpu_kubectl.features.deprecated.adapters"
_KUBECTL_METHODS = "vgpu_kubectl.features.deprecated.methods"
_KUBECTL_PREDICTION = "vgpu_kubectl.features.deprecated.prediction"
_KUBECTL_SIZING = "vgpu_kubectl.features.deprecated.sizing"


def _moved(module: str, names: str) -> str:
    """Returns the entry for names that are now in `module`. A method, given as CLASS.NAME, is a function there."""
    return " ".join(f"{name}={module}:{name.rpartition('.')[2]}" for name in names.split())


RENAMES: dict[str, str] = {
    "vgpu_controller.placeholders.policy.fillers": _moved("vgpu_controller.placeholders.policy.deprecated", "plan_filler"),
    "vgpu_controller.preemption.policy.constraints": _moved(
        "vgpu_controller.preemption.policy.deprecated", "allowed_nodes attracts confirmed_nodes count_rejected"
    ),
    "vgpu_daemon.grpc.isolated": "run_apart=run_isolated",
    "vgpu_daemon.grpc.acceptor": "Acceptor.look_again=resume Door=Acceptor",
    "vgpu_daemon.grpc.limits.traffic": "Budget=TrafficLimit Spending=TrafficCounter",
    "vgpu_daemon.grpc.limits.connections": "Bound=ConcurrencyLimit Crowd=ConnectionLimiter",
    "vgpu_daemon.grpc.limits.tenant_scheduler": "Activity=TenantActivity Turns=TenantScheduler",
    "vgpu_daemon.grpc.server": "GrpcServer.dismiss=on_connection_closed",
    "vgpu_daemon.handover": "Complete=HandoverComplete Opened=SocketOpened Withdrawn=SocketWithdrawn",
    "vgpu_daemon.http.connection": "Answer=HttpResponse Host=ConnectionOwner",
    "vgpu_daemon.http.endpoint": "Debug=DebugSource Document=JsonSource State=HealthCheck",
    "vgpu_daemon.keeper": "Deposit=DescriptorStore DescriptorStore.of_keeper=of_supervisor",
    "vgpu_daemon.kernel.host_directories": "Needed=RequiredDirectories",
    "vgpu_daemon.kernel.own_process": "keep_others_out=make_non_dumpable leave=exit_now",
    "vgpu_daemon.kernel.selinux_context": "Context=SelinuxContext",
    "vgpu_daemon.logs": "LineShare=LogRateLimiter Recent=RecentOperations",
    "vgpu_daemon.memory": "give_back=trim_heap keep_what_lives=freeze_heap",
    "vgpu_daemon.run": "beside=background_tasks keep_others_out=make_non_dumpable leave=exit_now",
    "vgpu_daemon.workers": "Errand=BackgroundJob",
    "vgpu_device.answers.container": "ContainerAnswer=ContainerResponse plan_answer=plan_response",
    "vgpu_device.kubelet.device_list": "DeviceList.tell_again=resend",
    "vgpu_device.kubelet.plugin_service": "ResourceAnswers=AllocationHandler",
    "vgpu_device.offer": "Offer=Advertisement ResourceAnswers=ResourceAllocator",
    "vgpu_device.offer_maker": "AdvertisementBuilder.judge=with_mps_health OfferMaker=AdvertisementBuilder",
    "vgpu_device.offer_watch": "AdvertisementWatch.tell=publish OfferWatch=AdvertisementWatch",
    "vgpu_device.preference.preferred": "Question=PreferenceRequest",
    "vgpu_device.settings.document": "Value.refusal=error",
    "vgpu_device.settings.given": "Given=RawSetting",
    "vgpu_device.settings.keys": "judge_keys=validate_keys",
    "vgpu_device.settings.reload": "SettingsFile.look=poll",
    "vgpu_dra.borrowing.lender": _moved("vgpu_dra.borrowing.deprecated", "Lender.admit Lender.update"),
    "vgpu_dra.borrowing.loans": "GpuLoans.update=vgpu_dra.borrowing.deprecated:update_loans",
    "vgpu_dra.borrowing.policy.accounts": _moved(
        "vgpu_dra.borrowing.deprecated", "Account.state_without gpu_state records_in_force"
    ),
    "vgpu_dra.claims.policy.differences": "only_in_one=describe_differences",
    "vgpu_dra.claims.policy.hotplug": "check_lazy=check_nri_requirement",
    "vgpu_dra.claims.policy.prepare": "NodeNow=NodeSnapshot keeps_record=is_record_valid",
    "vgpu_dra.claims.policy.recovery": "FoundClaim=ClaimOnDisk",
    "vgpu_dra.claims.prepared": "BUSY_PATIENCE_S=UNREADABLE_CGROUPS_TIMEOUT_S",
    "vgpu_dra.claims.vanished": "LookPace=OrphanPollIntervals tell_removed=report_removed",
    "vgpu_dra.driver_upgrade.hook": "Departure=TenantEvictor " + _moved("vgpu_dra.driver_upgrade.deprecated", "PROG main"),
    "vgpu_dra.driver_upgrade.policy": "Object=vgpu_kube.documents:Document Plan=EvictionPlan plan_departure=plan_evictions",
    "vgpu_dra.events.documents": "Tally=EventCount",
    "vgpu_dra.events.pacing": "Journal=EventQueue",
    "vgpu_dra.kubelet.dra_service": "DraNode=ClaimCallHandler",
    "vgpu_dra.kubelet.paths": "KubeletPaths.left_open=inherited_from",
    "vgpu_dra.kubelet.retries": "held=retry_transient",
    "vgpu_dra.kubelet.sockets": "KubeletSockets.namesake=conflicting_driver_socket",
    "vgpu_dra.library.verdicts": "Verdicts=VerdictCache",
    "vgpu_dra.open_sockets": "LeftOpen=InheritableSockets",
    "vgpu_dra.partitions.holders": "PartitionHolders.each=bindings_by_claim PartitionHolders.is_inhabited=may_have_processes "
    "PartitionHolders.who_runs=running_container",
    "vgpu_dra.partitions.confirmation": "Confirmation=GrantConfirmer",
    "vgpu_dra.partitions.limits_watch": "LimitsWatch.look=poll",
    "vgpu_dra.partitions.pod_resources_client": "ANSWER_S=GET_TIMEOUT_S",
    "vgpu_dra.partitions.policy.assigner": "Assignment=PrepareMode Granted=GrantedShares Placement=PartitionLocation",
    "vgpu_dra.partitions.policy.create_check": "COPIED=COPIED_GRANT_ADVICE ShownDevice=ContainerDeviceNode",
    "vgpu_dra.partitions.policy.holding": "Confirm=KeepBinding Holders=ClaimHolders Make=CreateBinding",
    "vgpu_dra.partitions.policy.kubelet_listing": "Listing=KubeletListing Silence=ListingUnavailable Word=KubeletConfirmation "
    "judge_listing=validate_listing",
    "vgpu_dra.partitions.policy.lazy": "poisoned=poison_mount_edits",
    "vgpu_dra.partitions.policy.limits": "Holder=LimitsOwner",
    "vgpu_dra.partitions.policy.start_check": "Content=FilesystemPath Expected=ExpectedMount expect=expected_mounts",
    "vgpu_dra.partitions.values": "Assigned=AssignedPartition Comparison=SynchronizeResult Replayed=ListedContainer",
    "vgpu_dra.peers.handover_service": "inheriting=receiving_sockets",
    "vgpu_dra.peers.lazy_or_eager": "patience_s=nri_wait_s",
    "vgpu_dra.peers.session_watch": "AWAY_S=ABSENCE_REPORT_S SessionWatch.look=poll",
    "vgpu_dra.pools.kind_switch": "Holdings=DevicesByClaim",
    "vgpu_dra.pools.policy": "Progress=KindSwitchProgress",
    "vgpu_dra.rules": "OfferRules=PublishRules",
    "vgpu_dra.slices.node_offer": "NodeDevices.look_for_stacks=detect_stacks NodeOffer=NodeDevices",
    "vgpu_dra.slices.policy.counters": "price=consumes_counters",
    "vgpu_dra.slices.policy.devices": "Offer=PublishedDevices offer=plan_devices",
    "vgpu_dra.slices.policy.dynamic_mig": "Entry=MigEntry Obstacle=DynamicMigProblem",
    "vgpu_dra.slices.policy.features": "judge_features=derive_features rehearsal=dry_run_slice",
    "vgpu_dra.slices.policy.kinds": "Forms=PublishedKinds Published=StoredDevices plan_forms=plan_kinds",
    "vgpu_dra.slices.policy.slice_documents": "Listed=SliceList",
    "vgpu_dra.slices.policy.slice_limits": "Verdict=ValidatedDevices",
    "vgpu_dra.slices.publisher": "PublishPace=PublishIntervals",
    "vgpu_dra.slices.retirement": "ClaimHoldings=AllocationReader Retirement=PlacementRetirement",
    "vgpu_dra.slices.server_features": "ServerFeatures.ask=detect",
    "vgpu_dra.startup_taint.policy": "Services=ServicesStatus",
    "vgpu_dra.startup_taint.remover": "StartupTaint=StartupTaintRemover",
    "vgpu_dra.tree.ledger": "Held=HeldPartition Quarantined=QuarantinedClaim",
    "vgpu_dra.wiring.startup": "compare_views=check_host_manager_dir let_registry_in=make_registry_directory "
    "tell_quarantined=report_quarantined warn_of_what_containers_see=warn_without_client_mode",
    "vgpu_gpu_setup.instances": "Survey=MigSnapshot",
    "vgpu_gpu_setup.publisher": "Publisher=StatusPublisher",
    "vgpu_gpus.health.diagnosis": "heard_uncorrectable=after_uncorrectable_error heard_xid=after_xid "
    "listening=after_registration looked=after_poll silent=after_timeout",
    "vgpu_gpus.health.monitor": "DEAF_S=HEARTBEAT_TIMEOUT_S HealthMonitor.deafened=on_wait_failed MonitorEar=MonitorEventHandler",
    "vgpu_gpus.health.relay": "Relay=EventDeduplicator",
    "vgpu_gpus.health.taints": "keeping_away=blocking_taints kept_away=blocked_devices",
    "vgpu_gpus.health.values": "State=ReportedHealth",
    "vgpu_gpus.inventory": "CHOOSE_AGAIN=RESCHEDULE_ADVICE Inventory.check_tells_memory=check_reports_memory "
    "Inventory.has_kept=has_same_device Inventory.keeping=with_lost_gpus Traits=GpuAttributes names_share=is_share_device",
    "vgpu_gpus.mps.control_program": "QUESTION=PROBE_COMMAND",
    "vgpu_gpus.nvml.events": "Ear=EventHandler EventListener.ask_anew=register_again",
    "vgpu_gpus.nvml.health": "known=query_optional",
    "vgpu_gpus.nvml.library": "known=query_optional said=query_if_supported",
    "vgpu_gpus.nvml.search": "Search=GpuSearch",
    "vgpu_gpus.nvml.use": "UseReader=UsageReader",
    "vgpu_gpus.readings": "Look=GpuSnapshot",
    "vgpu_gpus.setup.watch": "GpusWithSetup=SetupInventoryCache",
    "vgpu_gpus.use": "GpuNow=GpuSample MigNow=MigSample ProcessUse=ProcessUsage",
    "vgpu_gpus.watch": "Gpus=InventoryCache InventoryCache.look_soon=poll_soon Watcher=PollObserver",
    "vgpu_gpus.xids": "KEEP_AWAY=BLOCKING_CLASSES XidRules.judge=classify XidRules.looks_at_anything=checks_anything "
    "XidRules.looks_beyond_xids=checks_beyond_xids",
    "vgpu_hardware_check.command": "anonymize=vgpu_hardware_check.report:anonymize",
    "vgpu_hardware_check.gpu_checks": _moved("vgpu_hardware_check.deprecated", "check_gpu"),
    "vgpu_hardware_check.probe_process": _moved("vgpu_hardware_check.deprecated", "run_probe"),
    "vgpu_kube.documents": "JsonObject.refusal=error MOST_FINDINGS=MAX_FINDINGS",
    "vgpu_kube.errors": "ApiAway=ApiUnavailable ApiRefused=ApiRejected ApiTooLong=ApiResponseTooLarge",
    "vgpu_kube.pods.claims": "has_ended=vgpu_kube.pods.deprecated:has_terminated "
    + _moved("vgpu_kube.pods.deprecated", "has_terminated"),
    "vgpu_kube.pods.legacy_names": "Names=ResourceNames",
    "vgpu_kube.pods.shared_partitions": "Refused=PartitionsRejected can_run_at_once=can_run_concurrently "
    "users_at_once=concurrent_users",
    "vgpu_kube.requests.asked": "Asked=RequestedDevices Object=vgpu_kube.documents:Document",
    "vgpu_kube.scheduling.claims": "allocation_of=vgpu_kube.fields:allocation",
    "vgpu_kube.scheduling.groups": "PATHS=vgpu_kube.optional_apis:POD_GROUPS",
    "vgpu_kube.requests.limits": "Most=RequestCeiling explain_never=explain_too_large",
    "vgpu_kube.requests.selectors": "Document=vgpu_kube.documents:MutableDocument "
    + _moved("vgpu_kube.requests.deprecated", "note_attributes"),
    "vgpu_kube.share_size": "LEAST_MEMORY_BYTES=MIN_MEMORY_BYTES",
    "vgpu_kubectl.commands.parser": "OF_A_NODE_TOO=NODE_COMMANDS kubectl_flags=vgpu_kubectl.output.arguments.flags:kubectl_flags",
    "vgpu_kubectl.commands.source": "Description=vgpu_kubectl.model.source:PodDescription "
    "Source=vgpu_kubectl.model.source:GpuSource",
    "vgpu_kubectl.features.sizing.lasting": "owner_of=vgpu_kube.fields:controller "
    + _moved(_KUBECTL_ADAPTERS, "find_lasting_change for_cluster"),
    "vgpu_kubectl.features.sizing.changes": _moved("vgpu_kubectl.output.commands", "with_flags"),
    "vgpu_kubectl.features.sizing.strategies": _moved("vgpu_kubectl.features.deprecated.rollout", "is_rolling"),
    "vgpu_kubectl.features.advice.budgets": _moved(_KUBECTL_ADAPTERS, "exact_charges"),
    "vgpu_kubectl.features.advice.risks": _moved(f"{_KUBECTL_PREDICTION}.state", "workloads_of"),
    "vgpu_kubectl.features.deprecated.budgets": _moved(
        "vgpu_kubectl.features.advice.budgets", "ChargeCalculator charged_claims exact_charges parse_budgets sum_charges"
    ),
    "vgpu_kubectl.features.deprecated.rollout": _moved(_KUBECTL_SIZING, "NEEDS_BUDGET plan_room"),
    "vgpu_kubectl.features.diagnosis.limits": _moved(f"{_KUBECTL_PREDICTION}.reading", "find_view"),
    "vgpu_kubectl.features.diagnosis.out_of_memory": _moved(_KUBECTL_ADAPTERS, "plan_memory_bytes"),
    "vgpu_kubectl.features.diagnosis.pod": "reading_once=with_diagnosis_cache",
    "vgpu_kubectl.features.diagnosis.shares": _moved("vgpu_kubectl.features.diagnosis.growth", "explain_growth"),
    "vgpu_kubectl.features.doctor.finding": "REINSTALL=vgpu_kubectl.model.installed.workloads:REINSTALL named=join_names",
    "vgpu_kubectl.features.doctor.nodes": "node_events=read_node_warnings "
    "faults=vgpu_kubectl.features.installation.readiness:read_pod_faults " + _moved(_KUBECTL_ADAPTERS, "examine_events"),
    "vgpu_kubectl.features.doctor.policy.allocation_checks": "Allocations=UnusableClaimFinder",
    "vgpu_kubectl.features.doctor.policy.autoscaler_checks": "KEPT=TAINT_KEPT_REASON",
    "vgpu_kubectl.features.doctor.policy.enforcement_checks": "Report=NodeReport",
    "vgpu_kubectl.features.doctor.policy.event_checks": "unless_disproved_by_pods=drop_resolved_by_pods "
    "unless_disproved_by_slices=drop_resolved_by_slices",
    "vgpu_kubectl.features.doctor.policy.lost_claims": "LostClaims=LostClaimFinder",
    "vgpu_kubectl.features.doctor.policy.node_checks": "LABEL=vgpu_kubectl.model.installed.workloads:LABEL "
    "OPEN_PORTS=vgpu_kubectl.model.installed.workloads:OPEN_PORTS "
    "explain_unready=vgpu_kubectl.features.installation.readiness:explain_unready "
    "tell_events=report_events unselected=report_unselected",
    "vgpu_kubectl.features.doctor.policy.restore_checks": "Leftovers=OrphanFinder",
    "vgpu_kubectl.features.doctor.policy.webhook_checks": "judge_probe=validate_probe",
    "vgpu_kubectl.features.doctor.policy.workload_checks": "shown_selector=format_selector",
    "vgpu_kubectl.features.installation.driver": "Driver=DriverState",
    "vgpu_kubectl.features.recommend.actions": _moved(
        "vgpu_kubectl.features.deprecated.recommend.actions", "plan_advice resize_action"
    ),
    "vgpu_kubectl.features.recommend.allocations": "Holding=PodAllocations Observed=ObservedAllocation "
    "find_holdings=find_pod_allocations",
    "vgpu_kubectl.features.recommend.notes": "MOST_LOGS=MAX_LOGS",
    "vgpu_kubectl.features.recommend.plan": _moved(_KUBECTL_SIZING, "plan_workload"),
    "vgpu_kubectl.features.recommend.reading": _moved("vgpu_kubectl.features.deprecated.recommend.reading", "read_workloads"),
    "vgpu_kubectl.features.report.output": "shown=render_report",
    "vgpu_kubectl.features.report.policy.arguments": "Before=RelativeStart",
    "vgpu_kubectl.features.report.policy.charges": "Amount=MeasuredHours Holder=ContainerDevice Reading=UsageIntegrals",
    "vgpu_kubectl.features.report.policy.document": "StatedGap=ReportedGap",
    "vgpu_kubectl.features.report.policy.spans": "shown_time=format_time",
    "vgpu_kubectl.features.report.prometheus": "TooLarge=QueryTooLarge",
    "vgpu_kubectl.features.report.reading": "Piece=SpanData",
    "vgpu_kubectl.features.resize.lasting": f"{_moved(_KUBECTL_SIZING, 'read_budget')} "
    "find_change=vgpu_kubectl.features.deprecated.resize.lasting:find_change",
    "vgpu_kubectl.features.resize.policy.capacity": "ASK=DRY_RUN_ADVICE Free=FreeCapacity",
    "vgpu_kubectl.features.resize.policy.choice": "Choice=StepChooser listed=format_with_details "
    + _moved(_KUBECTL_METHODS, "StepChooser.detour StepChooser.explain_detour"),
    "vgpu_kubectl.features.resize.policy.edits": _moved("vgpu_kubectl.features.sizing.changes", "in_words"),
    "vgpu_kubectl.features.resize.policy.obstacles": "NotAdded=ExtensionRejected",
    "vgpu_kubectl.features.resize.policy.plan": _moved(_KUBECTL_ADAPTERS, "plan_attach plan_resize"),
    "vgpu_kubectl.features.resize.policy.progress": "judge_waiting=describe_wait",
    "vgpu_kubectl.features.sizing.sizes": "GIB=vgpu_state.units:GIB MIB=vgpu_state.units:MIB memory_quantity=format_quantity "
    "Wanted=RequestedTotals " + _moved(_KUBECTL_METHODS, "Size.amount"),
    "vgpu_kubectl.features.selftest.offers": "NotRunning=ProbeNotRunning",
    "vgpu_kubectl.features.selftest.policy.attach_checks": "judge_attached=validate_attached judge_closed=validate_closed",
    "vgpu_kubectl.features.selftest.policy.cuda_checks": "judge_log=validate_log",
    "vgpu_kubectl.features.selftest.policy.monitor_check": "judge_usage=validate_usage",
    "vgpu_kubectl.features.selftest.policy.pod_check": "has_ended=has_terminated judge_ended=explain_terminated "
    "judge_shares=validate_shares",
    "vgpu_kubectl.features.selftest.policy.verdicts.compute": "judge_compute=validate_compute",
    "vgpu_kubectl.features.selftest.policy.verdicts.device": "judge_device=validate_device judge_strategy=validate_strategy",
    "vgpu_kubectl.features.selftest.policy.verdicts.driver_limit": "judge_driver=validate_driver_limit",
    "vgpu_kubectl.features.selftest.policy.verdicts.instance": "judge_created=validate_created "
    "judge_destroyed=validate_destroyed",
    "vgpu_kubectl.features.selftest.policy.verdicts.remedies": "explained=with_log_context judge_defect=report_defect "
    "judge_error=report_error",
    "vgpu_kubectl.features.selftest.policy.verdicts.routes": "has_moved=reflects_allocation judge_denial=explain_denial "
    "judge_route=validate_route",
    "vgpu_kubectl.features.selftest.policy.verdicts.share": "judge_share=validate_share",
    "vgpu_kubectl.features.selftest.policy.verdicts.utilization": "judge_load=validate_load "
    "judge_utilization=validate_utilization",
    "vgpu_kubectl.features.ui.document": "Document=vgpu_kube.documents:MutableDocument",
    "vgpu_kubectl.features.ui.latest": "Latest=DocumentCache State=EncodedDocument",
    "vgpu_kubectl.features.ui.reading": "Reading=PageReader",
    "vgpu_kubectl.features.ui.unclaimed": "note_names=record_names",
    "vgpu_kubectl.features.ui.waiting": "note_claims=record_claims "
    + _moved("vgpu_kubectl.features.deprecated.waiting", "explain_waiting note_unserved"),
    "vgpu_kubectl.features.why.advice": "Advice=RemovalAdvice plan_advice=plan_removal "
    + _moved(_KUBECTL_ADAPTERS, "explain_holders"),
    "vgpu_kubectl.features.why.bound.termination": "Surroundings=NodeObstacles",
    "vgpu_kubectl.features.why.devices.dynamic_mig": "closing_taints=blocking_taints explain_all=explain_allocation_mode_all",
    "vgpu_kubectl.features.why.pending": "judge_pending=evaluate_pending",
    "vgpu_kubectl.features.why.placement": f"NOBODY=NO_HOLDERS {_moved(_KUBECTL_METHODS, 'Placement.fill Placement.only_on')} "
    + _moved("vgpu_kubectl.features.deprecated.placement", "by_node fit_together fits room"),
    "vgpu_kubectl.features.why.reading": _moved(f"{_KUBECTL_PREDICTION}.reading", "find_cluster_state"),
    "vgpu_kubectl.features.why.resources": _moved("vgpu_kubectl.features.why.pool.offers", "explain_share"),
    "vgpu_kubectl.features.why.shares": _moved(
        "vgpu_kubectl.features.deprecated.shares", "explain_classic explain_requests explain_words"
    ),
    "vgpu_kubectl.features.why.snapshot": "Holding=AllocatedClaim listed=vgpu_kubectl.output.lists:listed",
    "vgpu_kubectl.features.why.tenant.quotas": _moved(f"{_KUBECTL_PREDICTION}.quotas", "quota_amount quota_usage"),
    "vgpu_kubectl.features.why.tenant.remedies": _moved(
        f"{_KUBECTL_PREDICTION}.remedies", "explain_oversized largest_size resize smaller_share stop_predecessors validate_share"
    ),
    "vgpu_kubectl.model.amounts": "shown_duration=format_duration shown_gib=format_gib shown_percent=format_percent "
    "shown_replicas=format_replicas",
    "vgpu_kubectl.model.cluster": "ClassicNode=DevicePluginNode Holder=GpuHolder Object=vgpu_kube.documents:MutableDocument "
    "join_parts=build_cluster",
    "vgpu_kubectl.model.documents": "CLASSIC=WHOLE_GPU_RESOURCE Given=AllocatedDevice Offered=PublishedGpu Place=GpuLocation "
    "asked_classic=requested_whole_gpus quantity=vgpu_kubectl.model.amounts:quantity shown_taint=format_taint",
    "vgpu_kubectl.model.events": "container_troubles=container_problems meanings=explain_known_messages "
    "start_refusals=start_rejections",
    "vgpu_kubectl.model.installed.location": "DEFAULT_NAMESPACE=vgpu_kubectl.model.objects.names:DEFAULT_NAMESPACE",
    "vgpu_kubectl.model.installed.remedies": "tailor=adapt_remedies",
    "vgpu_kubectl.model.objects.claim_usage": "Published=PublishedReading",
    "vgpu_kubectl.model.objects.dynamic_mig": "most_bytes=max_memory_bytes shown=format_layout shown_slices=format_slices",
    "vgpu_kubectl.model.objects.plugin_resources": "implicit_claim=vgpu_kube.fields:extended_claim_status",
    "vgpu_kubectl.model.owners": "owner_of=vgpu_kube.fields:controller",
    "vgpu_kubectl.model.pod_parts": "Amount=GpuAmount Part=ContainerGpu claim_names=vgpu_kube.fields:claim_names",
    "vgpu_kubectl.model.requests": "Classes=DeviceClassIndex OURS=DEFAULT_CLASSES "
    + _moved("vgpu_kubectl.features.deprecated.waiting", "extended_requests")
    + " "
    + _moved(_KUBECTL_ADAPTERS, "read_classes"),
    "vgpu_kubectl.model.services": "NAMESPACE=vgpu_kubectl.model.objects.names:DEFAULT_NAMESPACE is_there=is_active "
    + _moved(_KUBECTL_ADAPTERS, "PODS"),
    "vgpu_kubectl.model.source": "Description=PodDescription Source=GpuSource",
    "vgpu_kubectl.model.summary": "Group=GpuGroup",
    "vgpu_kubectl.model.usability": "Place=GpuLocation is_finished=vgpu_kube.fields:has_terminated places_of=allocated_gpus",
    "vgpu_kubectl.output.arguments.order": "normalize=normalize_arguments",
    "vgpu_kubectl.output.tables": "classic_table=device_plugin_table",
    "vgpu_kubectl.output.terminal.answer": "Answer=CommandResult",
    "vgpu_kubectl.output.terminal.printing": "tell=print_stderr",
    "vgpu_kubectl.transport.api": "Api.at_once=run_concurrently UnixConnection=vgpu_kubectl.transport.http:UnixConnection",
    "vgpu_kubectl.transport.pages": "Readers=PageParserPool collect_less_garbage=reduce_gc_frequency",
    "vgpu_kubectl.transport.text": "Object=vgpu_kube.documents:MutableDocument "
    + _moved("vgpu_kubectl.transport.deprecated", "split_items"),
    "vgpu_monitor.policy.container_use": "containers_in_use=container_usage",
    "vgpu_monitor.policy.driver_limits": "Reading=DmemReading",
    "vgpu_monitor.policy.gpu_use": "gpus_in_use=gpu_usage",
    "vgpu_monitor.policy.holdings": "Holder=ContainerIdentity Holding=ContainerAllocation holdings=container_allocations",
    "vgpu_monitor.shared_loads": "SharedLoads=UtilizationPublisher",
    "vgpu_monitor.sources.gpus": "GpusInUse=GpuUsageSource",
    "vgpu_monitor.sources.source": "PATIENCE_S=READ_TIMEOUT_S Source.has_been_asked=has_been_polled",
    "vgpu_mps.control_daemon": "ControlDaemon.end_if_silent=kill_if_unresponsive QUESTION=PROBE_COMMAND",
    "vgpu_mps.supervisor": "LOOK_S=POLL_S Supervisor.look=poll",
    "vgpu_nri.containers": "Subject=HookTarget",
    "vgpu_nri.hook_rules": "refusal=rejection_message",
    "vgpu_nri.lease": "Pace=LeaseTiming",
    "vgpu_nri.ledger.files": "ContainerFiles.tell=mark_delivered",
    "vgpu_nri.ledger.ledger": "Holding=LiveContainer MAX_KEPT=MAX_TRACKED",
    "vgpu_nri.plugin_service": "Notices=SessionCallbacks Surroundings=SessionDependencies",
    "vgpu_nri.runtime.succession": "Heir=Standby Inheritance=InheritedSession Successors=HandoverServer",
    "vgpu_nri.runtime.transport": "CallRefused=CallRejected Trunk=RuntimeConnection",
    "vgpu_registry.containers.processes": "Processes.look=identify_caller",
    "vgpu_registry.held_calls": "ANSWER_S=RESPONSE_MARGIN_S AT_ONCE=MAX_CONCURRENT_READS",
    "vgpu_registry.policy": "Holding=BoundPartition Look=ProcessSnapshot Question=BindRequest Seen=CgroupSnapshot "
    "Words=ReportedIdentity judge_caller=validate_caller judge_holding=validate_binding judge_process=validate_process "
    "judge_registration=validate_registration judge_unbound=validate_unbound judge_words=validate_identity",
    "vgpu_registry.registry_service": "REMEMBERED=HISTORY_SIZE",
    "vgpu_registry.pid_refresher": "PidRefresher.look_again=refresh Reread=PidRefresher",
    "vgpu_state.files.library": "judge_elf=validate_elf judge_library=validate_library judge_preload_list=validate_preload_list",
    "vgpu_state.grants": "ShownGrant=PresentedGrant",
    "vgpu_state.ids": "component_name=eager_partition_name",
    "vgpu_state.reader": "Remembered=DirectoryCache",
    "vgpu_state.usage": "ContainerUse=ContainerUsage GpuUse=PhysicalGpuUsage NodeUse=NodeUsage PartUse=DeviceUsage",
    "vgpu_webhook.admission": "Answer=AdmissionResponse Judge=AdmissionHandler encode_answer=encode_response",
    "vgpu_webhook.budgets.validator": "BudgetJudge=BudgetValidator",
    "vgpu_webhook.budgets.policy.demands": "judge_writes=validate_writes",
    "vgpu_webhook.budgets.policy.room": "Claim=ChargedClaim judge_demands=validate_demands "
    + _moved("vgpu_webhook.budgets.policy.deprecated", "judge_claims"),
    "vgpu_webhook.budgets.policy.sentences": "explain_refusal=explain_over_budget",
    "vgpu_webhook.budgets.reservations": "Floor=VersionFloor Record=ReservationLease",
    "vgpu_webhook.budgets.usage": "Cache=UsageCache Census=ClaimCount",
    "vgpu_webhook.certificates.policy.pair": "Pair=KeyPair is_due=needs_renewal",
    "vgpu_webhook.certificates.upkeep": "Certificates.look_again=poll_now Certificates.wait_there=wait_loaded "
    "Source=CertificateSource",
    "vgpu_webhook.claims.validator": "ClaimJudge=ClaimValidator",
    "vgpu_webhook.cluster.gone": "GoneUids=DeletedUids",
    "vgpu_webhook.cluster.hardware": "Device=vgpu_kube.requests.hardware:DeviceModel "
    "Offer=vgpu_kube.requests.hardware:SliceDevices",
    "vgpu_kube.cluster.kept": "judged_spec=reduced_spec",
    "vgpu_webhook.cluster.selectors": "Device=vgpu_kube.cel.matching:CelDevice",
    "vgpu_kube.cluster.watched": "Versioned=VersionedWatchCache Watched=WatchCache",
    "vgpu_webhook.conversion.converter": "OldNames=LegacyConverter ShortForm=ShortFormConverter",
    "vgpu_webhook.conversion.policy.asks": "Ask=GpuRequest Names=ResourceNames ask_of=request_from_amounts "
    "read_ask=read_legacy_request",
    "vgpu_webhook.conversion.policy.differences": "of_node_name=explain_node_name",
    "vgpu_webhook.conversion.policy.init_claims": "Claim=PlannedClaim User=GpuContainer",
    "vgpu_webhook.conversion.policy.placement": "CHOOSING=PLACEMENT_ANNOTATIONS of_policy=explain_compute_policy",
    "vgpu_webhook.conversion.policy.pod_changes": "Circumstances=ConversionContext",
    "vgpu_webhook.conversion.policy.pod_edits": "KINDS=CONTAINER_FIELDS asked_text=encode_record "
    "find_asking=find_gpu_containers plan_repetition=plan_reapply",
    "vgpu_webhook.conversion.policy.short_form": "read_ask=read_share_request",
    "vgpu_webhook.conversion.quota.validator": "QuotaJudge=QuotaValidator",
    "vgpu_webhook.entries.entries": "Entries=WebhookEntries WebhookEntries.have_trusted=publish_authority",
    "vgpu_webhook.metadata.validator": "MetadataJudge=MetadataValidator",
    "vgpu_webhook.metadata.keys": "Holder=MetadataOwner",
    "vgpu_webhook.packing.hints.policy.inventory": "keep_node=vgpu_kube.cluster.kept:keep_node "
    "keep_slice=vgpu_kube.cluster.kept:keep_slice",
    "vgpu_webhook.packing.hints.policy.planner": "Write=HintWrite",
    "vgpu_webhook.packing.hints.policy.rooms": "Demand=DeviceDemand Room=NodeCapacity",
    "vgpu_webhook.pods.claim_finder": "Finder=ClaimFinder",
    "vgpu_webhook.pods.validator": "PodJudge=PodValidator",
    "vgpu_webhook.pods.policy.pod_rules": "Place=PodEnvironment faults_beside=faults_with_other_pods",
    "vgpu_webhook.pods.policy.used_claims": "Source=ClaimSource",
    "vgpu_webhook.search.steps": "certain=certain_candidates",
    "vgpu_webhook.serving.acceptor": "Guests=FairAcceptor",
}
"""By today's module path: its entries, separated by spaces.

An entry is `Old=New`, `Old=other.module:New` or `Class.old=new`, where `Class` is today's name.
"""
