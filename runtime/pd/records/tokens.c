#include "pd/tokens.h"

#include <stdlib.h>

#include "base/codec.h"
#include "base/must.h"
#include "codec.h"
#include "pd_int.h"

#define PD_ROW_TOKEN "!pd|token|" /* with pd_token_id() */
#define DAY_MS       (UINT64_C(24) * 3600 * 1000)
/* A token expires at most this long after its first use. The time is short, because each retry of the join request gets
 * a new certificate. It must cover the 30 s for which a joining node retries (node/cluster/join.h). */
#define REPEAT_MS UINT64_C(60000)

void pd_tokens_free(struct pd_tokens *t)
{
    free(t->items);
    *t = (struct pd_tokens){ 0 };
}

struct pd_token *pd_tokens_find(const struct pd_tokens *t, const struct digest *secret)
{
    for (size_t i = 0; i < t->count; i++)
        if (digest_equal(&t->items[i].secret_hash, secret) && !t->items[i].removed)
            return &t->items[i];
    return NULL;
}

static void append(struct pd_tokens *t, const struct pd_token *token)
{
    t->items = must_realloc(t->items, (t->count + 1) * sizeof *t->items);
    t->items[t->count++] = *token;
}

err_t pd_tokens_add(struct pd_tokens *t, const struct pd_token *token, uint64_t now_ms,
                    struct err *e)
{
    size_t kept = 0;
    for (size_t i = 0; i < t->count; i++) {
        struct pd_token *old = &t->items[i];
        old->removed = old->removed || old->expires_ms + DAY_MS < now_ms;
        kept += !old->removed;
    }
    if (kept >= PD_TOKENS_MAX)
        return err_set(
            e, ERR_RESOURCE_EXHAUSTED,
            "the limit of %d join tokens is reached: a token counts until one day after it "
            "expires; try again later",
            PD_TOKENS_MAX);
    append(t, token);
    return ERR_OK;
}

/* ---- The record ---- */

uint64_t pd_token_id(const struct digest *secret_hash)
{
    return load_u64_be(secret_hash->bytes);
}

static err_t load_token(struct pd *pd, uint64_t id, struct bytes row, struct err *e)
{
    struct arena arena = PD_ARENA;
    const PbTokenRow *m = PB_DECODE(TokenRow, row, &arena, NULL);
    bool good = m != NULL && m->expires_ms != 0;
    (void)id;
    if (good) {
        struct pd_token token = {
            .expires_ms = m->expires_ms, .store = m->store_id, .gateway = m->gateway, .saved = true
        };
        (void)pd_codec_exact(m->secret_hash, token.secret_hash.bytes, DIGEST_SIZE);
        (void)pd_codec_exact(m->request_hash, token.request_hash.bytes, DIGEST_SIZE);
        (void)pd_codec_exact(m->authority, token.authority.bytes, DIGEST_SIZE);
        append(&pd->tokens, &token);
    }
    arena_free(&arena);
    return good ? ERR_OK : err_set(e, ERR_CORRUPTION, "the row of a join token is malformed");
}

static void put_row(struct pd_rows *rows, const struct pd_token *token)
{
    PbTokenRow *m = PB(TokenRow, .secret_hash = PD_ARRAY(token->secret_hash.bytes),
                       .expires_ms = token->expires_ms, .store_id = token->store,
                       .gateway = token->gateway, .authority = PD_ARRAY(token->authority.bytes));
    if (token->store != 0)
        m->request_hash = PD_ARRAY(token->request_hash.bytes);
    pd_codec_put_row(rows, PD_ROW_TOKEN, pd_token_id(&token->secret_hash), &m->base);
}

static bool are_tokens_unsaved(const struct pd *pd)
{
    for (size_t i = 0; i < pd->tokens.count; i++)
        if (!pd->tokens.items[i].saved || pd->tokens.items[i].removed)
            return true;
    return false;
}

static void save_tokens(struct pd *pd, struct pd_rows *rows)
{
    struct pd_tokens *t = &pd->tokens;
    size_t kept = 0;
    for (size_t i = 0; i < t->count; i++) {
        struct pd_token *token = &t->items[i];
        if (token->removed) {
            pd_rows_remove(rows, PD_ROW_TOKEN, pd_token_id(&token->secret_hash));
            continue;
        }
        if (!token->saved)
            put_row(rows, token);
        token->saved = true;
        t->items[kept++] = *token;
    }
    t->count = kept;
}

static void end_tokens(struct pd *pd)
{
    pd_tokens_free(&pd->tokens);
}

const struct pd_record pd_tokens_record = {
    .row = PD_ROW_TOKEN,
    .load = load_token,
    .is_unsaved = are_tokens_unsaved,
    .save = save_tokens,
    .end = end_tokens,
};

/* ---- Requests of administrators and new nodes (pd.h) ---- */

err_t pd_token_add(struct pd *pd, const struct digest *secret, const struct digest *authority,
                   bool gateway, uint64_t ttl_ms, uint64_t *expires_ms, struct err *e)
{
    if (!pd_is_leader(pd))
        return err_set(e, ERR_NOT_LEADER, "another store is the PD leader");
    uint64_t now = pd_now_ms(pd);
    struct pd_token token = { .secret_hash = *secret,
                              .expires_ms = now + ttl_ms,
                              .authority = *authority,
                              .gateway = gateway };
    err_t rc = pd_tokens_add(&pd->tokens, &token, now, e);
    if (rc == ERR_OK)
        *expires_ms = token.expires_ms;
    return rc;
}

const struct pd_tokens *pd_get_tokens(const struct pd *pd)
{
    return &pd->tokens;
}

err_t pd_token_revoke(struct pd *pd, uint64_t id, struct pd_token *ret, struct err *e)
{
    for (size_t i = 0; i < pd->tokens.count; i++) {
        struct pd_token *token = &pd->tokens.items[i];
        if (!token->removed && pd_token_id(&token->secret_hash) == id) {
            token->removed = true;
            *ret = *token;
            return ERR_OK;
        }
    }
    return err_set(e, ERR_NOT_FOUND, "there is no join token %016llx: see flotilla token list",
                   (unsigned long long)id);
}

err_t pd_token_check(struct pd *pd, const struct digest *secret_hash,
                     const struct digest *request_hash, bool gateway, struct err *e)
{
    if (!pd_is_leader(pd))
        return err_set(e, ERR_NOT_LEADER, "another store is the PD leader");
    const struct pd_token *token = pd_tokens_find(&pd->tokens, secret_hash);
    uint64_t now = pd_now_ms(pd);
    if (token == NULL)
        return err_set(e, ERR_PERMISSION_DENIED,
                       "this cluster does not know the join token: it was revoked, or was used or "
                       "expired more than a day ago. Make one with flotilla cluster token");
    /* a used token is valid only for a repetition of the request that has used it */
    if (token->store != 0 && !digest_equal(&token->request_hash, request_hash))
        return err_set(e, ERR_PERMISSION_DENIED,
                       "the join token was used, by store %llu, and works once: make another one "
                       "with flotilla cluster token",
                       (unsigned long long)token->store);
    if (token->expires_ms <= now)
        return err_set(e, ERR_PERMISSION_DENIED,
                       "the join token expired %llu s ago: make another one with flotilla cluster "
                       "token",
                       (unsigned long long)(now - token->expires_ms) / 1000);
    if (token->gateway && !gateway)
        return err_set(e, ERR_PERMISSION_DENIED,
                       "the join token is for a gateway: set role = 'gateway' in the config of the "
                       "new node, or make a token for a store with flotilla cluster token");
    return ERR_OK;
}

err_t pd_token_use(struct pd *pd, const struct digest *secret_hash,
                   const struct digest *request_hash, const struct digest *authority, bool gateway,
                   uint32_t version, uint64_t *store_id, struct err *e)
{
    err_t rc = pd_token_check(pd, secret_hash, request_hash, gateway, e);
    if (rc != ERR_OK)
        return rc;
    struct pd_token *token = pd_tokens_find(&pd->tokens, secret_hash);
    if (!digest_equal(&token->authority, authority))
        return err_set(e, ERR_PERMISSION_DENIED,
                       "the cluster's authority was replaced after the join token was made: make "
                       "another one with flotilla cluster token");
    if (token->store == 0) { /* the first use; a repeated request gets the same id */
        rc = pd_allocate_store_id(pd, version, &token->store, e);
        if (rc != ERR_OK)
            return rc;
        uint64_t repeat_until = pd_now_ms(pd) + REPEAT_MS;
        if (token->expires_ms > repeat_until)
            token->expires_ms = repeat_until;
        token->request_hash = *request_hash;
        token->saved = false;
    }
    *store_id = token->store;
    return ERR_OK;
}
