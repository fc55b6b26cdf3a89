# What is worth waking somebody for. Every expression is checked by a test to ask for what nodes export; thresholds are
# a beginning and depend on the load.
groups:
  - name: shoal
    rules:
      - alert: ShoalLevelsNotMet
        expr: sum by (job) (rate(shoal_request_errors_total{kind=~"unavailable|timeout"}[5m])) > 0.001 * sum by (job) (rate(shoal_requests_total[5m]))
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.job }}: more than 1 of 1000 requests do not meet their level"
          description: >-
            Too few owners can be asked or answer in time. `shoal status` tells which nodes are down or rebuild.

      - alert: ShoalKeysWithoutQuorum
        expr: max by (job) (shoal_keys_without_quorum_ratio) > 0
        for: 30s
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.job }}: {{ $value | humanizePercentage }} of the keys have no quorum"
          description: >-
            As at least one node sees it, half of their owners or more are down, rebuild or cannot be dialled. Requests at QUORUM and
            atomic operations on these keys fail there. `shoal status` names the members.

      - alert: ShoalMemberDown
        expr: max by (job) (shoal_members - shoal_members_live) > 0
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.job }}: members are down: {{ $value }}"
          description: >-
            They are dead, or some node cannot reach them. One more failure may leave keys without a quorum. `shoal status` names them.

      # It does not use `up`, because service discovery may drop dead targets. After you delete a cluster, silence it for a day.
      - alert: ShoalClusterDown
        expr: count by (job) (last_over_time(shoal_members[1d])) unless count by (job) (shoal_members)
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.job }}: no node answers"
          description: >-
            All nodes are dead, or Prometheus cannot scrape them.

      - alert: ShoalStateFileFailing
        expr: shoal_state_file_failing > 0
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }}: the state file cannot be written"
          description: >-
            The node serves requests, but cannot vote, and keeps no snapshot. Its `shoal status` names the cause, such as a full disk.

      - alert: ShoalMemberSlow
        expr: max by (job) (shoal_members_slow) > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.job }}: members answer late: {{ $value }}"
          description: >-
            Requests avoid them, and wait for them once another owner fails. `shoal status` names them. Check their machines and networks.

      # A node forgets both values when it restarts. After you end a schedule, silence it for a week.
      - alert: ShoalBackupTooOld
        expr: time() - max by (job) (max_over_time(shoal_backup_taken_at_seconds[7d])) > 2 * (max by (job) (max_over_time(shoal_backup_interval_seconds[7d])) > 0)
        for: 30m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.job }}: the newest backup is older than two intervals"
          description: >-
            `shoal backup --every` has stopped or fails. Its output has the cause.

      - alert: ShoalTombstonesDropped
        expr: increase(shoal_store_markers_dropped_total[10m]) > 0 and shoal_members_down > 0
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} drops tombstones while a member is down"
          description: >-
            Keys that were deleted at ONE may return from an owner that missed the deletion. Bring absent members back, or add memory.

      - alert: ShoalTombstonesDisplaceValues
        expr: shoal_store_tombstone_pressure > 1
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "Unsettled tombstones take the memory of values on {{ $labels.instance }}"
          description: >-
            From 10 on, or sooner if no value can be evicted, the node refuses writes above ONE. Bring absent members back, remove
            them, or add memory.

      - alert: ShoalNodeNotReady
        expr: shoal_ready == 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} has not rebuilt its memory for 5 minutes"
          description: >-
            It does not vote for some of the vnodes it owns, so these have one owner less. Its log tells what it waits
            for: most likely too few of their other owners are up.

      - alert: ShoalHintsDropped
        expr: increase(shoal_hints_dropped_total[10m]) + increase(shoal_hints_expired_total[10m]) > 0
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} gave up writes it kept for an owner that is away"
          description: >-
            Once the owner is back, anti-entropy brings it these writes. Until then a read at ONE may return an older value
            from it. Bring it back soon.

      - alert: ShoalRingRecordsDiffer
        expr: count by (job) (count by (job, digest) (shoal_ring_info)) > 1
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.job }}: nodes hold different ring records"
          description: >-
            For longer than a change takes to spread, some nodes have another idea of who owns what. A node that cannot
            reach the others keeps an old record; two records of one epoch must never be.

      # A node may count them before its first scrape, which `increase` does not see.
      - alert: ShoalVnodesLost
        expr: increase(shoal_rebuild_lost_vnodes_total[15m]) > 0 or (shoal_rebuild_lost_vnodes_total > 0 and shoal_uptime_seconds < 900)
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} went on without what too many owners had lost"
          description: >-
            More owners of some vnodes lost their memory at once than their replicas allow for.

      - alert: ShoalCertificateExpires
        expr: shoal_tls_certificate_expires_at_seconds - time() < 14 * 86400
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }}: the TLS certificate expires in less than 14 days"
          description: >-
            From then on no client and no peer trusts the node. Put a new certificate in the place of the old one: the node
            takes it over by itself.

      - alert: ShoalRegionDown
        expr: shoal_region_up == 0
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }}: no link to region {{ $labels.region }}"
          description: >-
            Writes do not cross, and deletions wait in memory. shoal status names the cause.

      - alert: ShoalRegionBehind
        expr: shoal_region_behind_seconds > 120
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }}: comparisons with region {{ $labels.region }} are behind"
          description: >-
            A link or an owner in either region is down, or region_rate is too low.

      - alert: ShoalRegionGap
        expr: increase(shoal_region_gaps_total[10m]) > 0
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }}: region {{ $labels.region }} dropped deletions before they arrived"
          description: >-
            Expect misses, or stale values if region_gap is keep. More memory there bridges a longer outage.

      - alert: ShoalSlowReads
        expr: histogram_quantile(0.99, sum by (job, le) (rate(shoal_request_duration_seconds_bucket{operation="get"}[5m]))) > 0.01
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.job }}: the slowest of 100 reads takes more than 10 ms"
          description: >-
            The dashboard's rows Latency and Process tell whether one node or one level is slow, or all of them.

      - alert: ShoalFlashErrors
        expr: sum by (job, instance) (increase(shoal_flash_errors_total[10m])) > 0
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }}: reads or writes of flash fail"
          description: >-
            Each failure evicts values, and other owners answer for them. The node's log has the cause.

      - alert: ShoalFlashSlow
        expr: rate(shoal_flash_read_seconds_total[5m]) / rate(shoal_flash_reads_total[5m]) > 0.01
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }}: a read of flash takes more than 10 ms on average"
          description: >-
            The device is overloaded or failing. More memory or more nodes spare it reads.

      - alert: ShoalFlashRefusesValues
        expr: rate(shoal_flash_refused_total[15m]) > 0
        for: 1h
        labels:
          severity: info
        annotations:
          summary: "{{ $labels.instance }}: memory evicts values faster than flash takes them"
          description: >-
            The device is slow, or has reached flash_write_rate. These values are evicted.

      - alert: ShoalHotKeys
        expr: max by (job) (shoal_hot_keys) > 0
        for: 15m
        labels:
          severity: info
        annotations:
          summary: "{{ $labels.job }}: {{ $value }} keys are hot"
          description: >-
            Copies answer their reads at ONE. The command shoal hotkeys names the keys and shows what copies save.

      - alert: ShoalWrongPasswords
        expr: sum by (job) (increase(shoal_auth_refused_total{reason=~"wrong|revoked"}[10m])) > 100
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.job }}: clients show passwords or tokens that are nobody's"
          description: >-
            A client was forgotten when a token changed, or somebody guesses. The label door tells where.
