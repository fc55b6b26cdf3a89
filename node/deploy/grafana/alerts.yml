# What is worth waking somebody for. Each alert has a cause in `shoal status`, which a test checks. Most ask for that cause in
# shoal_troubles. Those that need more, such as the view of all nodes, name it in the annotation `cause`.
groups:
  - name: shoal
    rules:
      - alert: ShoalLevelsNotMet
        expr: max by (job) (shoal_troubles{kind=~"failed_requests|rare_failures"}) > 0
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.job }}: a node fails more than 1 of 1000 requests"
          description: >-
            Too few owners can be asked, answer in time or have room. `shoal status` tells which nodes are down or rebuild.

      - alert: ShoalKeysWithoutQuorum
        expr: max by (job) (shoal_keys_without_quorum_ratio) > 0
        for: 30s
        labels:
          severity: critical
        annotations:
          cause: lost_majority|dead|silent|undialled|rebuilding
          summary: "{{ $labels.job }}: {{ $value | humanizePercentage }} of the keys have no quorum"
          description: >-
            As at least one node sees it, half of their owners or more are down, rebuild or cannot be dialled. Requests at QUORUM and
            atomic operations on these keys fail there. `shoal status` names the members.

      - alert: ShoalMemberDown
        expr: max by (job) (sum by (job, instance) (shoal_troubles{kind=~"dead|silent|undialled|wrong_secret"})) > 0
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
          cause: lost_majority
          summary: "{{ $labels.job }}: no node answers"
          description: >-
            All nodes are dead, or Prometheus cannot scrape them.

      - alert: ShoalStateFileFailing
        expr: shoal_troubles{kind="disk_failing"} > 0
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }}: the state file cannot be written"
          description: >-
            The node serves requests, but cannot vote, and keeps no snapshot. Its `shoal status` names the cause, such as a full disk.

      - alert: ShoalMemberSlow
        expr: max by (job) (shoal_troubles{kind="slow"}) > 0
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
          cause: old_backup
          summary: "{{ $labels.job }}: the newest backup is older than two intervals"
          description: >-
            `shoal backup --every` has stopped or fails. Its output has the cause.

      - alert: ShoalTombstonesDropped
        expr: shoal_troubles{kind="dropped_tombstones"} > 0
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} drops tombstones while a member is down"
          description: >-
            Keys that were deleted at ONE may return from an owner that missed the deletion. Bring absent members back, or add memory.

      - alert: ShoalTombstonesDisplaceValues
        expr: shoal_troubles{kind="tombstone_pressure"} > 0
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "Tombstones take the memory of values on {{ $labels.instance }}"
          description: >-
            The node slows writes above ONE down, or refuses them while an owner is absent. Bring absent members back, remove
            them, or add memory.

      - alert: ShoalNodeNotReady
        expr: shoal_ready == 0
        for: 5m
        labels:
          severity: warning
        annotations:
          cause: rebuilding|notice
          summary: "{{ $labels.instance }} has not rebuilt its memory for 5 minutes"
          description: >-
            It does not vote for some of the vnodes it owns, so these have one owner less. Its log tells what it waits
            for: most likely too few of their other owners are up.

      - alert: ShoalHintsDropped
        expr: shoal_troubles{kind="dropped_hints"} > 0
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
          cause: other_ring
          summary: "{{ $labels.job }}: nodes hold different ring records"
          description: >-
            For longer than a change takes to spread, some nodes have another idea of who owns what. A node that cannot
            reach the others keeps an old record; two records of one epoch must never be.

      - alert: ShoalVnodesLost
        expr: max by (job, instance) (shoal_troubles{kind=~"lost_data|earlier_loss"}) > 0
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} went on without what too many owners had lost"
          description: >-
            More owners of some vnodes lost their memory at once than their replicas allow for.

      - alert: ShoalCertificateExpires
        expr: max by (job, instance) (shoal_troubles{kind=~"certificate_expires|certificate_expired"}) > 0
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }}: the TLS certificate or one of its issuers expires in less than 14 days"
          description: >-
            From then on no client and no peer trusts the node. Put a new certificate in the place of the old one: the node
            takes it over by itself.

      - alert: ShoalRegionDown
        expr: shoal_region_up == 0
        for: 1m
        labels:
          severity: warning
        annotations:
          cause: region_down
          summary: "{{ $labels.instance }}: no link to region {{ $labels.region }}"
          description: >-
            Writes do not cross, and deletions wait in memory. shoal status names the cause.

      - alert: ShoalRegionBehind
        expr: shoal_troubles{kind="region_behind"} > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }}: comparisons with another region are behind"
          description: >-
            A link or an owner in either region is down, or region_rate is too low.

      - alert: ShoalRegionGap
        expr: shoal_troubles{kind="region_gap"} > 0
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }}: another region dropped deletions before they arrived"
          description: >-
            Expect misses, or stale values if region_gap is keep or the policy may not evict them. More memory there bridges a longer outage.

      - alert: ShoalLateHome
        expr: max by (job) (shoal_troubles{kind="late_home"}) > 0
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.job }}: reads keep missing keys because their home does not answer in time"
          description: >-
            `shoal status` names the node. Check it for pauses, a processor quota or a bad link.

      - alert: ShoalSlowReads
        expr: max by (job) (shoal_troubles{kind="slow_reads"}) > 0
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.job }}: the slowest of 100 reads takes more than 10 ms"
          description: >-
            The dashboard's rows Latency and Process tell whether one node or one level is slow, or all of them.

      - alert: ShoalFlashErrors
        expr: shoal_troubles{kind="flash_failing"} > 0
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }}: reads or writes of flash fail"
          description: >-
            Each failure evicts values, and other owners answer for them. The node's log has the cause.

      - alert: ShoalFlashSlow
        expr: shoal_troubles{kind="flash_slow"} > 0
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }}: a read of flash takes more than 10 ms on average"
          description: >-
            The device is overloaded or failing. More memory or more nodes spare it reads.

      - alert: ShoalFlashRefusesValues
        expr: max_over_time(shoal_troubles{kind="flash_refuses"}[15m]) > 0
        for: 1h
        labels:
          severity: info
        annotations:
          summary: "{{ $labels.instance }}: memory evicts values faster than flash takes them"
          description: >-
            The device is slow, or has reached flash_write_rate. These values are evicted.

      - alert: ShoalHotKeys
        expr: max by (job) (shoal_troubles{kind="hot_keys"}) > 0
        for: 15m
        labels:
          severity: info
        annotations:
          summary: "{{ $labels.job }}: keys are hot"
          description: >-
            Copies answer their reads at ONE. The command shoal hotkeys names the keys and shows what copies save.

      - alert: ShoalWrongPasswords
        expr: max by (job) (shoal_troubles{kind="failed_logins"}) > 0
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.job }}: clients show passwords or tokens that are nobody's"
          description: >-
            A client was forgotten when a token changed, or somebody guesses. The label door of
            shoal_auth_refused_total tells where.

      # The kinds that are left out have alerts of their own.
      - alert: ShoalDegraded
        expr: max by (job, kind) (shoal_troubles{effect="degrades", kind!~"dead|silent|undialled|wrong_secret|slow|rebuilding|failed_requests|disk_failing|lost_data|other_ring|certificate_expired|region_down|region_behind|flash_failing"}) > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.job }}: a node needs attention: {{ $labels.kind }}"
          description: >-
            `shoal status` names the node and the remedy.
