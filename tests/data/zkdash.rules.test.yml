rule_files: [../../etc/prometheus/zkdash.rules.yml]
evaluation_interval: 15s
tests:
  - interval: 15s
    name: a server that does not serve for a minute, which puts the quorum at risk
    input_series:
      - {series: 'zkdash_server_up{cluster="prod",server="zk1:2181"}', values: '1x4 0x20'}
      - {series: 'zkdash_server_up{cluster="prod",server="zk2:2181"}', values: '1x24'}
      - {series: 'zkdash_cluster_may_fail{cluster="prod"}', values: '1x4 0x20'}
      - {series: 'zkdash_cluster_servers{cluster="prod"}', values: '3x24'}
    alert_rule_test:
      - {eval_time: 1m45s, alertname: ZooKeeperServerDown, exp_alerts: []}
      - eval_time: 3m
        alertname: ZooKeeperServerDown
        exp_alerts:
          - exp_labels: {severity: warning, cluster: prod, server: 'zk1:2181'}
            exp_annotations:
              summary: 'prod: zk1:2181 does not serve'
              description: "Look at the machine and the process of the server, and at its log."
      - {eval_time: 1m15s, alertname: ZooKeeperQuorumAtRisk, exp_alerts: []}
      - eval_time: 3m
        alertname: ZooKeeperQuorumAtRisk
        exp_alerts:
          - exp_labels: {severity: warning, cluster: prod}
            exp_annotations:
              summary: 'prod: one more failure loses the quorum'
              description: "Look at the servers that don't serve."
  - interval: 15s
    name: a single server is never at risk of losing a quorum
    input_series:
      - {series: 'zkdash_cluster_may_fail{cluster="one"}', values: '0x20'}
      - {series: 'zkdash_cluster_servers{cluster="one"}', values: '1x20'}
    alert_rule_test:
      - {eval_time: 3m, alertname: ZooKeeperQuorumAtRisk, exp_alerts: []}
  - interval: 15s
    name: a lost cluster, one without a quorum, an election and slow answers
    input_series:
      - {series: 'zkdash_cluster_state{cluster="prod",state="LOST"}', values: '0x4 1x20'}
      - {series: 'zkdash_cluster_health{cluster="prod",health="no-quorum"}', values: '0x4 1x20'}
      - {series: 'zkdash_cluster_writes_answered{cluster="prod",check="sync"}', values: '1x4 0x20'}
      - {series: 'zkdash_cluster_writes_answered{cluster="prod",check="commit"}', values: '1x24'}
      - {series: 'zkdash_server_elections_total{cluster="prod",server="zk1:2181"}', values: '1x4 2x20'}
      - {series: 'zkdash_server_latency_average_seconds{cluster="prod",server="zk1:2181"}', values: '0.002x4 0.25x20'}
      - {series: 'zkdash_build_info', values: '1x24'}
    promql_expr_test:
      - expr: count(ALERTS{alertstate="firing"}) by (alertname)
        eval_time: 3m
        exp_samples:
          - {labels: '{alertname="ZooKeeperClusterLost"}', value: 1}
          - {labels: '{alertname="ZooKeeperNoQuorum"}', value: 1}
          - {labels: '{alertname="ZooKeeperWritesStuck"}', value: 1}
          - {labels: '{alertname="ZooKeeperElection"}', value: 1}
          - {labels: '{alertname="ZooKeeperLatencyHigh"}', value: 1}
  - interval: 15s
    name: a restart that sets counters back is no alert
    input_series:
      - {series: 'zkdash_server_connections_rejected_total{cluster="prod",server="zk1:2181"}', values: '9x4 0x20'}
      - {series: 'zkdash_server_unrecoverable_errors_total{cluster="prod",server="zk1:2181"}', values: '3x4 0x20'}
      - {series: 'zkdash_build_info', values: '1x24'}
    promql_expr_test:
      - {expr: 'count(ALERTS)', eval_time: 3m, exp_samples: []}
  - interval: 15s
    name: followers that lose their leader have no internal error
    input_series:
      - {series: 'zkdash_server_unrecoverable_errors_total{cluster="prod",server="zk1:2181"}', values: '0x4 1x20'}
      - {series: 'zkdash_server_elections_total{cluster="prod",server="zk2:2181"}', values: '1x4 2x20'}
      - {series: 'zkdash_build_info', values: '1x24'}
    promql_expr_test:
      - expr: count(ALERTS{alertstate="firing"}) by (alertname)
        eval_time: 3m
        exp_samples: [{labels: '{alertname="ZooKeeperElection"}', value: 1}]
  - interval: 15s
    name: an outage is only reported if no other rule does, and not in the moment after a recovery
    input_series:
      - {series: 'zkdash_cluster_impact{cluster="emptied",impact="data-lost",instance="a"}', values: '1x12'}
      - {series: 'zkdash_cluster_impact{cluster="emptied",impact="data-lost",instance="b"}', values: '1x12'}
      - {series: 'zkdash_cluster_impact{cluster="healthy",impact="none"}', values: '1x12'}
      - {series: 'zkdash_cluster_impact{cluster="back",impact="unavailable"}', values: '1x12'}
      - {series: 'zkdash_cluster_state{cluster="back",state="LOST"}', values: '1x11 0'}
      - {series: 'zkdash_cluster_impact{cluster="split",impact="unavailable"}', values: '1x12'}
      - {series: 'zkdash_cluster_health{cluster="split",health="no-quorum"}', values: '1x12'}
      - {series: 'zkdash_cluster_impact{cluster="stuck",impact="no-writes"}', values: '1x12'}
      - {series: 'zkdash_cluster_writes_answered{cluster="stuck",check="sync"}', values: '0x12'}
    alert_rule_test:
      - eval_time: 3m
        alertname: ZooKeeperOutage
        exp_alerts:
          - exp_labels: {severity: critical, cluster: emptied, impact: data-lost}
            exp_annotations:
              summary: 'emptied has an outage: data-lost'
              description: "The cluster's page in zkdash shows the cause and the next step."
  - interval: 15s
    name: a start is no loss, unless the cluster never responds, and doesn't hide what another replica sees
    input_series:
      - {series: 'zkdash_cluster_state{cluster="fine",state="LOST",instance="a"}', values: '0 0'}
      - {series: 'zkdash_cluster_status{cluster="fine",level="connecting",instance="a"}', values: '1 0'}
      - {series: 'zkdash_cluster_state{cluster="dead",state="LOST",instance="a"}', values: '0 1'}
      - {series: 'zkdash_cluster_status{cluster="dead",level="connecting",instance="a"}', values: '1 0'}
      - {series: 'zkdash_cluster_state{cluster="dead",state="LOST",instance="b"}', values: '1 1'}
      - {series: 'zkdash_cluster_status{cluster="dead",level="connecting",instance="b"}', values: '0 0'}
    promql_expr_test:
      - expr: count(ALERTS{alertstate="firing"}) by (cluster, instance)
        eval_time: 0s
        exp_samples: [{labels: '{cluster="dead",instance="b"}', value: 1}]
      - expr: count(ALERTS{alertstate="firing"}) by (cluster)
        eval_time: 15s
        exp_samples: [{labels: '{cluster="dead"}', value: 2}]
  - interval: 1m
    name: maintenance mutes its own cluster until it ends, and its election isn't reported afterwards
    input_series:
      - {series: 'zkdash_cluster_status{cluster="planned",level="maintenance"}', values: '1 1 1 1 0 0 0 0 0 0'}
      - {series: 'zkdash_cluster_state{cluster="planned",state="LOST"}', values: '1x9'}
      - {series: 'zkdash_cluster_health{cluster="planned",health="no-quorum"}', values: '1x9'}
      - {series: 'zkdash_cluster_writes_answered{cluster="planned",check="sync"}', values: '0x9'}
      - {series: 'zkdash_server_up{cluster="planned",server="zk1"}', values: '0x9'}
      - {series: 'zkdash_server_elections_total{cluster="planned",server="zk2"}', values: '0 0 1x7'}
      - {series: 'zkdash_cluster_status{cluster="neighbour",level="maintenance"}', values: '0x9'}
      - {series: 'zkdash_cluster_state{cluster="neighbour",state="LOST"}', values: '1x9'}
    promql_expr_test:
      - expr: count(ALERTS{cluster!=""}) by (cluster)
        eval_time: 3m
        exp_samples: [{labels: '{cluster="neighbour"}', value: 1}]
      - expr: count(ALERTS{alertstate="firing",cluster="planned"}) by (alertname)
        eval_time: 5m
        exp_samples:
          - {labels: '{alertname="ZooKeeperClusterLost"}', value: 1}
          - {labels: '{alertname="ZooKeeperNoQuorum"}', value: 1}
          - {labels: '{alertname="ZooKeeperServerDown"}', value: 1}
          - {labels: '{alertname="ZooKeeperWritesStuck"}', value: 1}
  - interval: 1m
    name: zkdash is absent when its last replica is gone, but not during a restart
    input_series:
      - {series: 'zkdash_build_info{instance="a"}', values: '1 stale'}
      - {series: 'zkdash_build_info{instance="b"}', values: '1 1 1 1 stale 1 stale'}
    promql_expr_test:
      - {expr: 'count_over_time(ALERTS{alertstate="firing"}[7m])', eval_time: 7m, exp_samples: []}
      - expr: count(ALERTS{alertstate="firing"}) by (alertname)
        eval_time: 8m
        exp_samples: [{labels: '{alertname="ZkdashAbsent"}', value: 1}]
  - interval: 1m
    name: slow fsync is noticed with Prometheus's default of one scrape a minute
    input_series:
      - {series: 'zkdash_server_fsync_seconds_total{cluster="prod",server="slow"}', values: '0+12x10'}
      - {series: 'zkdash_server_fsync_seconds_total{cluster="prod",server="fast"}', values: '0+3x10'}
    promql_expr_test:
      - expr: count(ALERTS{alertname="ZooKeeperFsyncSlow",alertstate="firing"}) by (server)
        eval_time: 8m
        exp_samples: [{labels: '{server="slow"}', value: 1}]
