/* Revisions of the cluster's policy (the pushed scripts, and the parameters that were set for all nodes), and of apps.
 *
 *   draft --checked by the caller--> next --one write--> in force --heartbeat responses--> every node, and its STORES
 *
 * A revision is a map (base/value.h) in the row !pd|revision|NUMBER:
 *
 *   revision      its number, from 1. Revision 0 has no row: the nodes' own folders and parameters
 *   stamp         identifies it, also if a recovery has lost revisions and their numbers are used again
 *   at_ms, who, message, action ("push", "set" or "rollback"), is_automatic, restores (a number)
 *   back          the revision that a person's rollback from this one restores
 *   baseline      only if `back` was replaced on trial: the last accepted revision, which automatic rollbacks restore
 *   trial_ms      for so long a guard may roll it back (plan/guards.c); that rollback has `by_guard`
 *   is_restored   a push of files that another cluster or a backup has stored
 *   consent       its hard rules may loosen those before it (plan/consent.h)
 *   params        "script.name" -> value
 *   sets, unsets  the name of the parameter that it has changed; value: the new one, if that is short
 *   digest        names the row !pd|scripts|DIGEST with its files; none: the nodes' folders are in force
 *   files         that list of { name, text }: in drafts and on nodes, not in the row of the revision
 *
 * Each app has a history of its own, in the rows !pd|app|NAMESPACE,NUMBER. Its revisions have no parameters, and no
 * files if the namespace has no app. Responses only list them, and stores fetch the files (node/procedure/apps.h).
 *
 *   app           the id of the namespace
 *   since         a stamp from the time of its write: later writes have larger ones
 *   is_spread     every region of the namespace has got it, or a later one (node/procedure/spread.h)
 *
 * 1. No node learns of a revision before it is durable, so a crash leaves all with the old one or all with the new one.
 * 2. A draft is added only if no other revision was added since it was made.
 * 3. A plan counts only if it was made with the revision in force.
 * 4. After an automatic rollback the hard rules stay in force, and no other one follows. A guard may undo `may_lead`.
 * 5. An automatic rollback restores only a revision that does better on the cluster as it is now.
 * 6. The history of the policy keeps the baseline of the revision in force, however old that is. */
#pragma once

#include "base/value.h"
#include "pd/repair.h"

/* An argument `app` is the id of a namespace, or this. */
enum { PD_POLICY = 0 };
#define PD_IN_FORCE UINT64_MAX /* in place of the number of a revision */

enum {
    PD_REVISIONS_KEPT = 50,
    PD_REVISION_BYTES_MAX = 512 << 10, /* with its files; it must fit into a log entry */
    PD_REVISION_PARAMS_BYTES_MAX = 32 << 10,
    PD_REVISION_MESSAGE_MAX = 500,
    /* A pushed policy is rolled back when all its plans have failed for this long, and at least so many. */
    PD_ROLLBACK_AFTER_MS = 15000,
    PD_ROLLBACK_AFTER_PLANS = 3,
};

struct pd;

/* Makes the next revision, which the caller frees. `action` and `arguments`: those of the request policy.ACTION or
 * app.ACTION (script/README.md). ERR_FAILED_PRECONDITION: `base` is not in force; ERR_NOT_FOUND, ERR_TOO_LARGE,
 * ERR_INVALID_ARGUMENT, ERR_NOT_LEADER. */
MUST_USE err_t pd_revisions_draft(struct pd *pd, uint32_t app, const char *action,
                                  const struct value *arguments, struct value **ret, struct err *e);
/* Sets the policy that knows pd_view.trial. Without one, no change is tried, and no automatic rollback happens. */
void pd_revisions_try_with(struct pd *pd, const struct pd_policy *policy);
/* Makes a plan with a draft, and carries nothing out. `done` gets its `rules`, as in struct pd_plan. For a parameter,
 * it gets ERR_SCRIPT if something fails in that plan which does not fail with the revision in force: a push has a
 * preview for that, and a rollback must always be possible. `draft` must live until then. */
void pd_revisions_try(struct pd *pd, const struct value *draft,
                      void (*done)(void *user, err_t rc, const char *why, const struct buf *rules),
                      void *user);
/* Adds a copy of a draft. ERR_FAILED_PRECONDITION: another revision came first. ERR_NOT_LEADER. */
MUST_USE err_t pd_revisions_add(struct pd *pd, const struct value *draft, struct err *e);
/* Returns true while an added draft waits for its write, which may take more than one pd_wait(). */
bool pd_revisions_is_saving(const struct pd *pd, const struct value *draft);
/* Returns the revision of the policy in force, without its files; NULL: revision 0. */
const struct value *pd_revisions_in_force(const struct pd *pd);
/* Returns whether the revision in force of an app has files. Only the PD leader knows. */
bool pd_revisions_has_app(const struct pd *pd, uint32_t app);
/* Sets `ret` to a revision with its files. ERR_NOT_FOUND: it is not in the history. */
MUST_USE err_t pd_revisions_get(const struct pd *pd, uint32_t app, uint64_t number,
                                struct value *ret, struct err *e);
/* Sets `ret` to the result of the request policy.history or app.history. */
void pd_revisions_describe(const struct pd *pd, uint32_t app, struct value *ret);
/* Notes that every region has the revision of an app, if that is still the one in force. */
void pd_revisions_note_spread(struct pd *pd, uint32_t app, uint64_t since);
/* Removes all revisions of the app of a dropped namespace, if this is the PD leader. */
void pd_revisions_drop(struct pd *pd, uint32_t app);

/* These functions accept NULL for revision 0. */
uint64_t pd_revision_number(const struct value *revision);
uint64_t pd_revision_stamp(const struct value *revision);
uint64_t pd_revision_since(const struct value *revision);
uint64_t pd_revision_baseline(const struct value *revision);
uint32_t pd_revision_app(const struct value *revision);
/* Returns true for a push of files that were not stored before. Only that is refused for a flaw (script/flaws.h). */
bool pd_revision_is_new(const struct value *revision);
/* Replaces the values in `checks` for which the revision has parameters. */
void pd_revision_checks(const struct value *revision, struct pd_repair_config *checks);
