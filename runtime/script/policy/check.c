/* `flotilla policy check`: builds a bundle as a node does, and describes it for people. */
#include <stdio.h>

#include "base/must.h"
#include "bundle.h"
#include "host_int.h"
#include "lint.h"
#include "script.h"

enum { PATH_BYTES = 4200 };

static const struct script_policy_info *info_of(const struct script_bundle *b, const char *file)
{
    for (size_t i = 0; i < b->policy_count; i++)
        if (strcmp(b->policies[i].file, file) == 0)
            return &b->policies[i];
    return NULL;
}

static bool find_shipped(const char *file, struct bytes *ret)
{
    const char *name;
    for (size_t i = 0; script_embedded(i, &name, ret); i++)
        if (strcmp(name, file) == 0)
            return true;
    return false;
}

/* ---- A folder ------------------------------------------------------------------------------ */

static bool is_periodic(const char *name)
{
    return bytes_starts_with(BYTES(name), BYTES("jobs/")) ||
           bytes_starts_with(BYTES(name), BYTES("alerts/"));
}

/* What an own file is. The last three have the name of a shipped file. */
enum role { RULES, PASSES, VERBS, PERIODIC, QUOTAS, MODULE, NAMESAKE, REPLACES, SAME };

static enum role role_of(const struct script_sources *s, size_t i)
{
    const char *name = script_sources_name(s, i);
    struct bytes shipped, text = script_sources_text(s, i);
    if (script_sources_is_namesake(s, name))
        return NAMESAKE;
    if (find_shipped(name, &shipped))
        return bytes_equal(shipped, text) ? SAME : REPLACES;
    if (bytes_starts_with(BYTES(name), BYTES("rules/")))
        return RULES;
    if (bytes_starts_with(BYTES(name), BYTES("passes/")))
        return PASSES;
    if (is_periodic(name) && !script_sources_is_full_copy(s))
        return PERIODIC;
    if (bytes_starts_with(BYTES(name), BYTES("quotas/")) && !script_sources_is_full_copy(s))
        return QUOTAS;
    return bytes_starts_with(BYTES(name), BYTES("verbs/")) ? VERBS : MODULE;
}

/* Appends a line with the own files that have this role, if there are any. Returns their number. */
static size_t list_files(const struct script_sources *s, enum role role, const char *title,
                         struct buf *report)
{
    size_t count = 0, shown_max = role < NAMESAKE ? 20 : SIZE_MAX;
    for (size_t i = 0; i < script_sources_count(s); i++) {
        const char *name = script_sources_name(s, i);
        if (!script_sources_is_own(s, i) || role_of(s, i) != role)
            continue;
        if (count++ == 0)
            must_printf(report, "  %s:", title);
        if (count <= shown_max)
            must_printf(report, " %s", name);
    }
    if (count > shown_max)
        must_printf(report, " and %zu more", count - shown_max);
    if (count > 0)
        must_printf(report, "\n");
    return count;
}

/* Returns true if the text has `word`, then any number of the characters `between`, and then `next`. */
static bool has_phrase(struct bytes text, const char *word, const char *between, const char *next)
{
    for (size_t i = 0; i < text.len; i++) {
        if (!bytes_starts_with(bytes_from(text.data + i, text.len - i), BYTES(word)))
            continue;
        size_t k = i + strlen(word);
        while (k < text.len && strchr(between, text.data[k]) != NULL)
            k++;
        if (bytes_starts_with(bytes_from(text.data + k, text.len - k), BYTES(next)))
            return true;
    }
    return false;
}

/* Returns true if file number `i` sets a field of rules, but is neither a rule, nor a policy, nor required by a script.
 * It goes by the text, because a node does not run such a file. */
static bool is_misplaced_rule(const struct script_bundle *b, size_t i)
{
    static const char *const fields[] = { "scope",     "may_hold",       "may_lead",
                                          "may_learn", "voters",         "learners",
                                          "isolate",   "prefer_replica", "prefer_leader",
                                          "scatter",   "split_at",       "split_key",
                                          "min_per",   "max_per",        "lowest_latency" };
    const struct script_sources *s = b->sources;
    const char *name = script_sources_name(s, i);
    char module[PATH_BYTES];
    bool found = false;
    if (!script_sources_is_own(s, i) || role_of(s, i) != MODULE || info_of(b, name) != NULL)
        return false;
    for (size_t k = 0; !found && k < sizeof fields / sizeof *fields; k++)
        found = has_phrase(script_sources_text(s, i), fields[k], " ", "=");
    snprintf(module, sizeof module, "%.*s", (int)(strlen(name) - strlen(".lua")), name);
    for (char *slash = module; (slash = strchr(slash, '/')) != NULL;)
        *slash = '.';
    for (size_t k = 0; found && k < script_sources_count(s); k++)
        found = !has_phrase(script_sources_text(s, k), "require", " ('\"", module);
    return found;
}

/* Returns true if an own file replaces a shipped one that obeys preferences, and knows nothing of them. */
static bool ignores_preferences(const struct script_sources *s, size_t i)
{
    struct bytes shipped;
    return role_of(s, i) == REPLACES && find_shipped(script_sources_name(s, i), &shipped) &&
           has_phrase(shipped, "prefer", "", "") &&
           !has_phrase(script_sources_text(s, i), "prefer", "", "");
}

static void describe_folder(const struct script_bundle *b, const char *dir, struct buf *report)
{
    const struct script_sources *s = b->sources;
    must_printf(report, "%s: ok; dry run: %zu proposals, %llu instructions\n  digest: %s\n", dir,
                b->check_proposals, (unsigned long long)b->check_instructions,
                script_sources_digest(s));
    list_files(s, RULES, "rules", report);
    list_files(s, PASSES, "passes", report);
    list_files(s, VERBS, "verbs", report);
    list_files(s, MODULE, "other scripts (not rules or verbs)", report);
    if (list_files(s, NAMESAKE, "have the names of shipped files, but do not replace them",
                   report) > 0)
        must_printf(
            report,
            "note: only your own scripts load these. Rename them; or, to replace a shipped file, begin yours with the line `-- flotilla: NAME.lua`, with its path in the folder.\n");
    list_files(s, REPLACES, "replace shipped files, and differ from them", report);
    bool is_full_copy = script_sources_is_full_copy(s);
    list_files(s, SAME,
               is_full_copy ? "the same as shipped files, but a full copy needs them"
                            : "the same as shipped files, so delete them",
               report);
    if (is_full_copy)
        must_printf(
            report,
            "note: with pd.lua, admin.lua and console.lua this is a full copy, which gets no shipped "
            "files.\nTo get rules, own verbs and what upgrades improve, make a new folder with only the files "
            "that you have added, and pd.lua if you have changed it. Repeat changes of other files in "
            "copies of today's.\n");
    bool prefers = false;
    for (size_t i = 0; i < script_sources_count(s); i++)
        prefers |=
            role_of(s, i) == RULES && has_phrase(script_sources_text(s, i), "prefer_", "", "");
    for (size_t i = 0; i < script_sources_count(s); i++) {
        const char *name = script_sources_name(s, i);
        if (prefers && !is_full_copy && ignores_preferences(s, i))
            must_printf(
                report,
                "note: a rule has preferences, but %s does not mention them: pd.lua must call round:preferences(), and copies from a version without rules ignore them.\n",
                name);
        if (is_misplaced_rule(b, i))
            must_printf(
                report,
                "warning: %s looks like a rule, but has no effect there: rules belong in rules/ of the folder that is checked, which is the node's lua_dir\n",
                name);
    }
    if (script_sources_skipped(s)[0] != '\0')
        must_printf(report, "warning: skipped, because they are not regular files: %s\n",
                    script_sources_skipped(s));
}

/* ---- One file ------------------------------------------------------------------------------ */

/* Returns the name that the file at `path` has in a bundle: "rules/eu.lua", "lib/round.lua" or "pd.lua". It is the end
 * of `path`. */
static const char *name_in_bundle(const char *path)
{
    const char *slash = strrchr(path, '/'), *folder = slash;
    struct bytes unused;
    if (slash == NULL)
        return path;
    while (folder > path && folder[-1] != '/')
        folder--;
    bool has_folder = bytes_starts_with(BYTES(folder), BYTES("rules/")) ||
                      bytes_starts_with(BYTES(folder), BYTES("passes/")) ||
                      bytes_starts_with(BYTES(folder), BYTES("verbs/")) || is_periodic(folder) ||
                      bytes_starts_with(BYTES(folder), BYTES("quotas/")) ||
                      find_shipped(folder, &unused);
    return has_folder ? folder : slash + 1;
}

/* Reads the sources with which the file is checked: the shipped scripts, or the full copy to which it belongs. */
static err_t read_with_file(struct env *env, const char *path, const char *name,
                            struct script_sources **ret, struct err *e)
{
    char dir[PATH_BYTES];
    struct buf text = { 0 };
    size_t len = strlen(name);
    err_t rc = env_read_file(env, path, SCRIPT_FILE_MAX, &text, e);
    snprintf(dir, sizeof dir, "%.*s.", (int)(name - path), path);
    if (rc == ERR_OK && (len <= 4 || strcmp(name + len - 4, ".lua") != 0))
        rc = err_set(e, ERR_INVALID_ARGUMENT, "%s: a script's name must end with .lua", path);
    if (rc == ERR_OK && script_sources_has_full_copy(env, dir))
        rc = script_sources_read(env, dir, ret, e);
    else if (rc == ERR_OK)
        *ret = script_sources_embedded(name, buf_bytes(&text));
    buf_free(&text);
    return rc;
}

static void describe_file(const struct script_bundle *b, const char *name, struct buf *report)
{
    const struct script_policy_info *info = info_of(b, name);
    if (info != NULL)
        must_printf(report, "%s: ok: %s %s, kind %s; dry run: %zu proposals, %llu instructions\n",
                    name, info->name, info->version, info->kind, b->check_proposals,
                    (unsigned long long)b->check_instructions);
    else if (strchr(name, '/') == NULL)
        must_printf(
            report,
            "%s: ok: a module without a policy of its own (rules belong in rules/, verbs in verbs/)\n",
            name);
    else
        must_printf(report, "%s: ok\n", name);
}

/* Warns of ids that are compared with numbers, in `file`, or in all own files if it is NULL. */
static void lint_ids(const struct script_sources *s, const char *file, struct buf *report)
{
    for (size_t i = 0; i < script_sources_count(s); i++) {
        const char *name = script_sources_name(s, i);
        bool is_checked = file != NULL ? strcmp(name, file) == 0 : script_sources_is_own(s, i);
        if (is_checked && !bytes_starts_with(BYTES(name), BYTES("rules/")))
            script_lint_ids(script_sources_text(s, i), name, report);
    }
}

err_t script_check(struct env *env, const char *path, const struct script_limits *limits,
                   const struct value *params, struct buf *report, struct buf *printed,
                   struct err *e)
{
    struct script_sources *sources = NULL;
    struct script_bundle *b = NULL;
    /* if the file has a placement policy, the dry run uses that instead of pd.lua */
    const char *file = script_sources_is_folder(env, path) ? NULL : name_in_bundle(path);
    err_t rc = file != NULL ? read_with_file(env, path, file, &sources, e)
                            : script_sources_read(env, path, &sources, e);
    const struct script_bundle given = { .sources = sources,
                                         .generation = 1,
                                         .printed = printed,
                                         .is_check = true,
                                         .preferred = file,
                                         .required = params };
    if (rc == ERR_OK)
        rc = script_bundle_build(&given, limits, /* stop */ NULL, params, /* old */ NULL, &b, e);
    if (rc == ERR_OK && b->flaw.code != ERR_OK)
        rc = err_set(e, b->flaw.code, "%s", b->flaw.msg);
    struct buf periodic = { 0 };
    if (rc == ERR_OK)
        rc = script_periodic_check(b->sources, limits, /* stop */ NULL, &periodic, e);
    if (rc != ERR_OK) {
        buf_free(&periodic);
        script_bundle_free(b);
        return rc;
    }
    if (file != NULL)
        describe_file(b, file, report);
    else
        describe_folder(b, path, report);
    must_append(report, buf_bytes(&b->quota_files));
    must_append(report, buf_bytes(&periodic));
    buf_free(&periodic);
    if (b->warning[0] != '\0')
        must_printf(report, "warning: %s\n", b->warning);
    lint_ids(b->sources, file, report);
    script_bundle_free(b);
    return ERR_OK;
}
