/* An index entry has values of its row. So a hard rule for a tenant of a table must cover the tenant's entries too:
 *
 *   rows               ('people', 'acme', ...)
 *   {tenant, email}    ('people.by_email', 'acme', ...)     the rule must have the tenant's part of this index
 *   {email}            ('people.by_email', ...)             and all of this one
 *
 * A row of the table (rules.h) lists in `tenant_tables` the prefixes of the tables whose tenants it names. `indexes` is
 * the result of lua/app/procedures/declared_indexes.lua for an app. The PD leader runs no app, so its node tells it
 * those of the apps in force, and it keeps them for one session.
 *
 * Writers also maintain a *replaced* index until its successor is built. Only the tables' states know these, so the
 * node asks the app (reports.replaced() in lua/app/tables), until it says that there are none left. */
#pragma once

#include "pd/rules.h"

struct pd;

/* Returns true if a hard rule names a tenant. */
bool pd_tenant_indexes_matter(const struct pd_rules *table);
/* Returns an app whose indexes the PD leader does not know; PD_POLICY: there is none. */
uint32_t pd_tenant_indexes_next_unknown(const struct pd *pd);
/* Keeps a copy of the indexes of an app's revision, if that is still in force. */
void pd_tenant_indexes_note(struct pd *pd, const struct value *revision,
                            const struct value *indexes);
/* Returns the first app after `after` that may have a replaced index for which a rule of `table` matters. Rules that
 * are in force count only if `table` is in force. Sets `*revision` to the app's number. PD_POLICY: there is none. */
uint32_t pd_tenant_indexes_next_changing(const struct pd *pd, const struct pd_rules *table,
                                         uint32_t after, uint64_t *revision);
/* Keeps a copy of the result of reports.replaced(), if that revision is still in force. */
void pd_tenant_indexes_note_replaced(struct pd *pd, uint32_t app, uint64_t revision,
                                     const struct value *report);

/* Checks that a rule of `table` covers the known indexes of all apps. ERR_FAILED_PRECONDITION says what to do. */
MUST_USE err_t pd_tenant_indexes_check_rule(const struct pd *pd, const struct pd_rule *rule,
                                            struct err *e);
/* Checks that the rules cover those of `indexes` that the app in force does not have. The rules in force must also
 * hold for their keys already. Errors as above. */
MUST_USE err_t pd_tenant_indexes_check_app(const struct pd *pd, const struct pd_rules *table,
                                           uint32_t app, const struct value *indexes,
                                           struct err *e);
