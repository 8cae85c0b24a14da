#include "config/founding.h"

#include <stdio.h>
#include <string.h>

bool config_founding_address(const struct config *c, unsigned n, char ret[CONFIG_ADDRESS_MAX])
{
    const char *at = c->cluster.join + strspn(c->cluster.join, " ,");
    for (; n > 0; n--) {
        at += strcspn(at, " ,");
        at += strspn(at, " ,");
    }
    snprintf(ret, CONFIG_ADDRESS_MAX, "%.*s", (int)strcspn(at, " ,"), at);
    return ret[0] != '\0';
}

const char *config_founding_name(const struct config *c)
{
    return c->advertise_address[0] != '\0' ? c->advertise_address : c->address;
}

bool config_founding_is_alone(const struct config *c)
{
    char address[CONFIG_ADDRESS_MAX];
    for (unsigned i = 0; config_founding_address(c, i, address); i++)
        if (strcmp(address, config_founding_name(c)) != 0)
            return false;
    return c->init.if_safe;
}

err_t config_founding_allows_others(const struct config *c, struct err *e)
{
    if (!config_founding_is_alone(c))
        return ERR_OK;
    return err_set(
        e, ERR_PERMISSION_DENIED,
        "the node at %s must stay alone: with init.if_safe it would found a second "
        "cluster after losing its data. List all stores in its cluster.join, and restart it",
        config_founding_name(c));
}

err_t config_founding_check(const struct config *c, struct err *e)
{
    char address[CONFIG_ADDRESS_MAX];
    if (c->init.ca_dir[0] != '\0' && config_is_gateway(c))
        return err_set(e, ERR_INVALID_ARGUMENT,
                       "init.ca_dir has the key of the CA, which a gateway must not have: set "
                       "init.token_file instead");
    if (c->init.ca_dir[0] != '\0' && c->init.token_file[0] != '\0')
        return err_set(e, ERR_INVALID_ARGUMENT,
                       "init.token_file is not needed with init.ca_dir: leave out one of them");
    if (!c->init.if_safe)
        return ERR_OK;
    if (c->cluster.count > 0 || c->init.cluster_id[0] != '\0')
        return err_set(e, ERR_INVALID_ARGUMENT,
                       "init.if_safe cannot be used with cluster.stores or init.cluster_id: a node "
                       "that has lost its data would return as the same store. Leave them out, "
                       "and list the addresses in cluster.join");
    if (config_founding_is_alone(c) && c->machine.stores > 1)
        return err_set(e, ERR_INVALID_ARGUMENT,
                       "init.if_safe with machine.stores needs other machines in cluster.join: "
                       "list them, or leave it out and run flotilla init once");
    /* Joining would try only the first address of "a:1 b:1". */
    for (const char *at = c->cluster.join; *at != '\0';) {
        at += strspn(at, " ,");
        at += strcspn(at, " ,");
        at += strspn(at, " ");
        if (*at != ',' && *at != '\0')
            return err_set(e, ERR_INVALID_ARGUMENT, "cluster.join lacks a comma before \"%s\"", at);
    }
    for (unsigned i = 0; config_founding_address(c, i, address); i++)
        if (strchr(address, ':') == NULL || address[strlen(address) - 1] == ']')
            return err_set(e, ERR_INVALID_ARGUMENT,
                           "cluster.join has \"%s\" without a port: write each address as its node "
                           "advertises it, such as \"db1:7700\"",
                           address);
    return ERR_OK;
}
