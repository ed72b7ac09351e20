# SPDX-License-Identifier: Apache-2.0
#
# Alert rules for Prometheus. Copy this file to a directory that rule_files names.
groups:
  - name: curfew
    rules:
      - alert: CurfewAgentDown
        # Only for targets that have had Curfew's metrics. The last line keeps the alert firing when those are older than
        # a day. It ends when the agent answers again, or when the target is taken out of Prometheus.
        expr: >
          up == 0 and on (job, instance) (
            last_over_time(curfew_build_info[1d])
            or last_over_time(ALERTS{alertname="CurfewAgentDown"}[1d]))
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: The agent on {{ $labels.instance }} does not answer
          description: Run systemctl status curfew on the host. If the host is gone for good, take it out of Prometheus.
      - alert: CurfewConnectionsLeft
        expr: increase(curfew_sockets_left_total[5m]) > 0
        labels: {severity: critical}
        annotations:
          summary: A kill left connections on {{ $labels.instance }}
          description: The sweep tries again each second. Run curfew connections on the host to see what is left.
      - alert: CurfewProxyHangs
        # The range must hold two scrapes, and by default Prometheus scrapes once a minute.
        expr: increase(curfew_heartbeats_missing_total[5m]) > 0
        labels: {severity: critical}
        annotations:
          summary: The proxy process on {{ $labels.instance }} hangs, or hung in the last five minutes
          description: Deadlines are still enforced, but nobody can connect. The agent starts the process again after ten seconds.
      - alert: CurfewNotReady
        # A node that drains is not ready on purpose. CurfewProblem reports a drain that was forgotten.
        expr: curfew_ready == 0 unless ignoring(about) curfew_problems{about="drain"}
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} refuses new connections"
          description: Run curfew status on the host for the reason.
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
          summary: The connector {{ $labels.connector }} is away
          description: Users cannot reach its services. Read its log, or remove it if its host is gone for good.
      - alert: CurfewSessionsUnrevocable
        expr: curfew_sessions_unrevocable > 0
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "Disabling a user at the provider {{ $labels.provider }} does not end all sessions"
          description: Run curfew doctor --sign-in on the host.
      - alert: CurfewSessionsEndLate
        expr: histogram_quantile(0.99, rate(curfew_deadline_lateness_seconds_bucket[5m])) > 0.01
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Sessions on {{ $labels.instance }} end late
          description: The gate is shut on time, but sockets are destroyed more than 10 ms after the deadline. The host is probably overloaded.
      - alert: CurfewStateNotWritten
        expr: increase(curfew_store_errors_total[5m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot write its sessions to the disk"
          description: After a restart it would not know some sessions, and would refuse their users. Is the disk full?
      - alert: CurfewKillMissedNode
        # The second line leaves out drills, and kills that could pass over a stopped node.
        expr: >
          increase(curfew_cluster_events_total{part="engine",event="kills_with_silent"}[5m]) > 0
          and ignoring(part, event, kind, verdict) increase(curfew_orders_total{verdict="not-over"}[5m]) > 0
        labels: {severity: critical}
        annotations:
          summary: A kill did not reach every node of the cluster
          description: Run curfew nodes. A node that was away learns of the kill when it is back.
      - alert: CurfewInvalidMessages
        expr: increase(curfew_cluster_events_total{part="engine",event="messages_malformed"}[5m]) > 0
        labels: {severity: warning}
        annotations:
          summary: A node sends invalid messages to {{ $labels.instance }}
          description: This is a fault, or an attack with the key of a node.
      - alert: CurfewSweepFoundConnections
        expr: increase(curfew_sockets_swept_total[5m]) > 0
        labels: {severity: warning}
        annotations:
          summary: The first layer of enforcement on {{ $labels.instance }} missed connections
          description: The sweep has destroyed them. If this happens again, look at the agent's log.
      - alert: CurfewStatementsMayRun
        expr: increase(curfew_statements_total{outcome="may-run"}[10m]) > 0
        labels: {severity: warning}
        annotations:
          summary: A database statement may have outlived its session on {{ $labels.instance }}
          description: The agent's log has the service and the reason. MySQL needs cancel_as.
      - alert: CurfewDrillFailed
        expr: curfew_drill_passed == 0
        labels: {severity: critical}
        annotations:
          summary: The last drill has failed, so a kill may not work
          description: Run curfew drill. It names the nodes, and says what to do.
      - alert: CurfewDrillOverdue
        # There is no value before the first drill. Change the time if your timer runs less often than daily.
        expr: time() - curfew_drill_timestamp_seconds > 2 * 86400
        labels: {severity: warning}
        annotations:
          summary: There has been no drill for two days
          description: Check the timer that runs curfew drill.
