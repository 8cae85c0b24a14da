#include "last_good.h"

#include <stdio.h>

#include "base/must.h"

enum { PATH_BYTES = 4200 };

static const char *path_in(const char *data_dir, char ret[PATH_BYTES])
{
    snprintf(ret, PATH_BYTES, "%s/SCRIPTS", data_dir);
    return ret;
}

err_t script_last_good_save(struct env *env, const char *data_dir, const struct script_sources *s,
                            const struct value *params, struct err *e)
{
    char path[PATH_BYTES];
    struct buf packed = { 0 }, saved = { 0 };
    struct value *v = value_new(VALUE_MAP);
    script_sources_export(s, value_set(v, "files"));
    if (params != NULL)
        value_put_copy(value_set(v, "params"), params);
    must(value_pack(v, &packed));
    value_free(v);
    err_t rc = env_read_file(env, path_in(data_dir, path), VALUE_PACKED_MAX, &saved, NULL);
    if (rc == ERR_OK && bytes_equal(buf_bytes(&saved), buf_bytes(&packed)))
        rc = env_dir_sync(env, data_dir, e); /* the last attempt may have ended after its rename */
    else
        rc = env_write_file(env, path, buf_bytes(&packed), e);
    buf_free(&packed);
    buf_free(&saved);
    return rc;
}

err_t script_last_good_read(struct env *env, const char *data_dir, struct value **ret,
                            struct err *e)
{
    char path[PATH_BYTES];
    struct buf packed = { 0 };
    err_t rc = env_read_file(env, path_in(data_dir, path), VALUE_PACKED_MAX, &packed, e);
    if (rc == ERR_OK && (rc = value_unpack(buf_bytes(&packed), ret, e)) != ERR_OK)
        rc = err_wrap(e, rc, "%s is damaged", path);
    buf_free(&packed);
    return rc;
}

err_t script_last_good_remove(struct env *env, const char *data_dir, struct err *e)
{
    char path[PATH_BYTES];
    bool is_dir;
    uint64_t size;
    if (env_stat(env, path_in(data_dir, path), &is_dir, &size, NULL) == ERR_NOT_FOUND)
        return ERR_OK;
    err_t rc = env_remove(env, path, e);
    return rc == ERR_OK ? env_dir_sync(env, data_dir, e) : rc;
}
