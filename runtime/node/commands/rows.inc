/* Every command that a script may send to its node; runtime/script/README.md has their arguments and results. table.c
 * reads this file, and dispatcher/row.h explains the columns. A row with a missing or misplaced column does not compile.
 *
 *       name                 runs              function kind and name                  needs      audit        repeat */

/* this node */
COMMAND("status",             HERE,             describe, node_info_status,             USER,      NEVER,       AGAIN)
COMMAND("metrics",            HERE,             describe, node_info_metrics,            USER,      NEVER,       AGAIN)
COMMAND("rights",             HERE,             describe, node_info_rights,             USER,      NEVER,       AGAIN)
COMMAND("store.known",        HERE,             describe, node_info_stores,             USER,      NEVER,       AGAIN)
COMMAND("region.here",        HERE,             describe, node_info_regions,            INSIGHT,   NEVER,       AGAIN)
COMMAND("config.show",        HERE,             describe, node_info_config,             OPERATE,   NEVER,       AGAIN)
COMMAND("config.set",         HERE,             reply,    node_set_option,              OPERATE,   ALWAYS,      AGAIN)
COMMAND("log.level",          HERE,             reply,    node_log_level,               OPERATE,   IF_LEVEL,    AGAIN)
COMMAND("log.tail",           HERE,             reply,    node_log_tail,                OPERATE,   NEVER,       AGAIN)
COMMAND("net.cut",            HERE,             reply,    node_net_cut,                 OPERATE,   ALWAYS,      AGAIN)
OF_SCRIPT_HOST("policy.list",                                                           USER,      NEVER,       AGAIN)
OF_SCRIPT_HOST("policy.export",                                                         SCRIPTS,   NEVER,       AGAIN)
OF_SCRIPT_HOST("policy.reload",                                                         POLICY,    ALWAYS,      AGAIN)

/* the steps of `flotilla recover` */
COMMAND("recover.inspect",    HERE,             describe, node_recovery_inspect,        OPERATE,   NEVER,       AGAIN)
COMMAND("recover.plan",       HERE,             reply,    node_recovery_plan,           OPERATE,   ALWAYS,      ONCE)
COMMAND("recover.commit",     HERE,             reply,    node_recovery_commit,         OPERATE,   ALWAYS,      ONCE)
COMMAND("recover.drop",       HERE,             reply,    node_recovery_drop,           OPERATE,   ALWAYS,      AGAIN)
COMMAND("recover.restart",    HERE,             reply,    node_recovery_restart,        OPERATE,   ALWAYS,      ONCE)

/* keys, assertions and timestamps */
COMMAND("txn.read",           ON_LEADER,        start,    node_txn_command_read,        READ,      NEVER,       AGAIN)
COMMAND("txn.snapshot",       ON_LEADER,        start,    node_txn_command_snapshot,    USER,      NEVER,       AGAIN)
COMMAND("txn.history",        ON_LEADER,        start,    node_txn_command_history,     READ,      NEVER,       AGAIN)
COMMAND("txn.commit",         ON_LEADER,        start,    node_txn_command_commit,      WRITE,     NEVER,       ONCE)
COMMAND("txn.call",           ON_LEADER,        start,    node_txn_command_call,        CALL,      NEVER,       ONCE)
COMMAND("txn.trace",          ON_LEADER,        start,    node_txn_command_trace,       CALL,      NEVER,       ONCE)
COMMAND("kv.get",             ON_LEADER,        start,    node_keys_get,                READ,      NEVER,       AGAIN)
COMMAND("kv.scan",            ON_LEADER,        start,    node_keys_scan,               READ,      NEVER,       AGAIN)
COMMAND("cas.get",            ON_LEADER,        start,    node_keys_cas_get,            READ,      NEVER,       AGAIN)
COMMAND("cas.scan",           ON_LEADER,        start,    node_keys_cas_scan,           READ,      NEVER,       AGAIN)
COMMAND("assertion.query",    HERE,             reply,    node_script_query_assertions, READ,      NEVER,       AGAIN)
COMMAND("assertion.show",     HERE,             reply,    node_script_show_assertion,   READ,      NEVER,       AGAIN)
COMMAND("assertion.append",   HERE,             reply,    node_script_append_assertions, WRITE,     NEVER,      AGAIN)
COMMAND("watch.poll",         ON_LEADER,        start,    node_watch_poll,              READ,      NEVER,       AGAIN)
COMMAND("assertion.reindex",  ON_LEADER,        start,    node_keys_reindex,            OPERATE,   FIRST_PAGE,  AGAIN)
COMMAND("tso",                ON_LEADER,        start,    node_keys_tso,                USER,      NEVER,       AGAIN)

/* namespaces */
COMMAND("namespace.list",     ON_PD,            answer,   node_cluster_namespaces,      USER,      NEVER,       AGAIN)
COMMAND("namespace.create",   ON_LEADER,        start,    node_keys_create,             OPERATE,   ALWAYS,      ONCE)
COMMAND("namespace.try",      ON_PD,            answer,   node_cluster_try_namespace,   INSIGHT,   NEVER,       AGAIN)
COMMAND("namespace.alter",    ON_PD,            answer,   node_cluster_alter_namespace, OPERATE,   ALWAYS,      ONCE)
COMMAND("namespace.history",  ON_LEADER,        start,    node_keys_set_history,        OPERATE,   ALWAYS,      AGAIN)
COMMAND("namespace.drop",     ON_LEADER,        start,    node_keys_drop,               ADMIN,     ALWAYS,      ONCE)

/* stores */
COMMAND("store.list",         ON_PD,            answer,   node_cluster_stores,          USER,      NEVER,       AGAIN)
COMMAND("store.set",          ON_LEADER,        start,    node_store_set_flags,         OPERATE,   ALWAYS,      AGAIN)
COMMAND("store.try",          ON_PD_UNTIL_FREE, answer,   node_cluster_try_stores,      INSIGHT,   NEVER,       AGAIN)
COMMAND("store.drain",        ON_PD,            answer,   node_cluster_drain,           OPERATE,   ALWAYS,      ONCE)
COMMAND("store.serve",        ON_PD,            answer,   node_cluster_serve,           OPERATE,   ALWAYS,      ONCE)
COMMAND("store.remove",       ON_PD_UNTIL_FREE, answer,   node_cluster_remove,          OPERATE,   ALWAYS,      ONCE)
COMMAND("store.compact",      ON_LEADER,        start,    node_store_compact,           OPERATE,   ALWAYS,      AGAIN)
COMMAND("store.compaction",   ON_LEADER,        start,    node_store_compaction,        OPERATE,   NEVER,       AGAIN)
COMMAND("store.latency",      ON_LEADER,        start,    node_store_latency,           OPERATE,   NEVER,       AGAIN)
COMMAND("store.procedures",   ON_LEADER,        start,    node_store_procedures,        PUSH_OR_INSIGHT, NEVER, AGAIN)
COMMAND("store.top",          ON_LEADER,        start,    node_store_top,               USER,      NEVER,       AGAIN)
COMMAND("store.confirm_drop", ON_LEADER,        start,    node_store_confirm_drop,      ADMIN,     NEVER,       AGAIN)
COMMAND("cluster.finalize",   ON_PD,            answer,   node_cluster_finalize,        OPERATE,   ALWAYS,      AGAIN)
COMMAND("cluster.overview",   ON_PD,            answer,   node_cluster_overview,        INSIGHT,   NEVER,       AGAIN)
COMMAND("cluster.heat",       ON_PD,            answer,   node_cluster_heat,            INSIGHT,   NEVER,       AGAIN)

/* regions */
COMMAND("region.list",        ON_PD,            answer,   node_cluster_regions,         INSIGHT,   NEVER,       AGAIN)
COMMAND("region.show",        ON_PD,            answer,   node_cluster_region,          INSIGHT,   NEVER,       AGAIN)
COMMAND("region.at",          ON_PD,            answer,   node_cluster_at,              INSIGHT,   NEVER,       AGAIN)
COMMAND("region.why",         ON_PD,            start,    node_region_why,              INSIGHT,   NEVER,       AGAIN)
COMMAND("region.check",       ON_PD,            start,    node_region_check,            INSIGHT,   NEVER,       AGAIN)
COMMAND("region.try",         ON_PD,            answer,   node_cluster_try_region,      INSIGHT,   NEVER,       AGAIN)
COMMAND("region.split",       ON_PD_UNTIL_DONE, answer,   node_cluster_split,           OPERATE,   ALWAYS,      ONCE)
COMMAND("region.merge",       ON_PD_UNTIL_DONE, answer,   node_cluster_merge,           OPERATE,   ALWAYS,      ONCE)
COMMAND("region.transfer",    ON_PD_UNTIL_DONE, answer,   node_cluster_transfer,        OPERATE,   ALWAYS,      ONCE)
COMMAND("region.move",        ON_PD,            answer,   node_cluster_move,            OPERATE,   ALWAYS,      ONCE)
COMMAND("region.cancel",      ON_PD,            answer,   node_cluster_cancel,          OPERATE,   ALWAYS,      ONCE)
COMMAND("region.release",     ON_PD,            answer,   node_cluster_release,         OPERATE,   ALWAYS,      AGAIN)
COMMAND("policy.capture",     ON_PD,            answer,   node_cluster_capture,         POLICY,    NEVER,       AGAIN)
COMMAND("catalog.show",       ON_PD,            answer,   node_cluster_catalog,         INSIGHT,   NEVER,       AGAIN)

/* policies */
COMMAND("policy.decisions",   ON_PD,            answer,   node_cluster_decisions,       INSIGHT,   NEVER,       AGAIN)
COMMAND("policy.rules",       ON_PD,            answer,   node_cluster_rules,           INSIGHT,   NEVER,       AGAIN)
COMMAND("policy.pause",       ON_PD,            answer,   node_cluster_pause,           OPERATE,   ALWAYS,      ONCE)
COMMAND("policy.resume",      ON_PD,            answer,   node_cluster_resume,          OPERATE,   ALWAYS,      ONCE)
COMMAND("policy.paused",      ON_PD,            answer,   node_cluster_paused,          USER,      NEVER,       AGAIN)
COMMAND("policy.jobs",        ON_PD,            answer,   node_cluster_jobs,            INSIGHT,   NEVER,       AGAIN)
COMMAND("policy.history",     ON_PD,            answer,   node_cluster_history,         INSIGHT,   NEVER,       AGAIN)
COMMAND("policy.revision",    ON_PD,            answer,   node_cluster_revision,        SCRIPTS,   NEVER,       AGAIN)
COMMAND("policy.push",        ON_PD,            start,    node_policy_change,           ADMIN,     ALWAYS,      ONCE)
COMMAND("policy.rollback",    ON_PD,            start,    node_policy_change,           ADMIN,     ALWAYS,      ONCE)
COMMAND("policy.set",         ON_PD,            start,    node_policy_change,           POLICY,    ALWAYS,      ONCE)
COMMAND("policy.draft",       ON_PD,            start,    node_policy_draft,            POLICY,    NEVER,       AGAIN)
COMMAND("policy.adopt",       ON_PD,            answer,   node_cluster_adopt,           POLICY,    ALWAYS,      AGAIN)
COMMAND("plan.last",          ON_PD,            answer,   node_cluster_plan,            INSIGHT,   NEVER,       AGAIN)

/* apps */
COMMAND("app.push",           ON_PD,            start,    node_app_change,              PUSH,      ALWAYS,      ONCE)
COMMAND("app.rollback",       ON_PD,            start,    node_app_change,              PUSH,      ALWAYS,      ONCE)
COMMAND("app.history",        ON_PD,            answer,   node_cluster_app_history,     PUSH_OR_INSIGHT, NEVER, AGAIN)
COMMAND("app.revision",       ON_PD,            answer,   node_cluster_app_revision,    PUSH,      NEVER,       AGAIN)
COMMAND("app.timers",         ON_LEADER,        start,    node_command_timers,          PUSH,      NEVER,       AGAIN)
COMMAND("app.export",         ON_PD,            answer,   node_cluster_app_export,      BACKUP,    NEVER,       AGAIN)

/* the last good backup */
COMMAND("backup.status",      ON_PD,            answer,   node_cluster_backup_status,   USER,      NEVER,       AGAIN)
COMMAND("backup.record",      ON_PD,            answer,   node_cluster_backup_record,   BACKUP,    ALWAYS,      AGAIN)

/* Redis */
COMMAND("redis.notify",       ON_PD,            answer,   node_cluster_notify,          OPERATE,   ALWAYS,      AGAIN)

/* users, certificates, join tokens and the audit log */
COMMAND("user.list",          ON_PD,            answer,   node_cluster_users,           ADMIN,     NEVER,       AGAIN)
COMMAND("user.export",        ON_PD,            answer,   node_cluster_user_export,     BACKUP,    ALWAYS,      AGAIN)
CHECKED("user.import",        ON_PD,            start,    node_users_change,            ADMIN,     WITH_CHANGE, ONCE, node_access_check_first_users)
CHECKED("user.create",        ON_PD,            start,    node_users_change,            ADMIN,     WITH_CHANGE, ONCE, node_access_check_first_users)
COMMAND("user.remove",        ON_PD,            start,    node_users_change,            ADMIN,     WITH_CHANGE, ONCE)
COMMAND("user.grant",         ON_PD,            start,    node_users_change,            ADMIN,     WITH_CHANGE, ONCE)
COMMAND("user.revoke",        ON_PD,            start,    node_users_change,            ADMIN,     WITH_CHANGE, ONCE)
COMMAND("user.password",      ON_PD,            start,    node_users_change,            ADMIN,     WITH_CHANGE, ONCE)
CHECKED("cert.revoke",        ON_PD,            answer,   node_cluster_cert_revoke,     ADMIN,     ALWAYS,      ONCE, node_revoked_check_not_own)
COMMAND("cert.unrevoke",      ON_PD,            answer,   node_cluster_cert_unrevoke,   ADMIN,     ALWAYS,      ONCE)
COMMAND("cert.revoked",       ON_PD,            answer,   node_cluster_cert_revoked,    ADMIN,     NEVER,       AGAIN)
COMMAND("token.list",         ON_PD,            answer,   node_cluster_tokens,          ADMIN,     NEVER,       AGAIN)
COMMAND("token.revoke",       ON_PD,            answer,   node_cluster_token_revoke,    ADMIN,     ALWAYS,      ONCE)
COMMAND("audit.list",         ON_PD,            answer,   node_cluster_audit,           AUDIT,     NEVER,       AGAIN)
COMMAND("audit.verify",       ON_PD,            answer,   node_cluster_audit_verify,    AUDIT,     NEVER,       AGAIN)
COMMAND("audit.add",          ON_PD,            start,    node_users_change,            NODE,      NEVER,       ONCE)
