# The first sentence of a description says what clients notice. make reference copies it into the runbooks.
groups:
  - name: fairlead
    rules:
      - alert: FairleadNoSpeakers
        expr: absent(fairlead_speaker_vips_held)
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: No speaker answers Prometheus
          description: "If the speakers are really down, no VIP answers. See kubectl get pods in the namespace of Fairlead."
          runbook_url: "https://github.com/fairlead/fairlead/blob/main/docs/operate/runbooks.md#fairleadnospeakers"
      - alert: FairleadVIPWithoutHolder
        # NoLocalPod is a Service with externalTrafficPolicy Local and without a pod, which its owner may want.
        # NoBGPPeer has the next alert. The second half is for VIPs without a Service.
        expr: |-
          max by (service_namespace, service_name) (fairlead_vip_without_holder_service
            and on (vip) fairlead_vip_without_holder{reason!~"NoLocalPod|NoBGPPeer"})
          or max by (vip) (fairlead_vip_without_holder{reason!~"NoLocalPod|NoBGPPeer"}
            unless on (vip) fairlead_vip_without_holder_service)
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "No node announces {{ if $labels.service_name }}Service {{ $labels.service_namespace }}/{{ $labels.service_name }}{{ else }}{{ $labels.vip }}{{ end }}"
          description: "Clients get no answer. kubectl fairlead why {{ if $labels.service_name }}{{ $labels.service_namespace }}/{{ $labels.service_name }}{{ else }}{{ $labels.vip }}{{ end }} names the reason."
          runbook_url: "https://github.com/fairlead/fairlead/blob/main/docs/operate/runbooks.md#fairleadvipwithoutholder"
      - alert: FairleadNoBGPPeer
        expr: count(max by (vip) (fairlead_vip_without_holder{reason="NoBGPPeer"})) > 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: Fairlead announces no route, because no node has a BGPPeer
          description: "Clients reach no VIP by BGP, unless another program announces the pools. Restore the BGPPeer. If a program such as Calico announces them, add no BGPPeer, and list this alert in the chart's monitoring.disabledAlerts."
          runbook_url: "https://github.com/fairlead/fairlead/blob/main/docs/operate/runbooks.md#fairleadnobgppeer"
      - alert: FairleadConnectionsUnanswered
        # Older speakers name no Service, and confirm nothing by a probe.
        expr: max by (service_namespace, service_name) (fairlead_speaker_unanswered{connections="all", service_name!=""})
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "Service {{ $labels.service_namespace }}/{{ $labels.service_name }} has a port at which no backend answers"
          description: "Clients keep trying, and fail. kubectl fairlead test {{ $labels.service_namespace }}/{{ $labels.service_name }} looks for the cause."
          runbook_url: "https://github.com/fairlead/fairlead/blob/main/docs/operate/runbooks.md#fairleadconnectionsunanswered"
      - alert: FairleadSomeConnectionsUnanswered
        expr: |-
          (max by (service_namespace, service_name) (fairlead_speaker_unanswered{service_name!=""})
            unless on (service_namespace, service_name) fairlead_speaker_unanswered{connections="all"})
          or max by (vip) (fairlead_speaker_unanswered{service_name=""})
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Some connections to {{ if $labels.service_name }}Service {{ $labels.service_namespace }}/{{ $labels.service_name }}{{ else }}{{ $labels.vip }}{{ end }} get no answer"
          description: "Some clients wait or are refused. kubectl fairlead why {{ if $labels.service_name }}{{ $labels.service_namespace }}/{{ $labels.service_name }}{{ else }}{{ $labels.vip }}{{ end }} names the pods or the node."
          runbook_url: "https://github.com/fairlead/fairlead/blob/main/docs/operate/runbooks.md#fairleadsomeconnectionsunanswered"
      - alert: FairleadBackendEjected
        expr: max by (service_namespace, service_name) (fairlead_speaker_backends_ejected) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "A backend of Service {{ $labels.service_namespace }}/{{ $labels.service_name }} accepts no connection"
          description: "The other backends serve the clients of the Service. kubectl fairlead why {{ $labels.service_namespace }}/{{ $labels.service_name }} names it."
          runbook_url: "https://github.com/fairlead/fairlead/blob/main/docs/operate/runbooks.md#fairleadbackendejected"
      - alert: FairleadNoLeader
        expr: (max(fairlead_controller_leader) or vector(0)) < 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: No controller works
          description: "Services that have addresses go on answering, and new Services get none. See the controllers' logs."
          runbook_url: "https://github.com/fairlead/fairlead/blob/main/docs/operate/runbooks.md#fairleadnoleader"
      - alert: FairleadServicesWait
        expr: max(fairlead_controller_waiting_services) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} Services or reservations wait for an address"
          description: "Clients cannot reach these Services yet. The condition fairlead.dev/Allocated of each Service says why."
          runbook_url: "https://github.com/fairlead/fairlead/blob/main/docs/operate/runbooks.md#fairleadserviceswait"
      - alert: FairleadPoolNearlyFull
        expr: |-
          max by (pool, family) (fairlead_pool_addresses{state="available"})
            / max by (pool, family) (fairlead_pool_addresses{state="capacity"}) < 0.1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Less than a tenth of the {{ $labels.family }} addresses of VIPPool {{ $labels.pool }} is free"
          description: "Clients notice nothing, but a full pool gives new Services no address. Add a range to the pool, or delete Services that do not need their addresses any more."
          runbook_url: "https://github.com/fairlead/fairlead/blob/main/docs/operate/runbooks.md#fairleadpoolnearlyfull"
      - alert: FairleadAddressConflict
        expr: fairlead_speaker_address_conflicts > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "A host outside the cluster uses {{ $value }} VIPs"
          description: "Some clients reach that host instead of their Service. The condition AddressConflict of the VIPs names its MAC address."
          runbook_url: "https://github.com/fairlead/fairlead/blob/main/docs/operate/runbooks.md#fairleadaddressconflict"
      - alert: FairleadNoBackends
        # Failed checks may be wrong, and unanswered pods only busy, but both together are an outage.
        # Where nothing watches the answers, failed checks are the only sign of an outage.
        # A port with connections="all" has FairleadConnectionsUnanswered.
        # The second half is for older speakers and hosts, which name no Service.
        expr: |-
          max by (service_namespace, service_name) (fairlead_speaker_quorum_lost{connections="refused"}
            or (fairlead_speaker_quorum_lost{answers="unwatched"}
              unless on (service_namespace, service_name) ALERTS{alertname="FairleadConnectionsUnanswered", alertstate="firing"})
            or (fairlead_speaker_quorum_lost and on (vip, port, protocol) fairlead_speaker_unanswered{connections="some"}))
          or (fairlead_speaker_frontends_without_quorum > 0 unless fairlead_speaker_reconcile_refusals_total)
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ if $labels.instance }}A port on {{ or $labels.node $labels.instance }} has too few healthy backends{{ else }}Service {{ $labels.service_namespace }}/{{ $labels.service_name }} has too few healthy backends{{ end }}"
          description: "Clients fail, or Fairlead cannot see whether they do. The events of its VIP name the ports and the failed checks."
          runbook_url: "https://github.com/fairlead/fairlead/blob/main/docs/operate/runbooks.md#fairleadnobackends"
      - alert: FairleadHealthChecksFail
        expr: |-
          max by (service_namespace, service_name) (fairlead_speaker_quorum_lost)
            unless on (service_namespace, service_name) (fairlead_speaker_quorum_lost{connections="refused"}
              or fairlead_speaker_quorum_lost{answers="unwatched"}
              or (fairlead_speaker_quorum_lost and on (vip, port, protocol) fairlead_speaker_unanswered{connections="some"}))
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Too few backends of Service {{ $labels.service_namespace }}/{{ $labels.service_name }} pass their health check"
          description: "Connections go to all backends, or to the last resort. The events of its VIP name the failed checks."
          runbook_url: "https://github.com/fairlead/fairlead/blob/main/docs/operate/runbooks.md#fairleadhealthchecksfail"
      - alert: FairleadServiceHasNoBackends
        # Only a warning, because the owner of a Service may have scaled it to zero.
        expr: |-
          max by (service_namespace, service_name) (fairlead_vip_without_backends) > 0
            unless on (service_namespace, service_name) fairlead_speaker_quorum_lost
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Service {{ $labels.service_namespace }}/{{ $labels.service_name }} has a port without a ready backend"
          description: "Clients get no answer. kubectl fairlead test names the reason."
          runbook_url: "https://github.com/fairlead/fairlead/blob/main/docs/operate/runbooks.md#fairleadservicehasnobackends"
      - alert: FairleadNoBGPSession
        expr: |-
          fairlead_speaker_bgp_sessions{state="established"} == 0
            and ignoring (state) fairlead_speaker_bgp_sessions{state="down"} > 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ or $labels.node $labels.instance }} has no BGP session"
          description: "The node gets no connections for VIPs by BGP. See kubectl get bgppeers.fairlead.dev for the reason."
          runbook_url: "https://github.com/fairlead/fairlead/blob/main/docs/operate/runbooks.md#fairleadnobgpsession"
      - alert: FairleadNoRelay
        expr: fairlead_relay_up == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ or $labels.node $labels.instance }} has no relay for the PROXY protocol"
          description: "Ports with a header take no connections through this node. See kubectl fairlead status."
          runbook_url: "https://github.com/fairlead/fairlead/blob/main/docs/operate/runbooks.md#fairleadnorelay"
      - alert: FairleadRelayIsFull
        expr: sum by (instance, node, pod) (increase(fairlead_relay_failed_connections_total{reason!="backend"}[10m])) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The relay of {{ or $labels.node $labels.instance }} resets connections for lack of room"
          description: "Some clients of ports with the PROXY protocol get a reset. The metric names the Service. Raise --max-connections of the relay, and its memory."
          runbook_url: "https://github.com/fairlead/fairlead/blob/main/docs/operate/runbooks.md#fairleadrelayisfull"
      - alert: FairleadDatapathFails
        # One Service can cause refusals on every node, so they have the next alert. Older speakers do not count them.
        expr: |-
          increase(fairlead_speaker_reconcile_failures_total[10m]) > 5
            unless increase(fairlead_speaker_reconcile_failures_total[10m]) - increase(fairlead_speaker_reconcile_refusals_total[10m]) <= 5
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "The speaker of {{ or $labels.node $labels.instance }} cannot program its node"
          description: "Clients of the VIPs on this node may get no answer. The speaker's log and the events of VIPs say what the kernel refuses."
          runbook_url: "https://github.com/fairlead/fairlead/blob/main/docs/operate/runbooks.md#fairleaddatapathfails"
      - alert: FairleadKernelRefusesVIPs
        expr: count(increase(fairlead_speaker_reconcile_refusals_total[10m]) > 0)
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "The kernels of {{ $value }} nodes refuse some VIPs"
          description: "Clients of these VIPs fail if no other node can take them. The nodes may lack the module of a scheduler. The events of the VIPs say what is refused."
          runbook_url: "https://github.com/fairlead/fairlead/blob/main/docs/operate/runbooks.md#fairleadkernelrefusesvips"
      - alert: FairleadSignsOfLifeBlocked
        # One closed node makes all others miss it, so there is one alert for the cluster.
        expr: count(fairlead_speaker_unheard_peers > 0) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} speakers get no peer keepalives from some living speakers"
          description: "A failover takes seconds longer. Open UDP port 7475 between the nodes that kubectl fairlead status names."
          runbook_url: "https://github.com/fairlead/fairlead/blob/main/docs/operate/runbooks.md#fairleadsignsoflifeblocked"
      - alert: FairleadNodeDoesNotAnswer
        # Kubernetes gives a node without power up within a minute, and then the series ends.
        expr: count by (dead_node) (fairlead_speaker_dead_nodes) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Node {{ $labels.dead_node }} does not answer the pings of {{ $value }} speakers, and Kubernetes has not given it up"
          description: "The backends on this node get no new connections. Look at the network between the nodes, and at their firewalls."
          runbook_url: "https://github.com/fairlead/fairlead/blob/main/docs/operate/runbooks.md#fairleadnodedoesnotanswer"
      - alert: FairleadNodeIsChanged
        expr: sum by (instance, node, pod, layer) (increase(fairlead_speaker_repairs_total[10m])) > 5
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "Another program undoes the {{ $labels.layer }} settings of {{ or $labels.node $labels.instance }} again and again"
          description: "Connections may fail until the speaker has repaired each change. The events Repaired of the Node say who may do so."
          runbook_url: "https://github.com/fairlead/fairlead/blob/main/docs/operate/runbooks.md#fairleadnodeischanged"
      - alert: FairleadConntrackNearlyFull
        expr: fairlead_speaker_conntrack_entries / fairlead_speaker_conntrack_limit > 0.8
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "The conntrack table of {{ or $labels.node $labels.instance }} is {{ $value | humanizePercentage }} full"
          description: "A full table drops new connections. Raise net.netfilter.nf_conntrack_max (kube-proxy: --conntrack-max-per-core)."
          runbook_url: "https://github.com/fairlead/fairlead/blob/main/docs/operate/runbooks.md#fairleadconntracknearlyfull"
      - alert: FairleadIPVSTableIsLarge
        expr: fairlead_speaker_ipvs_memory_ratio > 0.05
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "IPVS connections take {{ $value | humanizePercentage }} of the memory of {{ or $labels.node $labels.instance }}"
          description: "Clients notice nothing until the node runs out of memory. The table has no limit. If most connections are active, many may be abandoned: lower --tcp-idle-timeout."
          runbook_url: "https://github.com/fairlead/fairlead/blob/main/docs/operate/runbooks.md#fairleadipvstableislarge"
      - alert: FairleadSNATFails
        # Two packets that race for one entry count, too, so a few failures are normal.
        expr: rate(fairlead_speaker_conntrack_insert_failures_total[5m]) > 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ or $labels.node $labels.instance }} drops new connections, probably because SNAT finds no free source port"
          description: "Some new connections wait a second or longer, or fail. Add backends to the busiest Service (kubectl fairlead top), or use forwarding Transparent."
          runbook_url: "https://github.com/fairlead/fairlead/blob/main/docs/operate/runbooks.md#fairleadsnatfails"
