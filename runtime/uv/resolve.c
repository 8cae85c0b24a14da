/* Resolves the host names that a node needs once, when it starts. These functions block; connect.c resolves the names
 * of other servers without blocking. */
#include "world_int.h"

#include <arpa/inet.h>
#include <ifaddrs.h>
#include <net/if.h>
#include <netdb.h>
#include <netinet/in.h>
#include <stdio.h>

/* Sets `kind` and `host` of `ret` to the IP address `a`. Returns false if `a` is no IP address. */
static bool set_host(const struct sockaddr *a, struct env_address *ret)
{
    bool is_ip6 = a->sa_family == AF_INET6;
    const void *binary =
        is_ip6 ? (const void *)&((const struct sockaddr_in6 *)(const void *)a)->sin6_addr
               : (const void *)&((const struct sockaddr_in *)(const void *)a)->sin_addr;
    ret->kind = is_ip6 ? ENV_ADDRESS_IP6 : ENV_ADDRESS_IP4;
    return inet_ntop(a->sa_family, binary, ret->host, sizeof ret->host) != NULL;
}

err_t world_resolve(struct env_address *address, struct err *e)
{
    struct addrinfo hints = { .ai_family = AF_UNSPEC, .ai_socktype = SOCK_STREAM }, *found;
    if (address->kind != ENV_ADDRESS_NAME)
        return ERR_OK;
    int rc = getaddrinfo(address->host, NULL, &hints, &found);
    if (rc != 0)
        return err_set(e, ERR_NOT_FOUND, "could not resolve the name \"%s\": %s", address->host,
                       gai_strerror(rc));
    const struct addrinfo *first_ip4 = found;
    while (first_ip4 != NULL && first_ip4->ai_family != AF_INET)
        first_ip4 = first_ip4->ai_next;
    bool is_ip = set_host(first_ip4 != NULL ? first_ip4->ai_addr : found->ai_addr, address);
    freeaddrinfo(found);
    return is_ip ? ERR_OK : err_set(e, ERR_NOT_FOUND, "\"%s\" has no IP address", address->host);
}

/* Sets `ret->host` to the first address of this machine that other machines can reach. `ret->kind` says whether to look
 * for IPv4 or IPv6. Returns false if there is none. */
static bool find_own_host(struct env_address *ret)
{
    struct ifaddrs *all;
    bool found = false;
    if (getifaddrs(&all) != 0)
        return false;
    for (const struct ifaddrs *i = all; !found && i != NULL; i = i->ifa_next) {
        const struct sockaddr *a = i->ifa_addr;
        if (a == NULL || (i->ifa_flags & IFF_UP) == 0 || (i->ifa_flags & IFF_LOOPBACK) != 0)
            continue;
        if (ret->kind == ENV_ADDRESS_IP6)
            found =
                a->sa_family == AF_INET6 &&
                !IN6_IS_ADDR_LINKLOCAL(&((const struct sockaddr_in6 *)(const void *)a)->sin6_addr);
        else
            found = a->sa_family == AF_INET;
        found = found && set_host(a, ret);
    }
    freeifaddrs(all);
    return found;
}

static bool means_all_addresses(const struct env_address *a)
{
    return (a->kind == ENV_ADDRESS_IP4 && strcmp(a->host, "0.0.0.0") == 0) ||
           (a->kind == ENV_ADDRESS_IP6 && strcmp(a->host, "::") == 0);
}

err_t world_numeric_address(const char *address, char ret[WORLD_ADDRESS_MAX], struct err *e)
{
    struct env_address a;
    err_t rc = env_address_parse(address, &a, e);
    if (rc == ERR_OK)
        rc = world_resolve(&a, e);
    if (rc != ERR_OK)
        return rc;
    if (means_all_addresses(&a) && !find_own_host(&a))
        snprintf(a.host, sizeof a.host, a.kind == ENV_ADDRESS_IP6 ? "::1" : "127.0.0.1");
    if (a.kind == ENV_ADDRESS_UNIX)
        snprintf(ret, WORLD_ADDRESS_MAX, "unix:%s", a.host);
    else
        snprintf(ret, WORLD_ADDRESS_MAX, a.kind == ENV_ADDRESS_IP6 ? "[%s]:%u" : "%s:%u", a.host,
                 (unsigned)a.port);
    return ERR_OK;
}
