/* The functions of a *setting*: a record that is one message in one row. Its file defines these first:
 *
 *   SETTING, SETTING_TYPE   its member of struct pd, and the type of that, which has the flag `unsaved`
 *   SETTING_MESSAGE         the descriptor of the message
 *   SETTING_RECORD          its struct pd_record, which takes the functions with SETTING_SAVED and SETTING_SENT
 *   SETTING_DAMAGED         the text of ERR_CORRUPTION
 *   SETTING_FREE            optional: frees the state
 *   SETTING_IS_SENT         optional: struct pd_metadata has the member too. The state then has a `version`
 *
 *   from_message(m, ret)    fills a state that is {0}. False: the message is invalid
 *   to_message(s, arena)    NULL: there is to be no row */

static void clear_setting(SETTING_TYPE *s)
{
#ifdef SETTING_FREE
    SETTING_FREE(s);
#endif
    *s = (SETTING_TYPE){ 0 };
}

/* Replaces `ret`, which is unchanged after an error. */
static err_t read_setting(struct bytes in, SETTING_TYPE *ret, struct err *e)
{
    struct arena arena = PD_ARENA;
    SETTING_TYPE s = { 0 };
    const void *m = pb_decode(&SETTING_MESSAGE, in, PB_ITEMS_MAX, PB_ITEMS_MAX, &arena, NULL);
    bool is_good = m != NULL && from_message(m, &s);
    arena_free(&arena);
    clear_setting(is_good ? ret : &s);
    if (!is_good)
        return err_set(e, ERR_CORRUPTION, SETTING_DAMAGED);
    *ret = s;
    return ERR_OK;
}

static err_t load_setting(struct pd *pd, uint64_t id, struct bytes row, struct err *e)
{
    (void)id;
    return read_setting(row, &pd->SETTING, e);
}

static bool is_setting_unsaved(const struct pd *pd)
{
    return pd->SETTING.unsaved;
}

static void save_setting(struct pd *pd, struct pd_rows *rows)
{
    struct arena arena = { 0 };
    const void *m = to_message(&pd->SETTING, &arena);
    if (m != NULL)
        pd_codec_put_row(rows, SETTING_RECORD.row, /* id */ 0, m);
    else
        pd_rows_remove(rows, SETTING_RECORD.row, /* id */ 0);
    pd->SETTING.unsaved = false;
    arena_free(&arena);
}

static void end_setting(struct pd *pd)
{
    clear_setting(&pd->SETTING);
}

#define SETTING_SAVED                                                                              \
    .load = load_setting, .is_unsaved = is_setting_unsaved, .save = save_setting, .end = end_setting

#ifdef SETTING_IS_SENT

static void put_unless_known(const SETTING_TYPE *s, uint64_t known, struct buf *out)
{
    struct arena arena = { 0 };
    if (s->version != known)
        pd_codec_put_item(out, SETTING_RECORD.field, &to_message(s, &arena)->base);
    arena_free(&arena);
}

static uint64_t send_setting(struct pd *pd, uint64_t known, struct buf *out)
{
    put_unless_known(&pd->SETTING, known, out);
    return 0; /* the message has the version */
}

static err_t receive_setting(struct pd_metadata *m, const struct bytes *items, size_t count,
                             struct err *e)
{
    (void)count;
    return read_setting(items[0], &m->SETTING, e);
}

static void put_cached(const struct pd_metadata *m, struct buf *out)
{
    put_unless_known(&m->SETTING, /* known */ 0, out);
}

static void free_cached(struct pd_metadata *m)
{
    clear_setting(&m->SETTING);
}

static uint64_t cached_version(const struct pd_metadata *m)
{
    return m->SETTING.version;
}

#define SETTING_SENT                                                                               \
    .send = send_setting, .receive = receive_setting, .put_cached = put_cached,                    \
    .free_cached = free_cached, .cached_version = cached_version

#endif
