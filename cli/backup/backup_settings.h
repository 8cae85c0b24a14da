/* Users, scripts and apps in backups (backup_settings.c). */
#pragma once

#include "backup/file.h"
#include "base/value.h"
#include "cli.h"

/* JSON texts for backup_head.users, .scripts and .policy. */
struct backup_settings {
    struct buf users, scripts, policy;
    struct value apps;   /* a list that owns the texts of backup_namespace.app */
    const char *problem; /* says what is left out; NULL: nothing */
};
/* Replaces `s` with the users and the policy of the cluster, and the scripts of the connected node. Sets `app` in these
 * namespaces. Leaves out, with a warning, what the caller has no permission to read, or what is too large. Returns
 * CLI_OK, or prints an error and returns the exit code. */
int backup_settings_read(struct cli *cli, struct backup_settings *s, struct backup_namespace *all,
                         size_t count);
void backup_settings_free(struct backup_settings *s);

/* Numbers of users and of scripts in a backup. */
size_t backup_user_count(const struct backup_head *head);
size_t backup_script_count(const struct backup_head *head);
