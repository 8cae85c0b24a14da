/* Join tokens, with which new nodes are accepted (tls/token.h). Only a hash of each token's secret is kept.
 *
 *   new --a request uses it--> used: expires within a minute. Until then the same request may be repeated (its response
 *                                    may have been lost); other requests are refused
 *
 * Tokens are rows of the system region, so each works once, whichever store is the PD leader. The row of an expired
 * token is kept for at least a day, so that an attempt to use the token gets an error that says when it expired. Older
 * rows are removed when another token is added. A revoked token loses its row at once. */
#pragma once

#include "base/digest.h"
#include "base/err.h"

struct pd;

enum { PD_TOKENS_MAX = 1000 };

struct pd_token {
    struct digest secret_hash;  /* hash of the secret */
    uint64_t expires_ms;        /* on the hybrid logical clock */
    uint64_t store;             /* id of the store that has joined with it; 0: not used yet */
    struct digest request_hash; /* hash of the request that has used it */
    /* fingerprint of the cluster's certificate authority at the time when the token was made */
    struct digest authority;
    bool gateway; /* only gateways may use it */
    /* `saved`: its row is written, or is being written; `removed`: its row is to be deleted */
    bool saved, removed;
};
struct pd_tokens {
    struct pd_token *items;
    size_t count;
};

/* Returns the number by which administrators know a token, which is also in the key of its row: the first eight bytes
 * of the hash of its secret. */
uint64_t pd_token_id(const struct digest *secret_hash);

void pd_tokens_free(struct pd_tokens *t); /* resets to {0} */
/* Returns the token with this hash; NULL: there is none. Valid until a token is added, or the tokens are saved. */
struct pd_token *pd_tokens_find(const struct pd_tokens *t, const struct digest *secret);
/* Adds a token. Marks all tokens that expired more than a day ago as removed. ERR_RESOURCE_EXHAUSTED: there are
 * PD_TOKENS_MAX others. */
MUST_USE err_t pd_tokens_add(struct pd_tokens *t, const struct pd_token *token, uint64_t now_ms,
                             struct err *e);

/* For the PD leader. pd.h has the functions that make and use tokens. */
const struct pd_tokens *pd_get_tokens(const struct pd *pd);
/* Removes a token, and copies it to `ret`. It is refused at once, and for good after pd_wait(). ERR_NOT_FOUND. */
MUST_USE err_t pd_token_revoke(struct pd *pd, uint64_t id, struct pd_token *ret, struct err *e);
