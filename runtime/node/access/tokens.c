/* The commands token.list and token.revoke. enroll.c makes join tokens, and accepts them. */
#include <stdio.h>
#include <stdlib.h>

#include "base/hlc.h"
#include "base/units.h"
#include "dispatcher/row.h"
#include "node_int.h"
#include "pd/tokens.h"
#include "tls/own_certificate.h"

enum { ID_DIGITS = 16 };

/* Returns the fingerprint of the authority that signs certificates now; all 0: this store cannot read it. */
static struct digest current_authority(const struct node *n)
{
    struct tls_directory directory;
    struct tls_pair authority = { 0 };
    struct digest ret = { 0 };
    struct err e = { 0 };
    tls_directory_paths(n->config.data_dir, &directory);
    if (tls_directory_authority(n->env, &directory, &authority, &e) == ERR_OK)
        (void)!tls_fingerprint(buf_bytes(&authority.certificate), ret.bytes, &e);
    tls_pair_free(&authority);
    return ret;
}

static void put_token(struct value *v, const struct pd_token *token, const char *state)
{
    char id[ID_DIGITS + 1], expires[UNITS_TEXT_MAX];
    snprintf(id, sizeof id, "%016llx", (unsigned long long)pd_token_id(&token->secret_hash));
    units_print_time((int64_t)token->expires_ms, expires);
    value_put_map(v);
    value_set_text(v, "id", id);
    value_set_text(v, "for", token->gateway ? "gateway" : "any node");
    value_set_text(v, "state", state);
    value_set_text(v, "expires", expires);
    if (token->store != 0)
        value_set_u64(v, "used_by", token->store);
}

NODE_CLUSTER_COMMAND(tokens)
{
    const struct pd_tokens *all = pd_get_tokens(n->pd);
    const struct digest authority = current_authority(n), unknown = { 0 };
    uint64_t now_ms = hlc_physical(region_hlc(n->regions));
    (void)arguments, (void)durable, (void)e;
    value_put_list(ret);
    for (size_t i = 0; i < all->count; i++) {
        const struct pd_token *t = &all->items[i];
        bool is_replaced =
            !digest_equal(&authority, &unknown) && !digest_equal(&authority, &t->authority);
        if (!t->removed)
            put_token(value_add(ret), t,
                      t->store != 0             ? "used"
                      : t->expires_ms <= now_ms ? "expired"
                      : is_replaced             ? "of a former authority"
                                                : "valid");
    }
    return ERR_OK;
}

NODE_CLUSTER_COMMAND(token_revoke)
{
    struct bytes given = value_get_bytes(arguments, "id", BYTES(""));
    char id[ID_DIGITS + 1];
    struct pd_token token;
    snprintf(id, sizeof id, "%.*s", (int)(given.len == ID_DIGITS ? given.len : 0),
             (const char *)given.data);
    if (strspn(id, "0123456789abcdef") != ID_DIGITS)
        return err_set(e, ERR_INVALID_ARGUMENT,
                       "the id of a join token has %d hexadecimal digits: see flotilla token list",
                       (int)ID_DIGITS);
    err_t rc = pd_token_revoke(n->pd, strtoull(id, NULL, 16), &token, e);
    if (rc != ERR_OK)
        return rc;
    *durable = true;
    put_token(ret, &token, "revoked");
    if (token.store != 0)
        value_set_text(
            ret, "note",
            "a node has joined with it already, and stays in the cluster. A store has "
            "the authority's key: docs/guides/certificates.md says what to do if it is not yours");
    return ERR_OK;
}
