#include "revoked.h"

#include <ctype.h>
#include <stdio.h>
#include <stdlib.h>

#include "access.h"
#include "base/duration.h"
#include "base/must.h"
#include "base/units.h"
#include "cluster/pd_service.h"
#include "dispatcher/row.h"
#include "pd/check_proposal.h"
#include "node_int.h"
#include "base/pb.h"
#include "fields/pdpb.h"
#include "net/rpc.h"
#include "tls/own_certificate.h"
#include "tls/tls.h"

/* After this time without a heartbeat a gateway counts as stopped. */
#define GATEWAY_TIMEOUT_NS (10 * SECOND)

/* A store or gateway. `peer`: address and certificate with which it has sent its last heartbeat. */
struct member {
    uint64_t store;
    uint64_t last_heartbeat; /* env_now() */
    struct env_peer peer;
    char serial[PD_REVOKED_SERIAL +
                1]; /* instead of these, if the heartbeat came through another store */
};
struct node_revoked {
    struct node *node;
    struct member *members;
    size_t count;
    uint64_t applied_version; /* of the list that tls_revoke() has got */
};

struct node_revoked *node_revoked_new(struct node *n)
{
    struct node_revoked *r = must_calloc(1, sizeof *r);
    r->node = n;
    if (n->options.tls != NULL) /* the store is open, so this process owns the data directory */
        tls_save_revoked(n->options.tls);
    return r;
}

void node_revoked_free(struct node_revoked *r)
{
    if (r != NULL)
        free(r->members);
    free(r);
}

static struct tls_revocation to_tls_revocation(const struct pd_revocation *entry)
{
    struct tls_revocation r = { .until = (int64_t)(entry->time_ms / 1000) };
    snprintf(r.name, sizeof r.name, "%s", entry->name);
    snprintf(r.serial, sizeof r.serial, "%s", entry->serial);
    return r;
}

void node_revoked_apply(const struct node *n)
{
    const struct pd_metadata *m = node_pd_client_metadata(n->pd_client);
    const struct pd_revoked *all = &m->revoked;
    struct buf names = { 0 };
    if (n->options.tls == NULL)
        return;
    for (const struct pd_user *u = m->users.items; u < m->users.items + m->users.count; u++)
        must_printf(&names, "%.*s ", (int)u->name.len, (const char *)u->name.data);
    tls_set_users(n->options.tls, buf_bytes(&names));
    buf_free(&names);
    if (all->version == n->revoked->applied_version)
        return;
    n->revoked->applied_version = all->version;
    struct tls_revocation *items = must_calloc(all->count + 1, sizeof *items);
    for (size_t i = 0; i < all->count; i++)
        items[i] = to_tls_revocation(&all->items[i]);
    tls_revoke(n->options.tls, items, all->count);
    free(items);
}

/* ---- Who uses a certificate ----------------------------------------------------------------- */

/* Returns false for a removed store, and for a gateway that has stopped. */
static bool is_member(const struct node_revoked *r, const struct member *m)
{
    const struct pd_store *s =
        pd_metadata_find_store(node_pd_client_metadata(r->node->pd_client), m->store);
    return s != NULL ? s->desired_state != PD_STORE_REMOVED
                     : env_now(r->node->env) - m->last_heartbeat < GATEWAY_TIMEOUT_NS;
}

void node_revoked_seen(struct node_revoked *r, const struct net_request *heartbeat)
{
    const struct env_peer *peer = heartbeat->caller->peer;
    uint64_t store = heartbeat->caller->store;
    size_t at = 0, kept = 0;
    if (!peer->is_node)
        return;
    while (at < r->count && r->members[at].store != store)
        at++;
    if (at == r->count) { /* a new member; former members are removed first */
        for (size_t i = 0; i < r->count; i++)
            if (is_member(r, &r->members[i]))
                r->members[kept++] = r->members[i];
        r->members = must_realloc(r->members, (kept + 1) * sizeof *r->members);
        r->count = kept + 1;
        at = kept;
    }
    struct member *m = &r->members[at];
    *m = (struct member){ .store = store, .last_heartbeat = env_now(r->node->env), .peer = *peer };
    if (!heartbeat->caller->is_relayed)
        return;
    m->peer = (struct env_peer){ .is_node = true, .is_gateway = peer->is_gateway };
    struct bytes in = heartbeat->body;
    for (struct pb_field f; pb_next(&in, &f);)
        if (f.number == PB_STORE_HEARTBEAT_REQUEST_CERTIFICATE_SERIAL && f.bytes.len > 0 &&
            f.bytes.len < sizeof m->serial)
            memcpy(m->serial, f.bytes.data, f.bytes.len);
}

/* Returns true if `name` is the common name in the certificate of the node at `address`. A node's common name is its
 * address, cut after PD_REVOKED_NAME bytes, the limit of X.509. */
static bool is_name_of(const char *name, const char *address)
{
    return strncmp(address, name, PD_REVOKED_NAME) == 0;
}

/* Returns true if `entry` revokes the certificate of the member. */
static bool revokes_member(const struct node *n, const struct pd_revocation *entry,
                           const struct member *m)
{
    return entry->serial[0] != '\0'
               ? strcmp(entry->serial, m->serial) == 0 ||
                     tls_peer_has_shown(n->options.tls, m->peer.address, entry->serial)
               : strcmp(entry->name, m->peer.name) == 0;
}

/* Returns true if an administrator has removed the store. Asks the placement driver, because this node's copy of the
 * metadata shows a removal only after the next heartbeat. */
static bool is_removed(const struct node *n, uint64_t store)
{
    struct pd_view view;
    struct err e = { 0 };
    if (pd_get_stores(n->pd, &view, &e) != ERR_OK)
        return false;
    const struct pd_store_view *s = pd_check_find_store(&view, store);
    return s != NULL && strcmp(s->state, "removed") == 0;
}

/* Returns a store that uses a certificate revoked by `entry`, or a store whose address is the revoked name; 0: there is
 * none. A gateway with a gateway's certificate does not count: no data depends on it, and otherwise nobody could revoke
 * a stolen certificate while the thief uses it. */
static uint64_t find_store_that_uses(const struct node_revoked *revoked,
                                     const struct pd_revocation *entry)
{
    const struct node *n = revoked->node;
    const struct pd_metadata *m = node_pd_client_metadata(n->pd_client);
    struct tls_revocation revocation = to_tls_revocation(entry);
    if (tls_revokes_own(n->options.tls, &revocation))
        return n->node_id;
    for (size_t i = 0; i < revoked->count; i++)
        if (!revoked->members[i].peer.is_gateway &&
            revokes_member(n, entry, &revoked->members[i]) &&
            is_member(revoked, &revoked->members[i]) && !is_removed(n, revoked->members[i].store))
            return revoked->members[i].store;
    /* Only for a revocation by name: also stores that have sent no heartbeat to this node. */
    for (size_t i = 0; i < m->store_count && entry->serial[0] == '\0'; i++)
        if (m->stores[i].desired_state != PD_STORE_REMOVED &&
            is_name_of(entry->name, m->stores[i].address) && !is_removed(n, m->stores[i].id))
            return m->stores[i].id;
    return 0;
}

static struct pd_revocation revocation_of_name(const struct node *n, struct bytes name)
{
    struct pd_revocation entry = { .time_ms = node_wall_ms(n) };
    snprintf(entry.name, sizeof entry.name, "%.*s", (int)name.len, (const char *)name.data);
    return entry;
}

err_t node_revoked_check_gateway_name(const struct node *n, const char *name, struct err *e)
{
    struct pd_revocation entry = revocation_of_name(n, BYTES(name));
    uint64_t store = find_store_that_uses(n->revoked, &entry);
    if (store == 0)
        return ERR_OK;
    return err_set(e, ERR_PERMISSION_DENIED,
                   "store %llu has the address \"%s\": give the gateway another one, or remove "
                   "the store first",
                   (unsigned long long)store, name);
}

bool node_revoked_is_name_of_node(const struct node *n, struct bytes name)
{
    const struct node_revoked *r = n->revoked;
    struct pd_revocation entry = revocation_of_name(n, name);
    if (n->options.tls == NULL || name.len == 0)
        return false;
    for (const struct member *m = r->members; m < r->members + r->count; m++)
        if (m->peer.is_gateway && is_member(r, m) && revokes_member(n, &entry, m))
            return true;
    return find_store_that_uses(r, &entry) != 0;
}

err_t node_revoked_add_users(const struct node *n, const struct pd_users *before,
                             const struct pd_users *after, struct bytes spared, struct err *e)
{
    struct pd_revocation *entries = must_calloc(before->count + 1, sizeof *entries);
    size_t count = 0;
    for (const struct pd_user *u = before->items; u < before->items + before->count; u++)
        if (pd_users_find(after, u->name) == NULL && !bytes_equal(u->name, spared) &&
            !node_revoked_is_name_of_node(n, u->name))
            entries[count++] = revocation_of_name(n, u->name);
    err_t rc = count > 0 ? pd_revoke_all(n->pd, entries, count, e) : ERR_OK;
    free(entries);
    return rc;
}

/* ---- Commands ------------------------------------------------------------------------------- */

/* Refuses the command if the cluster does not make its certificates itself. */
static err_t check_own_authority(const struct node *n, struct err *e)
{
    struct tls_directory d;
    tls_directory_paths(n->config.data_dir, &d);
    if (n->options.tls != NULL && strcmp(n->config.tls.ca_file, d.authority) == 0)
        return ERR_OK;
    return err_set(e, ERR_FAILED_PRECONDITION,
                   config_has_tls(&n->config)
                       ? "this cluster does not make its certificates: revoke them with your own "
                         "authority, and name its revocation list in tls.crl_file of every node"
                       : "this cluster does not encrypt, so it has no certificates");
}

/* Reads a serial number in any form that programs print: "0a:1b" or "0A1B". Returns false if it is malformed. */
static bool read_serial(struct bytes in, char ret[PD_REVOKED_SERIAL + 1])
{
    char digits[PD_REVOKED_SERIAL + 1];
    size_t len = 0, odd;
    for (size_t i = 0; i < in.len; i++) {
        if (in.data[i] == ':' || (len == 0 && in.data[i] == '0'))
            continue; /* a separator, or a leading zero */
        if (!isxdigit(in.data[i]) || len == PD_REVOKED_SERIAL)
            return false;
        digits[len++] = (char)toupper(in.data[i]);
    }
    /* An odd number of digits gets a leading zero, because OpenSSL prints serial numbers in whole bytes. */
    odd = len % 2;
    if (len == 0)
        return false;
    snprintf(ret, PD_REVOKED_SERIAL + 1, "%s%.*s", odd ? "0" : "", (int)len, digits);
    return true;
}

/* Reads the argument `name` or `serial`; exactly one of them must be given. The revocation gets the present time. */
static err_t read_revocation(const struct node *n, const struct value *arguments,
                             struct pd_revocation *ret, struct err *e)
{
    const struct bytes none = BYTES("");
    struct bytes name = value_get_bytes(arguments, "name", none),
                 serial = value_get_bytes(arguments, "serial", none);
    *ret = (struct pd_revocation){ .time_ms = node_wall_ms(n) };
    if ((name.len > 0) == (serial.len > 0))
        return err_set(e, ERR_INVALID_ARGUMENT,
                       "specify either a certificate name or a serial number, but not both");
    if (serial.len > 0)
        return read_serial(serial, ret->serial)
                   ? ERR_OK
                   : err_set(e, ERR_INVALID_ARGUMENT,
                             "a serial number has 1 to %d hexadecimal digits, as openssl x509 "
                             "-noout -serial -in FILE prints them",
                             PD_REVOKED_SERIAL);
    if (memchr(name.data, 0, name.len) != NULL)
        return err_set(e, ERR_INVALID_ARGUMENT, "a certificate name must not contain NUL bytes");
    /* a longer name is cut, like a long address in a node's certificate: see is_name_of() */
    snprintf(ret->name, sizeof ret->name, "%.*s", (int)name.len, (const char *)name.data);
    return ERR_OK;
}

static err_t refuse_own_certificate(struct err *e)
{
    return err_set(e, ERR_FAILED_PRECONDITION,
                   "that is your own certificate, and you would lose access at once: revoke it on "
                   "the machine of a store, where you can make another one with flotilla cert "
                   "user");
}

static bool revokes_sender(const struct node *n, const struct pd_revocation *entry,
                           struct node_sender sender)
{
    char address[sizeof(struct env_peer){ 0 }.address];
    if (n->options.tls == NULL || sender.kind != NODE_SENDER_USER)
        return false;
    snprintf(address, sizeof address, "%.*s", (int)sender.address.len,
             (const char *)sender.address.data);
    if (entry->serial[0] != '\0')
        return tls_peer_has_shown(n->options.tls, address, entry->serial);
    if (!bytes_equal(sender.name, BYTES(entry->name)))
        return false;
    int64_t made = tls_certificate_made(n->options.tls, address);
    return made != 0 && made <= to_tls_revocation(entry).until;
}

err_t node_revoked_check_not_own(const struct node *n, const struct value *arguments, struct err *e)
{
    struct pd_revocation entry = { 0 };
    return read_serial(value_get_bytes(arguments, "serial", BYTES("")), entry.serial) &&
                   revokes_sender(n, &entry, node_access_sender(arguments))
               ? refuse_own_certificate(e)
               : ERR_OK;
}

/* Refuses to revoke a certificate that a store uses, or the sender's own name. */
static err_t check_not_in_use(const struct node *n, const struct value *arguments,
                              const struct pd_revocation *entry, struct err *e)
{
    struct node_sender sender = node_access_sender(arguments);
    uint64_t store = find_store_that_uses(n->revoked, entry);
    if (store != 0)
        return err_set(e, ERR_FAILED_PRECONDITION,
                       "store %llu of this cluster uses that certificate. If the store is lost or "
                       "stolen, remove it first: flotilla store remove %llu. If it stays: note the "
                       "serial number of tls/node.pem in its data directory, remove that file, "
                       "restart the store, and revoke the number",
                       (unsigned long long)store, (unsigned long long)store);
    if (sender.kind == NODE_SENDER_USER && entry->name[0] != '\0' &&
        bytes_equal(sender.name, BYTES(entry->name)))
        return refuse_own_certificate(e);
    return ERR_OK;
}

static void put_revocation(const struct pd_revocation *entry, struct value *ret)
{
    char time[UNITS_TEXT_MAX];
    bool by_number = entry->serial[0] != '\0';
    units_print_time((int64_t)entry->time_ms, time);
    value_put_map(ret);
    value_put_text(value_set(ret, "certificates"), by_number ? entry->serial : entry->name);
    value_put_text(value_set(ret, "by"), by_number ? "serial number" : "name");
    value_put_text(value_set(ret, "made_until"), time);
}

/* Looks for a gateway at `address` whose certificate has another name: a gateway that has moved keeps the certificate
 * with its old address. Returns that name; NULL: there is no such gateway. */
static const char *find_moved_gateway_name(const struct node *n, const char *address)
{
    const struct node_revoked *revoked = n->revoked;
    struct pd_view view;
    struct err e = { 0 };
    if (pd_get_stores(n->pd, &view, &e) != ERR_OK)
        return NULL;
    for (size_t i = 0; i < view.store_count; i++)
        for (size_t k = 0; is_name_of(address, view.stores[i].address) && k < revoked->count; k++)
            if (revoked->members[k].store == view.stores[i].id &&
                revoked->members[k].peer.is_gateway && revoked->members[k].peer.name[0] != '\0' &&
                strcmp(revoked->members[k].peer.name, address) != 0)
                return revoked->members[k].peer.name;
    return NULL;
}

/* Returns a warning for the sender of cert.revoke, the `note` of the result; NULL: there is none. `text`: memory for
 * the note. Sets `*known` to false if the name is probably wrong.
 *
 * The cluster does not know all certificates: `flotilla cert user` makes some without the cluster, and gateways that
 * have stopped are forgotten. So an unknown name is not an error: it is revoked, and gets a note. While the
 * list of users is empty, any name that is not an address may be that of a user, and gets no note. */
static const char *find_note(const struct node *n, const struct pd_revocation *entry, char *text,
                             size_t size, bool *known)
{
    const struct pd_metadata *m = node_pd_client_metadata(n->pd_client);
    const char *moved_name =
        entry->serial[0] == '\0' ? find_moved_gateway_name(n, entry->name) : NULL;
    if (entry->serial[0] != '\0')
        return NULL; /* only revocations by name get notes */
    if (moved_name != NULL) {
        *known = false;
        snprintf(
            text, size,
            "the gateway there has moved, and its certificate has the name \"%s\": revoke that "
            "to cut it off",
            moved_name);
        return text;
    }
    for (size_t i = 0; i < n->revoked->count; i++)
        if (n->revoked->members[i].peer.is_gateway &&
            strcmp(n->revoked->members[i].peer.name, entry->name) == 0)
            return NULL; /* the name of a gateway */
    for (size_t i = 0; i < m->store_count; i++)
        if (is_name_of(entry->name, m->stores[i].address))
            return "a store also has the authority's key: if its disk is in wrong hands, replace "
                   "the authority";
    if (m->users.count > 0 ? pd_users_find(&m->users, BYTES(entry->name)) != NULL
                           : strchr(entry->name, ':') == NULL)
        return NULL; /* the name of a user, or possibly so */
    *known = false;
    snprintf(text, size,
             "no store, gateway or user of this cluster has the name \"%s\". A certificate with it "
             "may exist all the same, so the name is revoked now. If it is wrong, run: flotilla "
             "cert unrevoke %s",
             entry->name, entry->name);
    return text;
}

NODE_CLUSTER_COMMAND(cert_revoke)
{
    struct pd_revocation entry;
    err_t rc = check_own_authority(n, e);
    if (rc == ERR_OK)
        rc = read_revocation(n, arguments, &entry, e);
    if (rc == ERR_OK)
        rc = check_not_in_use(n, arguments, &entry, e);
    if (rc == ERR_OK)
        rc = pd_revoke(n->pd, &entry, e);
    if (rc != ERR_OK)
        return rc;
    put_revocation(&entry, ret);
    char text[240 + 2 * PD_REVOKED_NAME]; /* the longest note contains the name twice */
    bool known = true;
    const char *note = find_note(n, &entry, text, sizeof text, &known);
    if (!known)
        value_put_bool(value_set(ret, "known"), false);
    if (note != NULL)
        value_put_text(value_set(ret, "note"), note);
    *durable = true;
    node_pd_service_wake_all(n); /* so that all stores receive the change at once */
    return ERR_OK;
}

NODE_CLUSTER_COMMAND(cert_unrevoke)
{
    struct pd_revocation entry;
    err_t rc = read_revocation(n, arguments, &entry, e);
    if (rc == ERR_OK)
        rc = pd_unrevoke(n->pd, &entry, e);
    if (rc != ERR_OK)
        return rc;
    value_put_map(ret);
    value_put_text(value_set(ret, "accepted"), entry.serial[0] != '\0' ? entry.serial : entry.name);
    *durable = true;
    node_pd_service_wake_all(n);
    return ERR_OK;
}

NODE_CLUSTER_COMMAND(cert_revoked)
{
    const struct pd_revoked *all = &node_pd_client_metadata(n->pd_client)->revoked;
    (void)arguments, (void)durable;
    /* the names of removed users are revoked with any authority */
    err_t rc = all->count > 0 ? ERR_OK : check_own_authority(n, e);
    if (rc != ERR_OK)
        return rc;
    value_put_list(ret);
    for (size_t i = 0; i < all->count; i++)
        put_revocation(&all->items[i], value_add(ret));
    return ERR_OK;
}

/* ---- Backups ---- */

void node_revoked_export(const struct node *n, struct value *ret)
{
    const struct pd_revoked *all = pd_revoked_get(n->pd);
    value_put_list(ret);
    for (const struct pd_revocation *r = all->items; r < all->items + all->count; r++) {
        struct value *item = value_add_map(ret);
        bool by_number = r->serial[0] != '\0';
        value_set_text(item, by_number ? "serial" : "name", by_number ? r->serial : r->name);
        value_set_number(item, "time_ms", (double)r->time_ms);
    }
}

static err_t read_exported(const struct node *n, const struct value *item,
                           struct pd_revocation *ret, struct err *e)
{
    err_t rc = read_revocation(n, item, ret, e);
    ret->time_ms = value_get_u64(item, "time_ms", ret->time_ms);
    return rc;
}

err_t node_revoked_check_import(const struct node *n, const struct value *list,
                                struct node_sender sender, struct value *ret, struct err *e)
{
    value_put_list(ret);
    for (const struct value *item = list->items; item < list->items + list->count; item++) {
        struct pd_revocation entry;
        err_t rc = read_exported(n, item, &entry, e);
        if (rc != ERR_OK)
            return rc;
        struct value *copy = value_add(ret);
        value_put_copy(copy, item);
        value_set_bool(copy, "is_of_sender", revokes_sender(n, &entry, sender));
    }
    return ERR_OK;
}

/* A store of this cluster may have the address of one that the other cluster has revoked. Then the revocation must end
 * before this store's certificate was made. Returns false if that time is not known. */
static bool spare_stores(const struct node *n, struct pd_revocation *entry)
{
    uint64_t store = n->options.tls != NULL ? find_store_that_uses(n->revoked, entry) : 0;
    if (store == 0 || entry->serial[0] != '\0')
        return store == 0;
    int64_t made = store == n->node_id ? tls_certificate_made(n->options.tls, NULL) : 0;
    for (size_t i = 0; made == 0 && i < n->revoked->count; i++)
        if (n->revoked->members[i].store == store)
            made = tls_certificate_made(n->options.tls, n->revoked->members[i].peer.address);
    if (made > 0 && entry->time_ms >= (uint64_t)made * 1000)
        entry->time_ms = (uint64_t)made * 1000 - 1;
    return made > 0;
}

NODE_CLUSTER_COMMAND(cert_import)
{
    const struct value *list = value_get(arguments, "revoked");
    value_put_map(ret);
    struct value *left_out = value_set_list(ret, "left_out");
    size_t given = list != NULL && list->kind == VALUE_LIST ? list->count : 0, count = 0;
    struct pd_revocation *entries = must_calloc(given + 1, sizeof *entries);
    err_t rc = ERR_OK;
    for (size_t i = 0; rc == ERR_OK && i < given; i++) {
        struct pd_revocation *entry = &entries[count];
        rc = read_exported(n, &list->items[i], entry, e);
        if (rc == ERR_OK && spare_stores(n, entry))
            count++;
        else if (rc == ERR_OK)
            value_put_text(value_add(left_out),
                           entry->serial[0] != '\0' ? entry->serial : entry->name);
    }
    if (rc == ERR_OK)
        rc = pd_revoke_all(n->pd, entries, count, e);
    free(entries);
    *durable = true;
    node_pd_service_wake_all(n);
    return rc;
}
