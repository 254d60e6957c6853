# Alert rules for Prometheus. Give each cluster a scrape job of its own, whose name begins with "kilonova".
groups:
  - name: kilonova
    rules:
      - alert: KilonovaServerDown
        expr: up{job=~"kilonova.*"} == 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: Server {{ $labels.instance }} does not answer.
      - alert: KilonovaNoLeader
        expr: sum without (instance) (kilonova_server_leader) == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: The cluster has no leader.
      - alert: KilonovaServerUnhealthy
        expr: kilonova_server_healthy == 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: Server {{ $labels.instance }} cannot work. See kilonova operator raft list-peers.
      - alert: KilonovaLeasesNotRenewed
        expr: kilonova_leases_awaited > 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: Hosts have not reached the new leader.
      - alert: KilonovaHostDown
        expr: max without (instance) (kilonova_hosts{status="down"}) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Hosts are down. See kilonova host status.
      - alert: KilonovaDutyFailing
        expr: kilonova_duty_failing > 0 or increase(kilonova_duty_failures_total[5m]) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: Duty {{ $labels.duty }} fails on {{ $labels.instance }}. See its log.
      - alert: KilonovaDutyPanicked
        expr: increase(kilonova_duty_panics_total[1h]) > 0
        labels: {severity: warning}
        annotations:
          summary: Duty {{ $labels.duty }} has panicked on {{ $labels.instance }}. Report the trace in its log.
      - alert: KilonovaSlotsStuck
        expr: max without (instance) (kilonova_job_slots{state=~"blocked|held|lost"}) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: Job {{ $labels.name }} of project {{ $labels.project }} has {{ $labels.state }} slots.
      - alert: KilonovaJobDegraded
        expr: >-
          max without (instance, state) (kilonova_job_slots{state="available"})
          < max without (instance) (kilonova_job_slots_wanted)
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: Job {{ $labels.name }} of project {{ $labels.project }} has too few available slots.
      - alert: KilonovaDeploymentFailed
        expr: max without (instance) (kilonova_job_deployment{status=~"failed|reverted"})
        labels: {severity: warning}
        annotations:
          summary: Job {{ $labels.name }} of project {{ $labels.project }} has a failed deployment.
      - alert: KilonovaRolloutFailed
        expr: max without (instance) (kilonova_job_rollout{status="failed"})
        labels: {severity: warning}
        annotations:
          summary: Job {{ $labels.name }} of project {{ $labels.project }} has a failed rollout.
      - alert: KilonovaDrainIncomplete
        expr: max without (instance) (kilonova_drain{status="incomplete"})
        labels: {severity: warning}
        annotations:
          summary: The drain of {{ $labels.host }} has left instances or volumes there.
      - alert: KilonovaDrainSlow
        expr: max without (instance) (kilonova_drain{status="running"})
        for: 2h
        labels: {severity: warning}
        annotations:
          summary: The drain of {{ $labels.host }} does not end.
      - alert: KilonovaRebalancerStopped
        expr: max without (instance) (kilonova_rebalance_stopped) == 1
        labels: {severity: warning}
        annotations:
          summary: Failed moves have stopped the rebalancer in zone {{ $labels.zone }}.
      - alert: KilonovaRegionDown
        expr: max without (instance) (kilonova_region_up) == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Region {{ $labels.region }} does not answer.
      - alert: KilonovaRegionHeld
        expr: max without (instance) (kilonova_region_held) == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: This region copies no identities until `kilonova region promote` or `kilonova region follow`.
      - alert: KilonovaIdentitiesOld
        expr: min without (instance) (kilonova_region_identities_age_seconds) > 600
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: This region does not follow the users and projects of the authoritative one.
      - alert: KilonovaBackupOld
        expr: time() - max without (instance) (kilonova_backup_timestamp_seconds) > 26 * 3600
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: The state has not been saved for more than a day.
      - alert: KilonovaInstanceBackupsOverdue
        expr: max without (instance) (kilonova_backup_overdue_instances) > 0
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: Instances lack a current backup of their policy.
      - alert: KilonovaInstanceBackupsDamaged
        expr: max without (instance) (kilonova_backups_faulty{status!="failed"}) > 0
        labels: {severity: critical}
        annotations:
          summary: Backups of instances cannot be restored.
      - alert: KilonovaObjectsLost
        expr: max without (instance) (kilonova_objects_lost) > 0
        labels: {severity: critical}
        annotations:
          summary: Objects have no data. See kilonova operator lost-objects.
      - alert: KilonovaVolumesLost
        expr: max without (instance) (kilonova_volumes{health="lost"}) > 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: Volumes have no usable copy.
      - alert: KilonovaVolumeStoreDown
        expr: max without (instance) (kilonova_volume_store_up) == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Volume store {{ $labels.store }} on {{ $labels.host }} is down.
      - alert: KilonovaCertificateExpires
        expr: kilonova_certificate_expiry_timestamp_seconds - time() < 30 * 86400
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: A certificate ({{ $labels.certificate }}) expires within 30 days.
