/* Bad blocks of a memory engine (mem_damage.h). */
#include "mem_damage.h"

#include "base/must.h"

err_t mem_damage_open(struct mem_damage *damage, struct env *env, const char *dir, struct err *e)
{
    char *path = must_format("%s/BAD", dir);
    *damage = (struct mem_damage){ .env = env, .dir = must_strdup(dir) };
    err_t rc = env_read_file(env, path, SIZE_MAX, &damage->blocks, e);
    free(path);
    return rc == ERR_NOT_FOUND ? ERR_OK : rc;
}

void mem_damage_free(struct mem_damage *damage)
{
    free(damage->dir);
    buf_free(&damage->blocks);
}

static err_t save(struct env *env, const char *dir, struct bytes blocks, struct err *e)
{
    char *path = must_format("%s/BAD", dir);
    err_t rc = env_write_file(env, path, blocks, e);
    free(path);
    return rc;
}

err_t mem_damage_add(struct mem_damage *damage, const struct range_part *block, struct err *e)
{
    (void)holes_add(&damage->blocks, block);
    return save(damage->env, damage->dir, buf_bytes(&damage->blocks), e);
}

static err_t bad_block(enum engine_family family, struct err *e)
{
    return err_set(e, ERR_CORRUPTION, "a bad block in the file <%s>", engine_family_name(family));
}

err_t mem_damage_error(const struct mem_damage *damage, enum engine_family family, struct err *e)
{
    struct range_part block;
    if (!holes_find(buf_bytes(&damage->blocks), &(struct range_part){ .family = family },
                    /* down */ false, &block))
        return err_set(e, ERR_CORRUPTION, "IO error: %s/CURRENT: No such file", damage->dir);
    return bad_block(family, e);
}

err_t mem_damage_check(const struct mem_damage *damage, struct range_part keys, bool includes_end,
                       struct err *e)
{
    struct range_part block;
    struct buf after = { 0 };
    if (damage->unreadable >> keys.family & 1)
        return mem_damage_error(damage, keys.family, e);
    if (damage->blocks.len == 0)
        return ERR_OK;
    if (includes_end) {
        must_append(&after, keys.end);
        must_append(&after, bytes_from("", 1));
        keys.end = buf_bytes(&after);
    }
    bool is_bad = holes_find(buf_bytes(&damage->blocks), &keys, /* down */ false, &block);
    buf_free(&after);
    return is_bad ? bad_block(keys.family, e) : ERR_OK;
}

err_t mem_damage_check_compaction(const struct mem_damage *damage, struct err *e)
{
    struct bytes blocks = buf_bytes(&damage->blocks);
    struct range_part first;
    return damage->is_compacted && holes_next(&blocks, &first) ? bad_block(first.family, e)
                                                               : ERR_OK;
}

err_t mem_damage_clone(const struct mem_damage *damage, const char *dir, const char *errors,
                       struct buf *spans, struct err *e)
{
    struct buf shared = { 0 };
    must_append(&shared, buf_bytes(&damage->blocks));
    for (struct range_part file = { 0 }; file.family < ENGINE_FAMILIES; file.family++) {
        struct err named;
        (void)bad_block(file.family, &named);
        if (strstr(errors, named.msg) == NULL)
            continue;
        (void)holes_add(spans, &file);
        (void)holes_remove(&shared, &file);
    }
    err_t rc = shared.len > 0 ? save(damage->env, dir, buf_bytes(&shared), e) : ERR_OK;
    buf_free(&shared);
    return rc;
}
