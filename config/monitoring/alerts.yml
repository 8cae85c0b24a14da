# Prometheus alerts for Flotilla. In prometheus.yml:
#
#   rule_files: [ /usr/share/flotilla/monitoring/alerts.yml ]
#   scrape_configs:
#     - job_name: flotilla
#       static_configs: [ { targets: [ '10.0.0.1:7780', '10.0.0.2:7780', '10.0.0.3:7780' ] } ]
#
# Several clusters may share one Prometheus. To name them in alerts, give each its own job, or the target label `cluster`.
groups:
  - name: flotilla
    rules:
      # Says to which cluster each node belongs; the alerts about a whole cluster need it. While a job has one `instance` in
      # two clusters, only the labels `job` and `cluster` count.
      - record: flotilla:node
        expr: >
          group by (job, cluster, cluster_id, instance) (
            (flotilla_cluster_info
              unless on (job, cluster) count by (job, cluster, instance) (group by (job, cluster, cluster_id, instance) (flotilla_cluster_info)) > 1)
            or ignoring (cluster_id) flotilla_ready
          )
      - alert: FlotillaNodeUnreachable
        # In a job of another name, a target counts if it has been a node within the last day.
        expr: up{job=~"flotilla.*"} == 0 or (up == 0 and last_over_time(flotilla_ready[1d]))
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "Node {{ $labels.instance }} does not answer."
          help: "Find the cause with `systemctl status flotilla` and `journalctl -u flotilla`, and start the node again."
      - alert: FlotillaNotReady
        expr: flotilla_ready == 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "Node {{ $labels.instance }} is not ready."
          help: "Request `/readyz` at {{ $labels.instance }} for the reason. Then fix the clock, the disk or the connection to the other stores. See docs/reference/troubleshooting.md."
      - alert: FlotillaNoPdLeader
        # The leader may be in another job, such as that of its zone.
        expr: sum by (job, cluster, cluster_id) (flotilla_pd_is_leader * on (job, cluster, instance) group_left (cluster_id) flotilla:node) < 1 unless on (cluster_id) (flotilla_cluster_info and ignoring (cluster_id) flotilla_pd_is_leader == 1)
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "The cluster has no PD leader: nothing is repaired or balanced."
          help: "Restore the quorum: more than half of the stores must run and reach each other. If their data is permanently lost, see `flotilla help recover` and docs/guides/quorum-loss.md."
      - alert: FlotillaRegionsWithoutLeader
        # The PD leader also knows regions of which no replica runs. While there is no PD leader, the replicas tell,
        # also those in other jobs.
        expr: max by (job, cluster, cluster_id) (flotilla_pd_regions_without_leader * on (job, cluster, instance) group_left (cluster_id) flotilla:node) > 0 or count by (job, cluster, cluster_id) (max by (job, cluster, cluster_id, region) (raft_leader_id * on (job, cluster, instance) group_left (cluster_id) flotilla:node) == 0 unless on (cluster_id, region) (raft_leader_id > 0) * on (job, cluster, instance) group_left (cluster_id) flotilla:node{cluster_id!=""})
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "{{ $value }} regions have no leader: their keys cannot be read or written."
          help: "`flotilla region check` lists the regions. Start the stores that hold a majority of their replicas. If those are permanently lost, see `flotilla help recover` and docs/guides/quorum-loss.md."
      - alert: FlotillaRegionsDegraded
        expr: max by (job, cluster, cluster_id) ((flotilla_pd_regions_degraded - flotilla_pd_regions_in_maintenance) * on (job, cluster, instance) group_left (cluster_id) flotilla:node) > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value }} regions lack a replica: another lost store could stop them."
          help: "`flotilla region check` lists the regions, and `flotilla policy decisions` shows why they are not repaired. Start the stores that are down, or add a store if too few are left."
      # The next six fire if the errors of 5 minutes exceed both a share of the traffic and 10.
      - alert: FlotillaRequestsFail
        expr: sum without (method, code) (increase(flotilla_requests_total{method=~"Raw.*|Cas.*|Batch|Txn|TxnRead|History|Call|GetTso|.*Assertions?", code=~"UNAVAILABLE|UNDETERMINED|DEADLINE_EXCEEDED|INTERNAL|DATA_LOSS|CORRUPTION|DISK_FULL|HLC_REFUSED|RESULT_LOST"}[5m])) > clamp_min(0.01 * sum without (method, code) (increase(flotilla_requests_total{method=~"Raw.*|Cas.*|Batch|Txn|TxnRead|History|Call|GetTso|.*Assertions?"}[5m])), 10)
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "{{ $value | printf `%.0f` }} requests have failed on {{ $labels.instance }} in 5 minutes, more than 1%."
          help: "The dashboard shows their codes, and `flotilla cluster alerts` the likely cause. See docs/reference/troubleshooting.md."
      - alert: FlotillaRequestsRefused
        # Clients retry these, and a bulk load or a quota causes some.
        expr: sum without (method, code) (increase(flotilla_requests_total{method=~"Raw.*|Cas.*|Batch|Txn|TxnRead|History|Call|GetTso|.*Assertions?", code=~"SERVER_IS_BUSY|RESOURCE_EXHAUSTED"}[5m])) > clamp_min(0.1 * sum without (method, code) (increase(flotilla_requests_total{method=~"Raw.*|Cas.*|Batch|Txn|TxnRead|History|Call|GetTso|.*Assertions?"}[5m])), 10)
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} has refused {{ $value | printf `%.0f` }} requests for overload or a limit in 5 minutes, more than 10%."
          help: "`flotilla top --by namespace` shows who causes the load, and `flotilla quota list` who is at a limit. See docs/guides/overload.md."
      - alert: FlotillaProcedureFails
        # A name that begins with a dot is built in.
        expr: sum without (code) (increase(flotilla_procedure_calls_total{procedure!~"[.].*", code=~"CALL_FAILED|CALL_OVER_BUDGET"}[5m])) > clamp_min(0.05 * sum without (code) (increase(flotilla_procedure_calls_total{code!="CALL_WAITS"}[5m])), 10)
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value | printf `%.0f` }} calls of {{ $labels.procedure }} in namespace {{ $labels.namespace }} have failed on {{ $labels.instance }} in 5 minutes, more than 5%."
          help: "`flotilla app status -n {{ $labels.namespace }}` shows the last error. Fix the procedure, and push the app again."
      - alert: FlotillaRedisUnavailable
        expr: sum without (code) (increase(flotilla_redis_errors_total{code=~"TRYAGAIN|READONLY|OOM"}[5m])) > clamp_min(0.01 * increase(flotilla_redis_commands_total[5m]), 10)
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} could not serve {{ $value | printf `%.0f` }} Redis commands in 5 minutes, more than 1%."
          help: "The dashboard shows their codes, and `flotilla cluster alerts` the likely cause. See docs/reference/monitoring.md#redis-errors."
      - alert: FlotillaRedisErrors
        # The other codes are part of a client's normal traffic.
        expr: sum without (code) (increase(flotilla_redis_errors_total{code=~"ERR|WRONGTYPE|EXECABORT|NOGROUP|NOPERM|WRONGPASS|DENIED|unknown_command"}[5m])) > clamp_min(0.05 * increase(flotilla_redis_commands_total[5m]), 10)
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "Redis clients of {{ $labels.instance }} got {{ $value | printf `%.0f` }} errors in 5 minutes, for more than 5% of their commands."
          help: "The dashboard shows the codes and the commands, and the application's log has the messages. See docs/reference/monitoring.md#redis-errors."
      - alert: FlotillaRedisDisconnects
        expr: sum without (reason) (increase(flotilla_redis_disconnects_total{reason!="protocol"}[5m])) > clamp_min(0.01 * increase(flotilla_redis_connections_accepted_total[5m]), 10)
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} has closed or refused {{ $value | printf `%.0f` }} Redis connections in 5 minutes."
          help: "The dashboard shows the reason. For `undetermined`, leaders fail during commands: see `flotilla cluster alerts`. For `memory` and `refused`, see the log of the node, and raise the limit that it names."
      - alert: FlotillaDiskFull
        expr: flotilla_disk_full > 0
        labels: { severity: critical }
        annotations:
          summary: "The disk of {{ $labels.instance }} is nearly full: writes are refused."
          help: "Free disk space outside the data directory, or add a store. See docs/reference/troubleshooting.md#the-disk-is-full."
      - alert: FlotillaDiskFills
        expr: flotilla_disk_available_bytes / flotilla_disk_total_bytes < 0.1
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} has {{ $value | humanizePercentage }} of its disk left."
          help: "Free disk space outside the data directory, or add a store."
      - alert: FlotillaDiskSlow
        expr: histogram_quantile(0.99, rate(flotilla_log_sync_seconds_bucket[5m])) > 0.05
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "One of 100 syncs of {{ $labels.instance }} takes {{ $value | humanizeDuration }} or longer."
          help: "Look for other programs that write to this disk. Slow syncs add latency, because every write waits for a sync on a majority of its replicas."
      - alert: FlotillaFileUnreadable
        expr: flotilla_disk_unreadable > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} cannot read a data file."
          help: "`flotilla cluster alerts` names the file. Check the disk with `dmesg`, and delete nothing: the error may pass. See docs/reference/troubleshooting.md#read-errors."
      - alert: FlotillaFileDamaged
        expr: flotilla_disk_recent_damages > 0
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} had a corrupt file within the last day."
          help: "`flotilla cluster alerts` names the corrupt file. Check the disk and the memory with `dmesg` and SMART. See docs/guides/corruption.md."
      - alert: FlotillaReplicasDamaged
        expr: flotilla_replicas_damaged > 0
        for: 15m
        labels: { severity: critical }
        annotations:
          summary: "{{ $value }} replicas on {{ $labels.instance }} have lost rows, and are not healed."
          help: "Start the stores that are down, so that an intact replica can repair the corrupt ones. See docs/reference/troubleshooting.md#data-corruption."
      - alert: FlotillaEngineStalled
        expr: flotilla_engine_stalled > 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "RocksDB delays the writes of {{ $labels.instance }}."
          help: "The disk cannot keep up with the writes. Move regions to other stores, or reduce the write load."
      - alert: FlotillaClockWrong
        expr: flotilla_clock_suspect > 0 or increase(flotilla_clock_jumps_total[1h]) > 0
        labels: { severity: warning }
        annotations:
          summary: "The clock of {{ $labels.instance }} is wrong, or has jumped."
          help: "Check the machine's time synchronization (NTP) with `chronyc tracking` or `timedatectl`. See docs/reference/troubleshooting.md#clock-skew."
      - alert: FlotillaReplicasDiffer
        expr: increase(flotilla_replicas_differing_total[1d]) > 0 or increase(flotilla_hints_wrong_total[1d]) > 0
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} has found replicas that hold different data."
          help: "`flotilla region check` lists the regions. Follow the steps in docs/reference/troubleshooting.md#inconsistent-replicas."
      - alert: FlotillaPolicyFails
        expr: increase(flotilla_policy_plans_failed_total[10m]) > 0 or increase(flotilla_script_budget_breaches_total[10m]) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "The placement policy fails on {{ $labels.instance }}."
          help: "`flotilla policy decisions` shows the error. Fix the policy. If `flotilla policy history` shows that its last change is the cause and is still in force, `flotilla policy rollback` undoes that change, including its hard rules."
      - alert: FlotillaPolicyRolledBack
        expr: max by (job, cluster, cluster_id) (flotilla_pd_policy_rolled_back * on (job, cluster, instance) group_left (cluster_id) flotilla:node) > 0
        labels: { severity: warning }
        annotations:
          summary: "A pushed policy kept failing or did harm, and was rolled back."
          help: "`flotilla policy history` shows the reason. Push a corrected policy, or confirm the rollback with `flotilla policy rollback`. Confirming also restores the previous hard rules, and needs `--loosen-rules` if that lets data move to stores that are now forbidden."
      - alert: FlotillaPolicyDoesHarm
        expr: max by (job, cluster, cluster_id) (flotilla_pd_policy_harms * on (job, cluster, instance) group_left (cluster_id) flotilla:node) > 0
        labels: { severity: warning }
        annotations:
          summary: "A guard finds that the policy does harm."
          help: "`flotilla policy guards` names the rule. Fix the policy or roll it back. If the effect is intended, turn the guard off. See docs/reference/guards.md."
      - alert: FlotillaRuleCannotHold
        expr: max by (job, cluster, cluster_id) (flotilla_pd_rules_cannot_hold * on (job, cluster, instance) group_left (cluster_id) flotilla:node) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value }} placement rules cannot hold."
          help: "`flotilla policy rules` shows which rules cannot hold, and why. Start or add stores that satisfy them, or change the rules."
      - alert: FlotillaRulesAwaitConsent
        expr: max by (job, cluster, cluster_id) (flotilla_pd_rules_await_consent * on (job, cluster, instance) group_left (cluster_id) flotilla:node) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "A change of lua_dir, of a config or of labels would loosen a hard rule, so it is not in force."
          help: "`flotilla policy rules` names the rule. Put it or the label back, or consent with `flotilla policy adopt --loosen-rules`."
      - alert: FlotillaPolicyFlawed
        expr: max by (job, cluster, cluster_id) (flotilla_pd_policy_flawed * on (job, cluster, instance) group_left (cluster_id) flotilla:node) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "The policy has a mistake through which data may reach stores that a rule is meant to forbid."
          help: "`flotilla cluster alerts` names the mistake. Correct it, and push the policy. See docs/reference/policy-changes.md#mistakes-that-a-push-refuses."
      - alert: FlotillaNamespaceFull
        expr: max by (job, cluster, cluster_id, namespace) (flotilla_quota_full * on (job, cluster, instance) group_left (cluster_id) flotilla:node) > 0
        labels: { severity: critical }
        annotations:
          summary: "Namespace {{ $labels.namespace }} is at its limit of bytes: its writes are refused."
          help: "Delete keys, or raise the limit in the file that `flotilla quota list` names."
      - alert: FlotillaNamespaceFills
        expr: flotilla_quota_used_bytes / flotilla_quota_limit_bytes > 0.8 unless flotilla_quota_full > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "Namespace {{ $labels.namespace }} has {{ $value | humanizePercentage }} of the bytes that its quota allows."
          help: "At the limit it refuses writes. Delete keys, or raise the limit in the file that `flotilla quota list` names."
      - alert: FlotillaNamespaceTombstones
        expr: flotilla_quota_tombstone_bytes / flotilla_quota_limit_bytes >= 1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "The tombstones of namespace {{ $labels.namespace }} take {{ $value | humanizePercentage }} of the bytes that its quota allows, and do not count."
          help: "`flotilla cluster alerts` says how to get rid of them in its mode. See docs/reference/quotas.md#tombstones."
      - alert: FlotillaNamespaceNearRate
        expr: (flotilla_quota_used_ops_per_second / flotilla_quota_limit_ops_per_second > 0.8 or flotilla_quota_used_cores / flotilla_quota_limit_cores > 0.8) unless flotilla_quota_throttled > 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "Namespace {{ $labels.namespace }} uses {{ $value | humanizePercentage }} of the rate that its quota allows."
          help: "At the limit its requests wait or are refused. Lower its load, or raise the limit in the file that `flotilla quota list` names."
      - alert: FlotillaUserNearConnections
        expr: flotilla_user_connections / flotilla_user_connections_limit > 0.8
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "User {{ $labels.user }} has {{ $value | humanizePercentage }} of its connections to {{ $labels.instance }}."
          help: "At the limit further ones are refused. Close some, or raise the limit in the file that `flotilla quota list` names."
      - alert: FlotillaQuotaFails
        expr: max by (job, cluster, cluster_id) (flotilla_quota_failing * on (job, cluster, instance) group_left (cluster_id) flotilla:node) > 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "A quota fails, so its last limits stay in force."
          help: "`flotilla quota list` shows the error. Correct the file and push it, or undo the change with `flotilla policy rollback`."
      - alert: FlotillaWritesStopped
        expr: max by (job, cluster, cluster_id) (flotilla_writes_stopped * on (job, cluster, instance) group_left (cluster_id) flotilla:node) > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "Writes have been stopped for a switchover for 15 minutes."
          help: "Promote the standby, and retire this cluster. Only if no standby was promoted, run `flotilla backup resume-writes`."
      - alert: FlotillaPoliciesPaused
        expr: max by (job, cluster, cluster_id) (max_over_time(flotilla_pd_pause_seconds[2m]) * on (job, cluster, instance) group_left (cluster_id) flotilla:node) > 0
        for: 6h
        labels: { severity: warning }
        annotations:
          summary: "The policies have been paused for 6 hours: no region is split or balanced."
          help: "`flotilla policy list` shows who paused them, and why. End the pause with `flotilla policy resume`."
      - alert: FlotillaRepairsPaused
        expr: max by (job, cluster, cluster_id) (flotilla_pd_repairs_paused * on (job, cluster, instance) group_left (cluster_id) flotilla:node) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "Repairs are paused: lost replicas are not replaced."
          help: "`flotilla policy list` shows who paused them, and why. End the pause with `flotilla policy resume`."
      - alert: FlotillaRegionsGoBackAndForth
        expr: max_over_time(flotilla_pd_regions_paused[5m]) > 0
        labels: { severity: warning }
        annotations:
          summary: "Policies send {{ $value }} regions back and forth."
          help: "The web page and the log of {{ $labels.instance }} show the reasons for both directions. Change the policy so that they no longer conflict."
      - alert: FlotillaScriptsRefused
        expr: flotilla_script_refused == 1
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} refuses the scripts in its lua_dir; the last good ones run, if there are any."
          help: "`flotilla policy list` shows the error. Fix the script, test it with `flotilla policy check`, and run `flotilla policy reload`."
      - alert: FlotillaCertificateExpires
        expr: flotilla_certificate_expiry_timestamp_seconds - time() < 7 * 86400 unless flotilla_certificate_warning_timestamp_seconds > time()
        labels: { severity: warning }
        annotations:
          summary: "The certificate of {{ $labels.instance }} expires in {{ $value | humanizeDuration }}."
          help: "Issue a new certificate with `flotilla cert node`. If the cluster issues its own certificates, the node's log shows why the renewal failed."
      - alert: FlotillaAuthorityExpires
        expr: flotilla_authority_expiry_timestamp_seconds - time() < 60 * 86400 unless flotilla_authority_warning_timestamp_seconds > time()
        labels: { severity: warning }
        annotations:
          summary: "The authority of the certificates expires in {{ $value | humanizeDuration }}. Then nodes and users refuse each other."
          help: "Replace the certificate authority (CA) before it expires. See docs/guides/certificates.md."
      - alert: FlotillaClientCertificateExpires
        expr: flotilla_client_certificate_expiry_timestamp_seconds - time() < 30 * 86400
        labels: { severity: warning }
        annotations:
          summary: "The certificate of a client of {{ $labels.instance }} expires in {{ $value | humanizeDuration }}. Then it cannot connect any more."
          help: "The node's log names the certificate. Issue a new one with `flotilla cert user`."
      - alert: FlotillaUserHasNodeCertificate
        expr: flotilla_user_has_node_certificate == 1
        labels: { severity: critical }
        annotations:
          summary: "The certificate of a user counts as a node's at {{ $labels.instance }}, so the user's permissions do not limit it."
          help: "The node's log names the certificate. Set `tls.node_names` on all nodes, so that it matches every store and gateway, but no user."
      - alert: FlotillaCalledByOtherCluster
        expr: flotilla_called_by_other_cluster == 1
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "Another cluster keeps calling {{ $labels.instance }}."
          help: "Stores whose disks were replaced have bootstrapped a second cluster. Stop them, keep all data directories, and see docs/reference/troubleshooting.md#the-cluster-was-bootstrapped-twice-split-brain."
      - alert: FlotillaPendingWritesWait
        expr: flotilla_eventual_pending_age_seconds > 300
        labels: { severity: warning }
        annotations:
          summary: "Writes of eventual namespaces have waited on {{ $labels.instance }} for {{ $value | humanizeDuration }}."
          help: "Only that node has these writes, so keep its data directory. Make sure that their regions have leaders, and that the node reaches them."
      - alert: FlotillaBackupTooOld
        expr: flotilla_pd_backup_age_seconds > (flotilla_pd_backup_alert_after_seconds > 0)
        labels: { severity: warning }
        annotations:
          summary: "The last good backup is {{ $value | humanizeDuration }} old."
          help: "The backup job fails or does not run. Find the cause with `journalctl -u flotilla-backup`, fix it, and run the job again."
      - alert: FlotillaChangesBehind
        expr: flotilla_pd_changes_delay_seconds > (flotilla_pd_changes_alert_after_seconds > 0)
        labels: { severity: warning }
        annotations:
          summary: "The repository of the changes, or this standby, is {{ $value | humanizeDuration }} behind."
          help: "`flotilla backup status` shows the cause, if it is known. Check that the continuous backup or the standby's restore is running, and read its log: `journalctl -u flotilla-follow`, or `-u flotilla-standby`."
      - alert: FlotillaBackupGap
        expr: flotilla_pd_repository_gap > 0
        labels: { severity: warning }
        annotations:
          summary: "The continuous backup in {{ $labels.repository }} has had a gap in the last day."
          help: "No point in time in a gap can be restored. `flotilla backup status` shows its times, and exits with 0 once a backup has closed it. Find the cause with `journalctl -u flotilla-follow`."
      - alert: FlotillaNamespaceUnprotected
        expr: flotilla_pd_repository_unprotected > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "The last backup in {{ $labels.repository }} lacks a namespace."
          help: "The namespace was being restored during that backup. `flotilla backup status` names it. Continuous backup starts a new backup by itself: see why that has not finished with `journalctl -u flotilla-follow`."
      - alert: FlotillaStandbyNotPromotable
        expr: flotilla_pd_standby_not_promotable > 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "This standby cannot be promoted."
          help: "`flotilla backup status` on the standby shows the cause. Check that its restore is running, and read its log: `journalctl -u flotilla-standby`."
      - alert: FlotillaChangesNearLimit
        expr: flotilla_changes_waiting_bytes > flotilla_changes_limit_bytes / 2
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} keeps {{ $value | humanize1024 }}B of changes for a repository, more than half of its limit."
          help: "At the limit the store drops the oldest changes, which leaves a gap. `flotilla backup status` shows which repository is behind: repair its continuous backup, or retire it. To gain time, free disk space or raise `backup.disk_bytes`."
      - alert: FlotillaTimerFails
        expr: flotilla_procedure_failing_timers{procedure!=".index_stopped"} > 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value }} timers of {{ $labels.procedure }} in namespace {{ $labels.namespace }} fail."
          help: "`flotilla app status` shows the error. Fix the procedure, and push the app again."
      - alert: FlotillaIndexStopped
        expr: flotilla_procedure_failing_timers{procedure=".index_stopped"} > 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value }} indexes in namespace {{ $labels.namespace }} have stopped."
          help: "Correct the rows that `flotilla app indexes -n {{ $labels.namespace }}` lists, and run that command again with `--rebuild`."
      - alert: FlotillaMergeFunctionFails
        expr: increase(flotilla_eventual_lost_total[1h]) > 0
        labels: { severity: critical }
        annotations:
          summary: "A merge function could not join {{ $value }} values."
          help: "The log names the keys: write their lost values again. A merge function cannot be changed, so copy the keys into a new namespace with a corrected one. See docs/reference/eventual.md#merge-functions."
