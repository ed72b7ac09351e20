# SPDX-License-Identifier: Apache-2.0
#
# Tests of the alert rules. Run them with: promtool test rules packaging/alerts_test.yaml
rule_files: [alerts.yaml]
evaluation_interval: 1m

tests:
  - name: an agent that stays dead for days, and comes back with another version
    interval: 1m
    input_series:
      - {series: 'up{job="hosts", instance="gw1"}', values: 1x9 0x4399 1x10}
      - {series: 'curfew_build_info{job="hosts", instance="gw1", version="1"}', values: 1x9 stale}
      - {series: 'curfew_build_info{job="hosts", instance="gw1", version="2"}', values: _x4410 1x10}
    alert_rule_test:
      - {alertname: CurfewAgentDown, eval_time: 9m}
      - alertname: CurfewAgentDown
        eval_time: 13m
        exp_alerts: &down
          - exp_labels: {severity: critical, job: hosts, instance: gw1}
            exp_annotations:
              summary: The agent on gw1 isn't responding
              description: Run systemctl status curfew on the host. If the host is permanently gone, remove it from Prometheus.
      - {alertname: CurfewAgentDown, eval_time: 3d, exp_alerts: *down}
      - {alertname: CurfewAgentDown, eval_time: 4411m}

  - name: a dead agent that is taken out of Prometheus
    interval: 1m
    input_series:
      - {series: 'up{job="hosts", instance="gw1"}', values: 1x9 0x9 stale}
      - {series: 'curfew_build_info{job="hosts", instance="gw1", version="1"}', values: 1x4 stale}
      - {series: 'curfew_build_info{job="hosts", instance="gw1", version="2"}', values: _x5 1x4 stale}
    alert_rule_test:
      - {alertname: CurfewAgentDown, eval_time: 19m, exp_alerts: *down}
      - {alertname: CurfewAgentDown, eval_time: 21m}

  - name: a restart, and dead targets of other programs
    interval: 1m
    input_series:
      - {series: 'up{job="hosts", instance="gw1"}', values: 1x9 0 1x10}
      - {series: 'curfew_build_info{job="hosts", instance="gw1", version="1"}', values: 1x9 stale 1x10}
      - {series: 'up{job="node", instance="gw1"}', values: 1x4 0x20}
      - {series: 'up{job="hosts", instance="printer"}', values: 1x4 0x20}
    alert_rule_test:
      - {alertname: CurfewAgentDown, eval_time: 10m}
      - {alertname: CurfewAgentDown, eval_time: 20m}

  - name: a short hang, with one scrape a minute between the evaluations
    interval: 30s
    input_series:
      - {series: 'curfew_heartbeats_missing_total{instance="gw1"}', values: _ 0 _ 0 _ 9 _ 9 _ 9 _ 9 _ 9 _ 9 _ 9}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertname="CurfewProxyHangs"})', eval_time: 2m, exp_samples: []}
      - {expr: 'count(ALERTS{alertname="CurfewProxyHangs"})', eval_time: 3m, exp_samples: [{labels: '{}', value: 1}]}
      - {expr: 'count(ALERTS{alertname="CurfewProxyHangs"})', eval_time: 8m, exp_samples: []}
