# SPDX-License-Identifier: Apache-2.0
#
# Alert rules for Prometheus. Copy this file to a directory listed in rule_files.
groups:
  - name: curfew
    rules:
      - alert: CurfewAgentDown
        # Only for targets that have reported Curfew's metrics. The last line keeps the alert firing once the metrics are
        # more than a day old. It resolves when the agent responds again or the target is removed from Prometheus.
        expr: >
          up == 0 and on (job, instance) (
            last_over_time(curfew_build_info[1d])
            or last_over_time(ALERTS{alertname="CurfewAgentDown"}[1d]))
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: The agent on {{ $labels.instance }} isn't responding
          description: Run systemctl status curfew on the host. If the host is permanently gone, remove it from Prometheus.
      - alert: CurfewConnectionsLeft
        expr: increase(curfew_sockets_left_total[5m]) > 0
        labels: {severity: critical}
        annotations:
          summary: A kill left connections open on {{ $labels.instance }}
          description: The sweep retries every second. Run curfew connections on the host to see what's left.
      - alert: CurfewProxyHangs
        # The range must cover two scrapes, and by default Prometheus scrapes once a minute.
        expr: increase(curfew_heartbeats_missing_total[5m]) > 0
        labels: {severity: critical}
        annotations:
          summary: The proxy process on {{ $labels.instance }} is hung, or was in the last five minutes
          description: Deadlines are still enforced, but no one can connect. The agent restarts the process after ten seconds.
      - alert: CurfewNotReady
        # A draining node is intentionally not ready. CurfewProblem reports a forgotten drain.
        expr: curfew_ready == 0 unless ignoring(about) curfew_problems{about="drain"}
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} is refusing new connections"
          description: Run curfew status on the host to see why.
      - alert: CurfewProblem
        expr: curfew_problems > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has a problem: {{ $labels.about }}"
          description: Run curfew status on the host, or open the dashboard.
      - alert: CurfewConnectorAway
        expr: min by (connector) (curfew_connector_away_seconds) > 300
        labels: {severity: warning}
        annotations:
          summary: Connector {{ $labels.connector }} is unreachable
          description: Users can't reach its services. Check its log, or remove it if its host is permanently gone.
      - alert: CurfewSessionsUnrevocable
        expr: curfew_sessions_unrevocable > 0
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "Disabling a user at provider {{ $labels.provider }} won't terminate all their sessions"
          description: Run curfew doctor --sign-in on the host.
      - alert: CurfewSessionsEndLate
        expr: histogram_quantile(0.99, rate(curfew_deadline_lateness_seconds_bucket[5m])) > 0.01
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Sessions on {{ $labels.instance }} are being terminated late
          description: The gate closes on time, but sockets are destroyed more than 10 ms after the deadline. The host is probably overloaded.
      - alert: CurfewStateNotWritten
        expr: increase(curfew_store_errors_total[5m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} can't write its sessions to disk"
          description: After a restart, it would be missing some sessions and would refuse their users. Is the disk full?
      - alert: CurfewKillMissedNode
        # The second line excludes drills, and kills that were able to skip a stopped node.
        expr: >
          increase(curfew_cluster_events_total{part="engine",event="kills_with_silent"}[5m]) > 0
          and ignoring(part, event, kind, verdict) increase(curfew_orders_total{verdict="not-over"}[5m]) > 0
        labels: {severity: critical}
        annotations:
          summary: A kill didn't reach every node in the cluster
          description: Run curfew nodes. An unreachable node will receive the kill when it recovers.
      - alert: CurfewInvalidMessages
        expr: increase(curfew_cluster_events_total{part="engine",event="messages_malformed"}[5m]) > 0
        labels: {severity: warning}
        annotations:
          summary: A node is sending invalid messages to {{ $labels.instance }}
          description: This is either a bug or an attack that uses a node's key.
      - alert: CurfewSweepFoundConnections
        expr: increase(curfew_sockets_swept_total[5m]) > 0
        labels: {severity: warning}
        annotations:
          summary: The first layer of enforcement on {{ $labels.instance }} missed connections
          description: The sweep destroyed them. If this happens again, check the agent's log.
      - alert: CurfewStatementsMayRun
        expr: increase(curfew_statements_total{outcome="may-run"}[10m]) > 0
        labels: {severity: warning}
        annotations:
          summary: A database statement may have outlived its session on {{ $labels.instance }}
          description: The agent's log shows the service and the reason. MySQL needs cancel_as.
      - alert: CurfewDrillFailed
        expr: curfew_drill_passed == 0
        labels: {severity: critical}
        annotations:
          summary: The last drill failed, so a kill may not work
          description: Run curfew drill. It lists the affected nodes and what to do about them.
      - alert: CurfewDrillOverdue
        # The metric has no value before the first drill. Change the threshold if your timer runs less often than daily.
        expr: time() - curfew_drill_timestamp_seconds > 2 * 86400
        labels: {severity: warning}
        annotations:
          summary: No drill in the last two days
          description: Check the timer that runs curfew drill.
