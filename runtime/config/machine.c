#include "config/machine.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "config/labels.h"
#include "pd/machines.h"

enum { LABEL_BYTES = sizeof PD_MACHINE_LABEL + 21 }; /* with a comma, "=" and an id */

/* Makes `address` that of the store with this index. False: there is no such address. */
static bool shift(char address[CONFIG_ADDRESS_MAX], unsigned index)
{
    char *colon = strrchr(address, ':'), *end = address + strlen(address);
    if (colon == NULL || index == 0) /* "" or "off" */
        return true;
    bool is_unix = strncmp(address, "unix:", 5) == 0;
    unsigned long port = is_unix ? 0 : strtoul(colon + 1, NULL, 10);
    char *at = is_unix ? end : colon;
    size_t room = (size_t)(address + CONFIG_ADDRESS_MAX - at);
    int len = is_unix ? snprintf(at, room, "-%u", index + 1)
                      : snprintf(at, room, ":%lu", port != 0 ? port + index : 0);
    return (size_t)len < room && (port == 0 || port + index <= UINT16_MAX);
}

/* Returns item `n` of a list with commas, from 0; empty: there is none. */
static struct bytes item_of(const char *list, unsigned n)
{
    for (; n > 0 && *list != '\0'; list++)
        n -= *list == ',';
    list += strspn(list, " ");
    return bytes_from(list, strcspn(list, ","));
}

/* False: a port or a text does not fit. */
static bool derive(const struct config *c, unsigned index, struct config *ret)
{
    *ret = *c;
    ret->memory_bytes /= c->machine.stores;
    ret->storage.ballast_bytes /= c->machine.stores;
    if (index == 0)
        return true;
    const char *advertised = config_advertised_address(c);
    struct bytes dir = item_of(c->machine.data_dirs, index - 1);
    int dir_len = dir.len > 0 ? snprintf(ret->data_dir, sizeof ret->data_dir, "%.*s", (int)dir.len,
                                         (const char *)dir.data)
                              : snprintf(ret->data_dir, sizeof ret->data_dir, "%s/store-%u",
                                         c->data_dir, index + 1);
    snprintf(ret->advertise_address, sizeof ret->advertise_address, "%s",
             advertised != NULL ? advertised : "");
    ret->cluster.count = 0;
    ret->join_token[0] = '\0';
    int join_len = snprintf(ret->cluster.join, sizeof ret->cluster.join, "%s%s%s",
                            advertised != NULL ? advertised : c->address,
                            c->cluster.join[0] != '\0' ? "," : "", c->cluster.join);
    size_t len = strlen(c->data_dir);
    if (strncmp(c->tls.ca_file, c->data_dir, len) == 0 &&
        strcmp(c->tls.ca_file + len, "/tls/ca.crt") ==
            0) /* the cluster's: each store has its own */
        ret->tls.ca_file[0] = ret->tls.cert_file[0] = ret->tls.key_file[0] = '\0';
    return dir_len < CONFIG_PATH_MAX && join_len < CONFIG_PATH_MAX && shift(ret->address, index) &&
           shift(ret->advertise_address, index) && shift(ret->console.address, index) &&
           shift(ret->http.address, index) && shift(ret->redis.address, index) &&
           shift(ret->redis.advertise_address, index);
}

void config_machine_store(const struct config *config, unsigned index, struct config *ret)
{
    (void)derive(config, index, ret);
}

static err_t check_stores(const struct config *c, struct err *e)
{
    struct config one, other;
    for (unsigned i = 1; i < c->machine.stores; i++) {
        if (!derive(c, i, &one))
            return err_set(
                e, ERR_INVALID_ARGUMENT,
                "machine.stores is %u, but store number %u would get a port above 65535, "
                "or too long a path or cluster.join: lower or shorten them",
                c->machine.stores, i + 1);
        for (unsigned k = 0; k < i; k++)
            if (derive(c, k, &other) && strcmp(one.data_dir, other.data_dir) == 0)
                return err_set(e, ERR_INVALID_ARGUMENT,
                               "machine.data_dirs gives two stores \"%s\": list a directory for "
                               "each store but the first, which has data_dir",
                               one.data_dir);
    }
    return ERR_OK;
}

err_t config_machine_check(const struct config *c, struct err *e)
{
    struct pd_store labelled = { 0 };
    unsigned stores = c->machine.stores;
    uint64_t least = 2 * (c->policy.memory_bytes + c->policy.session_memory_bytes);
    least = least > 64 << 20 ? least : 64 << 20;
    const char *colon = strrchr(c->address, ':');
    (void)!config_labels_read(c->cluster.labels, &labelled); /* config_check() reports mistakes */
    if (config_labels_find(&labelled, PD_MACHINE_LABEL).len > 0)
        return err_set(e, ERR_INVALID_ARGUMENT,
                       "cluster.labels has \"" PD_MACHINE_LABEL "\", which the stores of a machine "
                       "set by themselves: choose another name");
    if (item_of(c->machine.data_dirs, stores - 1).len > 0)
        return err_set(e, ERR_INVALID_ARGUMENT,
                       "machine.data_dirs has more directories than there are stores after the "
                       "first: raise machine.stores, which is %u",
                       stores);
    if (stores == 1)
        return ERR_OK;
    if (config_is_gateway(c))
        return err_set(e, ERR_INVALID_ARGUMENT,
                       "machine.stores is %u, but a gateway has no stores: leave it out", stores);
    if (strncmp(c->address, "unix:", 5) == 0 || colon == NULL || strtol(colon + 1, NULL, 10) == 0 ||
        (config_is_any_address(c->address) && config_advertised_address(c) == NULL))
        return err_set(
            e, ERR_INVALID_ARGUMENT,
            "address is \"%s\", at which the stores of a machine cannot find each other: "
            "write IP:PORT with a fixed port; with 0.0.0.0 also set advertise_address",
            c->address);
    if (labelled.label_count == PD_LABELS_MAX ||
        strlen(c->cluster.labels) + LABEL_BYTES >= sizeof c->cluster.labels)
        return err_set(e, ERR_INVALID_ARGUMENT,
                       "cluster.labels leaves no room for the label of the machine: remove one");
    if (c->memory_bytes / stores < least)
        return err_set(e, ERR_INVALID_ARGUMENT,
                       "memory_bytes is for all %u stores of the machine together: raise it to at "
                       "least %lluMiB",
                       stores, (unsigned long long)((least * stores + (1 << 20) - 1) >> 20));
    return check_stores(c, e);
}
