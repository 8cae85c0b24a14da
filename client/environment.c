#include "environment.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "client_int.h"

/* NULL also for an empty variable, and in a set-user-ID program. */
static const char *variable(const char *name)
{
    const char *text = secure_getenv(name);
    return text != NULL && text[0] != '\0' ? text : NULL;
}

/* The path is absolute, because the files are read again after the program may have changed its directory. */
static bool make_path(const char *dir, const char *name, char ret[PATH_MAX])
{
    ret[0] = '\0';
    if (dir[0] != '/' && getcwd(ret, PATH_MAX) == NULL)
        return false;
    size_t len = strlen(ret), room = PATH_MAX - len;
    return (size_t)snprintf(ret + len, room, "%s%s/%s", len > 0 ? "/" : "", dir, name) < room;
}

int client_environment_complete(struct flotilla_options *o, struct client_environment *paths,
                                struct flotilla_error *error)
{
    const char *dir = variable("FLOTILLA_CERTS");
    bool is_socket = o->endpoint != NULL && strncmp(o->endpoint, "unix:", 5) == 0 &&
                     strchr(o->endpoint, ',') == NULL;
    struct stat status;
    if (o->node_names == NULL)
        o->node_names = variable("FLOTILLA_NODE_NAMES");
    if (o->ca_file != NULL || dir == NULL || is_socket) {
        o->ca_file = o->ca_file != NULL && o->ca_file[0] != '\0' ? o->ca_file : NULL;
        return FLOTILLA_OK;
    }
    if (!make_path(dir, "ca.crt", paths->ca) || !make_path(dir, "ca.crl", paths->crl) ||
        !make_path(dir, "user.crt", paths->cert) || !make_path(dir, "user.key", paths->key))
        return client_error(
            error, FLOTILLA_INVALID_ARGUMENT,
            "$FLOTILLA_CERTS cannot be used: give an absolute path of less than %d bytes",
            PATH_MAX);
    o->ca_file = paths->ca;
    /* Only a list that certainly does not exist is left out: an unreadable one must cause an error. */
    if (o->crl_file == NULL && (lstat(paths->crl, &status) == 0 || errno != ENOENT))
        o->crl_file = paths->crl;
    if (o->cert_file != NULL || o->key_file != NULL)
        return FLOTILLA_OK;
    if (o->user == NULL)
        o->user = variable("FLOTILLA_USER");
    if (o->user == NULL) {
        o->cert_file = paths->cert;
        o->key_file = paths->key;
    } else if (o->password == NULL) {
        o->password = variable("FLOTILLA_PASSWORD");
    }
    return FLOTILLA_OK;
}
