# Alert rules for Prometheus on what zkdash's /metrics says. Only if Prometheus is to alert: zkdash has such rules itself.
#
#   rule_files: [zkdash.rules.yml]
#
# During planned maintenance of a whole cluster, only damaged or lost data is reported about it.
#
# A range needs two scrapes, and Prometheus scrapes once a minute by default. So no range is shorter than 5m.
#
# Tested by: promtool test rules tests/data/zkdash.rules.test.yml
groups:
  - name: zkdash
    rules:
      - alert: ZooKeeperClusterLost
        expr: zkdash_cluster_state{state="LOST"} == 1
          unless on (cluster) zkdash_cluster_status{level="maintenance"} == 1
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.cluster }}: zkdash's session is LOST"
          description: "No server of {{ $labels.cluster }} has responded to zkdash within the session timeout."
      - alert: ZooKeeperServerDown
        expr: zkdash_server_up == 0
          unless on (cluster) zkdash_cluster_status{level="maintenance"} == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}: {{ $labels.server }} does not serve"
          description: "Look at the machine and the process of the server, and at its log."
      - alert: ZooKeeperQuorumAtRisk
        expr: zkdash_cluster_may_fail <= 0 and on (cluster) zkdash_cluster_servers >= 3
          unless on (cluster) zkdash_cluster_status{level="maintenance"} == 1
        for: 30s
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}: one more failure loses the quorum"
          description: "Look at the servers that don't serve."
      - alert: ZooKeeperNoQuorum
        expr: zkdash_cluster_health{health="no-quorum"} == 1
          unless on (cluster) zkdash_cluster_status{level="maintenance"} == 1
        for: 10s
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.cluster }}: no quorum"
          description: "Clients can't write. Check the server logs and the network between the servers."
      - alert: ZooKeeperWritesStuck
        expr: min by (cluster) (zkdash_cluster_writes_answered) == 0
          unless on (cluster) zkdash_cluster_status{level="maintenance"} == 1
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.cluster }}: writes stalled"
          description: "Check the leader's log and every server's disks, and take a thread dump of the leader."
      # Every outage that the rules above don't report, such as lost data or an unavailable application.
      - alert: ZooKeeperOutage
        expr: max by (cluster, impact) (zkdash_cluster_impact{impact!="none"}) == 1
          unless on (cluster) (
            zkdash_cluster_state{state="LOST"} == 1
            or zkdash_cluster_health{health="no-quorum"} == 1
            or zkdash_cluster_writes_answered == 0
          )
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.cluster }} has an outage: {{ $labels.impact }}"
          description: "The cluster's page in zkdash shows the cause and the next step."
      - alert: ZooKeeperElection
        expr: sum by (cluster) (increase(zkdash_server_elections_total[5m])) > 0
          unless on (cluster) max_over_time(zkdash_cluster_status{level="maintenance"}[5m]) == 1
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}: a leader was elected"
          description: "Check which server lost leadership, and why."
      # The current average latency. Servers before 3.6 report only the average since they began to serve.
      - alert: ZooKeeperLatencyHigh
        expr: zkdash_server_latency_average_seconds > 0.1
          unless on (cluster) zkdash_cluster_status{level="maintenance"} == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}: {{ $labels.server }} has an average latency of {{ $value | humanizeDuration }}"
          description: "Check outstanding requests, fsync time and the busiest clients."
      - alert: ZooKeeperOutstandingRequests
        expr: zkdash_server_outstanding_requests > 20
          unless on (cluster) zkdash_cluster_status{level="maintenance"} == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}: {{ $value }} outstanding requests on {{ $labels.server }}"
          description: "Check fsync time, CPU and the busiest clients."
      - alert: ZooKeeperFsyncSlow
        expr: rate(zkdash_server_fsync_seconds_total[5m]) > 0.1
          unless on (cluster) zkdash_cluster_status{level="maintenance"} == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}: {{ $labels.server }} spends {{ $value | humanizePercentage }} of its time in fsync"
          description: "Check the dataLogDir disk, and what else is writing to it."
      - alert: ZooKeeperConnectionsRejected
        expr: increase(zkdash_server_connections_rejected_total[5m]) > 0
          unless on (cluster) max_over_time(zkdash_cluster_status{level="maintenance"}[5m]) == 1
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}: {{ $labels.server }} is rejecting connections"
          description: "Check connections per client address against maxClientCnxns."
      - alert: ZooKeeperFileDescriptors
        expr: zkdash_server_open_files / zkdash_server_open_files_limit > 0.85
          unless on (cluster) zkdash_cluster_status{level="maintenance"} == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}: {{ $labels.server }} is using {{ $value | humanizePercentage }} of its file descriptors"
          description: "Check the connection count and the open file limit."
      - alert: ZooKeeperDataBroken
        expr: increase(zkdash_server_digest_mismatches_total[5m]) > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.cluster }}: {{ $labels.server }} reports digest mismatches, so its data differs from the leader's"
          description: "Check the logs of this server and of the leader before writing or restarting anything. Either may have the damaged data."
      - alert: ZooKeeperThreadErrors
        # Followers report the loss of their leader as such an error.
        expr: >-
          increase(zkdash_server_unrecoverable_errors_total[5m]) > 0
          unless on (cluster) increase(zkdash_server_elections_total[5m]) > 0
          unless on (cluster) max_over_time(zkdash_cluster_status{level="maintenance"}[5m]) == 1
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}: unrecoverable error on {{ $labels.server }}"
          description: "Check the server log for \"Severe unrecoverable error\"."
      # With several installations, repeat this rule for each: absent(zkdash_build_info{job="NAME"}).
      - alert: ZkdashAbsent
        expr: absent(zkdash_build_info)
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "Prometheus gets no metrics from zkdash"
          description: "No other rule for ZooKeeper can fire. Check that zkdash is running, and its target in Prometheus."
      - alert: ZkdashHistoryTrouble
        expr: zkdash_history_trouble == 1 or zkdash_server_history_trouble == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "zkdash can't write its history"
          description: "zkdash's pages show the cause. Check its disk."
      - alert: ZkdashConfigReloadFailed
        expr: zkdash_config_last_reload_successful == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "zkdash is not running the configuration on disk"
          description: "A banner on each of its pages, and its log, say why."
