# Alert rules for Prometheus. Give each cluster scrape jobs of its own, whose names begin with "kilonova".
groups:
  # One alert for each problem of `kilonova status`, with the labels kind, subject and project_id.
  - name: kilonova-problems
    rules:
      - alert: KilonovaCriticalProblem
        expr: group without (instance) (kilonova_problem_since_timestamp_seconds{severity="critical"})
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: Problem {{ $labels.kind }} with {{ $labels.subject }}. See kilonova status.
          runbook_url: https://github.com/kilonova-cloud/kilonova/blob/main/website/docs/problems.md#{{ $labels.kind }}
      - alert: KilonovaProblem
        expr: group without (instance) (kilonova_problem_since_timestamp_seconds{severity="warning"})
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: Problem {{ $labels.kind }} with {{ $labels.subject }}. See kilonova status.
          runbook_url: https://github.com/kilonova-cloud/kilonova/blob/main/website/docs/problems.md#{{ $labels.kind }}
  # What no server can report, and what only shows over time.
  - name: kilonova-servers
    rules:
      - alert: KilonovaServerDown
        expr: up{job=~"kilonova.*", host=""} == 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: Server {{ $labels.instance }} does not answer Prometheus.
          runbook_url: https://github.com/kilonova-cloud/kilonova/blob/main/website/docs/monitoring.md#kilonovaserverdown
      - alert: KilonovaNoLeader
        expr: sum without (instance) (kilonova_server_leader) == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: The cluster has no leader.
          runbook_url: https://github.com/kilonova-cloud/kilonova/blob/main/website/docs/problems.md#server-down
      - alert: KilonovaObjectsLost
        # The list of problems finds lost objects only while all servers answer.
        expr: kilonova_objects_lost > 0 unless on (job, instance) kilonova_problems{kind="not-checked"} == 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: Server {{ $labels.instance }} has found objects without data.
          runbook_url: https://github.com/kilonova-cloud/kilonova/blob/main/website/docs/problems.md#objects-lost
      - alert: KilonovaElections
        expr: max without (instance) (changes(kilonova_raft_term[30m])) > 5
        labels: {severity: warning}
        annotations:
          summary: The servers keep electing new leaders.
          runbook_url: https://github.com/kilonova-cloud/kilonova/blob/main/website/docs/monitoring.md#kilonovaelections
      - alert: KilonovaServerBehind
        expr: kilonova_raft_commit_index - kilonova_raft_applied_index > 1000 or kilonova_raft_last_contact_seconds > 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: Server {{ $labels.instance }} does not keep up with the leader.
          runbook_url: https://github.com/kilonova-cloud/kilonova/blob/main/website/docs/monitoring.md#kilonovaserverbehind
      - alert: KilonovaClockOffset
        expr: abs(kilonova_server_clock_offset_seconds) > 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: The clock of server {{ $labels.instance }} differs from the others.
          runbook_url: https://github.com/kilonova-cloud/kilonova/blob/main/website/docs/monitoring.md#kilonovaclockoffset
      - alert: KilonovaLeasesNotRenewed
        expr: kilonova_leases_awaited > 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: Hosts have not reached the new leader.
          runbook_url: https://github.com/kilonova-cloud/kilonova/blob/main/website/docs/monitoring.md#kilonovaleasesnotrenewed
      - alert: KilonovaSchedulingSlow
        expr: kilonova_broker_oldest_seconds > 60
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Instances wait more than a minute for a host.
          runbook_url: https://github.com/kilonova-cloud/kilonova/blob/main/website/docs/monitoring.md#kilonovaschedulingslow
      - alert: KilonovaDutyFlapping
        expr: increase(kilonova_duty_failures_total[5m]) > 0 unless min_over_time(kilonova_duty_failing[5m]) > 0
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: Duty {{ $labels.duty }} fails again and again on {{ $labels.instance }}. See its log.
          runbook_url: https://github.com/kilonova-cloud/kilonova/blob/main/website/docs/problems.md#duty-failing
      - alert: KilonovaDutyPanicked
        expr: increase(kilonova_duty_panics_total[1h]) > 0
        labels: {severity: warning}
        annotations:
          summary: Duty {{ $labels.duty }} has panicked on {{ $labels.instance }}. Report the trace in its log.
          runbook_url: https://github.com/kilonova-cloud/kilonova/blob/main/website/docs/troubleshooting.md#report-a-bug
      - alert: KilonovaRequestsFail
        expr: >-
          sum by (job) (rate(kilonova_http_requests_total{status=~"5..", route!~".*/(health|metrics.*)"}[5m]))
          > 0.05 * sum by (job) (rate(kilonova_http_requests_total{route!~".*/(health|metrics.*)"}[5m]))
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: More than 5 % of the requests to the APIs fail.
          runbook_url: https://github.com/kilonova-cloud/kilonova/blob/main/website/docs/monitoring.md#kilonovarequestsfail
      - alert: KilonovaConnectionsRefused
        expr: increase(kilonova_http_connections_refused_total[5m]) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: Server {{ $labels.instance }} refuses connections at a limit.
          runbook_url: https://github.com/kilonova-cloud/kilonova/blob/main/website/docs/api-security.md#limits
      - alert: KilonovaAuditRecordsLost
        expr: increase(kilonova_audit_records_lost_total[1h]) > 0
        labels: {severity: warning}
        annotations:
          summary: Server {{ $labels.instance }} has lost records of the audit log.
          runbook_url: https://github.com/kilonova-cloud/kilonova/blob/main/website/docs/monitoring.md#kilonovaauditrecordslost
      - alert: KilonovaFollowGivenUp
        expr: increase(kilonova_volume_follows_given_up_total[1h]) > 0
        labels: {severity: warning}
        annotations:
          summary: The data of a volume has not reached the host of its guest.
          runbook_url: https://github.com/kilonova-cloud/kilonova/blob/main/website/docs/monitoring.md#kilonovafollowgivenup
      - alert: KilonovaBackupOld
        expr: time() - max without (instance) (kilonova_backup_timestamp_seconds) > 26 * 3600
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: The state has not been saved for more than a day.
          runbook_url: https://github.com/kilonova-cloud/kilonova/blob/main/website/docs/monitoring.md#kilonovabackupold
  # These need the discovery of hosts.
  - name: kilonova-hosts
    rules:
      - alert: KilonovaHostCPUFull
        expr: rate(kilonova_host_cpu_seconds_total[5m]) / kilonova_host_cpus > 0.9
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: Host {{ $labels.host }} uses more than 90 % of its CPUs.
          runbook_url: https://github.com/kilonova-cloud/kilonova/blob/main/website/docs/monitoring.md#kilonovahostcpufull
      - alert: KilonovaHostMemoryFull
        expr: kilonova_host_memory_used_bytes / kilonova_host_memory_bytes > 0.95
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: Host {{ $labels.host }} uses more than 95 % of its memory.
          runbook_url: https://github.com/kilonova-cloud/kilonova/blob/main/website/docs/monitoring.md#kilonovahostmemoryfull
      - alert: KilonovaHostSamplerFails
        expr: kilonova_host_sampler_ok == 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: Host {{ $labels.host }} cannot measure or save its usage.
          runbook_url: https://github.com/kilonova-cloud/kilonova/blob/main/website/docs/usage.md#missing-values
