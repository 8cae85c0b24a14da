/* Consent to looser hard rules. A table (rules.h) *loosens* the one in force if it lets a store have keys that it
 * must not have now, or if keys lose their last may_hold, which also decides about the stores that join later. Tables
 * of the same files and parameters are not compared. But one that has kept the earlier labels of a store says so in
 * `relabelled` (lua/lib/rules/labels.lua), until policy.adopt consents.
 *
 *   push, set, rollback --trial plan--> its table loosens --no consent--> refused
 *                                              '--consent--> the revision has `consent` --.
 *   policy.adopt with consent ------------------------------------------------------------+--> the table is in force
 *   any other cause, such as a file that is missing in lua_dir --> the table in force stays, and an alert says why
 *
 * The consent of a revision is { from, to }: the digests of the two tables. It counts once, and only for this pair,
 * so it does not cover a later change of the nodes' folders or configs. */
#pragma once

#include "pd/rules.h"

struct pd;

/* Checks that the table which the draft of a revision would bring does not loosen the one in force. Keys of namespaces
 * that do not exist yet count too. ERR_FAILED_PRECONDITION names a rule and a store. */
MUST_USE err_t pd_consent_check_draft(struct pd *pd, const struct value *draft,
                                      const struct pd_rules *table, struct err *e);
/* Records in a draft that its table may loosen the one in force. */
void pd_consent_give(const struct pd *pd, struct value *draft, const struct pd_rules *table);
/* Lets the table of the next plan loosen the one in force. Call it after pd_adopt_rules(). */
void pd_consent_give_to_adopted(struct pd *pd);
/* Returns what the table of the last plan, or else the new labels of a store, would loosen; empty: nothing waits. */
struct bytes pd_consent_awaited(const struct pd *pd);
/* Returns `relabelled` of a table, which may be NULL; empty: it has none. */
struct bytes pd_consent_relabelled(const struct pd_rules *table);
/* From now on no table needs consent, and a new cluster does not wait for its rules. For previews and specs, which show
 * what a policy does. */
void pd_consent_waive(struct pd *pd);

/* Returns the error for a change that lacks consent. `loosens`: the message of pd_consent_check_draft(). */
err_t pd_consent_refuse(struct bytes loosens, struct err *e);
