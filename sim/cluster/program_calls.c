/* The primitives (cli/primitives.c) and mechanisms (cli/repository/mechanisms.c) that would call the system. All others
 * are the program's own. */
#include "program_int.h"

#include "base/must.h"

enum { TIMEOUT_MS = 90000, SMALL_FILE_BYTES = 4096, SUSPENDED_MS = 200 };

struct call {
    struct sim_program *p;
    const struct value *in;
    struct value *ret;
    struct err e;
};

/* Returns an argument of a mechanism. */
static const struct value *argument(const struct call *c, size_t i)
{
    static const struct value nil = { .kind = VALUE_NIL };
    return i < c->in->count ? &c->in->items[i] : &nil;
}

static struct bytes text(const struct call *c, size_t i)
{
    return argument(c, i)->kind == VALUE_BYTES ? buf_bytes(&argument(c, i)->bytes) : BYTES("");
}

/* ---- Files ---- */

/* Lets an operation take its time. Returns its error. */
static err_t use_storage(struct sim_program *p, struct err *e)
{
    struct sim_runner *r = p->runner;
    if (p->host.module != NULL)
        return ERR_OK;
    bool has_fault = r->file_faults != 0 && prng_chance(&r->prng, 1, r->file_faults);
    bool is_slow = has_fault && prng_chance(&r->prng, 1, 2);
    sim_program_suspend(p, prng_range(&r->prng, 1, is_slow ? 2000 : 4));
    return p->is_killed || (has_fault && !is_slow) ? err_set(e, ERR_IO, "the storage has failed")
                                                   : ERR_OK;
}

static err_t read_file(struct program_host *h, const char *path, struct buf *ret, struct err *e)
{
    struct sim_program *p = sim_program_of(h);
    if (use_storage(p, e) != ERR_OK)
        return e->code;
    const struct sim_file *file = sim_files_find(p->runner->files, BYTES(path));
    if (file == NULL)
        return err_set(e, ERR_NOT_FOUND, "there is no file %s", path);
    must_append(ret, buf_bytes(&file->content));
    return ERR_OK;
}

static err_t write_file(struct program_host *h, const char *path, struct bytes content,
                        struct err *e)
{
    struct sim_program *p = sim_program_of(h);
    if (use_storage(p, e) != ERR_OK)
        return e->code;
    sim_files_write(p->runner->files, BYTES(path), content, h->wall_ms(h));
    if (p->watcher->written != NULL)
        p->watcher->written(p, path);
    return use_storage(p, e);
}

static err_t read_small(struct call *c)
{
    size_t max =
        argument(c, 1)->kind == VALUE_NUMBER ? (size_t)argument(c, 1)->number : SMALL_FILE_BYTES;
    if (bytes_equal(text(c, 0), BYTES("/proc/sys/kernel/random/boot_id"))) {
        value_put_text(c->ret, "sim");
        return ERR_OK;
    }
    err_t rc = use_storage(c->p, &c->e);
    const struct sim_file *file = sim_files_find(c->p->runner->files, text(c, 0));
    if (rc == ERR_OK && file != NULL)
        value_put_bytes(c->ret, bytes_from(file->content.data,
                                           file->content.len < max ? file->content.len : max));
    return rc;
}

static err_t make_folders(struct call *c)
{
    err_t rc = use_storage(c->p, &c->e);
    if (rc == ERR_OK)
        sim_files_make_folders(c->p->runner->files, text(c, 0), c->p->host.wall_ms(&c->p->host));
    return rc;
}

static err_t write_secret(struct call *c)
{
    sim_files_write(c->p->runner->files, text(c, 0), text(c, 1), c->p->host.wall_ms(&c->p->host));
    return ERR_OK;
}

static err_t list_folder(struct call *c)
{
    if (use_storage(c->p, &c->e) != ERR_OK)
        return c->e.code;
    if (sim_files_find(c->p->runner->files, text(c, 0)) == NULL)
        return err_set(&c->e, ERR_NOT_FOUND, "there is no such folder");
    value_put_text(c->ret, "");
    sim_files_list(c->p->runner->files, text(c, 0), &c->ret->bytes);
    return ERR_OK;
}

static err_t remove_file(struct call *c)
{
    if (use_storage(c->p, &c->e) != ERR_OK)
        return c->e.code;
    return sim_files_remove(c->p->runner->files, text(c, 0))
               ? ERR_OK
               : err_set(&c->e, ERR_IO, "the folder is not empty");
}

/* ---- The process ---- */

static err_t do_nothing(struct call *)
{
    return ERR_OK;
}

static err_t get_variable(struct call *c)
{
    const struct value *all = &c->p->variables;
    for (size_t i = 0; i < all->count; i++)
        if (bytes_equal(buf_bytes(&all->keys[i]), text(c, 0)))
            value_put_copy(c->ret, &all->items[i]);
    return ERR_OK;
}

static err_t set_variable(struct call *c)
{
    value_put_copy(value_set_bytes(&c->p->variables, text(c, 0)), argument(c, 1));
    return ERR_OK;
}

static err_t describe_process(struct call *c)
{
    value_put_map(c->ret);
    value_set_number(c->ret, "pid", c->p->id);
    value_set_text(c->ret, "pid_namespace", "");
    value_set_number(c->ret, "timeout_ms", TIMEOUT_MS);
    value_set_number(c->ret, "now_ms", (double)c->p->host.wall_ms(&c->p->host));
    return ERR_OK;
}

static err_t is_running(struct call *c)
{
    size_t index = (size_t)argument(c, 0)->number - 1;
    value_put_bool(c->ret,
                   index < c->p->runner->count && sim_program_runs(c->p->runner->processes[index]));
    return ERR_OK;
}

static err_t random_key(struct call *c)
{
    uint8_t key[32];
    prng_fill(&c->p->runner->prng, key, sizeof key);
    value_put_bytes(c->ret, bytes_from(key, sizeof key));
    return ERR_OK;
}

static err_t forget_interrupt(struct call *c)
{
    c->p->host.interrupted = 0;
    return ERR_OK;
}

static err_t interrupt_after(struct call *c)
{
    c->p->alarm_ms = c->p->host.now_ms(&c->p->host) + value_get_u64(c->in, "ms", 0);
    return forget_interrupt(c);
}

static err_t sleep_for(struct call *c)
{
    c->p->host.sleep(&c->p->host, (uint64_t)value_get_number(c->in, "ms", 0));
    return c->p->host.interrupted ? ERR_CANCELLED : ERR_OK;
}

static err_t start_command(struct call *c)
{
    struct sim_program *p = c->p;
    const struct value *given = value_get(c->in, "words");
    struct value words = { .kind = VALUE_LIST };
    for (size_t i = 0; i < given->count; i++) {
        value_put_copy(value_add(&words), i == 0 ? &p->words.items[0] : &given->items[i]);
        for (size_t option = 1; i == 0 && option <= 2; option++) /* --certs and --user */
            value_put_copy(value_add(&words), &p->words.items[option]);
    }
    struct sim_program *child = sim_program_spawn(p->runner, p->watcher, p->user, &words);
    child->parent = p;
    value_put_number(c->ret, child->id);
    value_put_nil(&words);
    return ERR_OK;
}

/* ---- For the scripts in program/ ---- */

static err_t now(struct call *c)
{
    value_put_number(c->ret, (double)c->p->host.now_ms(&c->p->host));
    return ERR_OK;
}

static err_t draw(struct call *c)
{
    value_put_number(c->ret, prng_unit(&c->p->runner->prng));
    return ERR_OK;
}

static err_t reap(struct call *c)
{
    for (size_t i = c->p->id; i < c->p->runner->count; i++) {
        struct sim_program *child = c->p->runner->processes[i];
        if (child->parent == c->p && !sim_program_runs(child) && !child->is_reaped) {
            child->is_reaped = true;
            value_put_map(c->ret);
            value_set_number(c->ret, "pid", child->id);
            value_set_number(c->ret, "code", child->code);
            break;
        }
    }
    return ERR_OK;
}

static err_t simulator(struct call *c)
{
    c->p->watcher->answer(c->p, c->in, c->ret);
    return ERR_OK;
}

/* ---- Steps ---- */

static struct sim_step step_of(const char *name, const struct value *in)
{
    struct sim_step step = { BYTES(name), in };
    if (sim_step_is(step, "call"))
        return (struct sim_step){ value_get_bytes(in, "verb", BYTES("")),
                                  value_get(in, "arguments") };
    if (!sim_step_is(step, "repository"))
        return step;
    step = (struct sim_step){ value_get_bytes(in, "name", BYTES("")), value_get(in, "arguments") };
    return sim_step_is(step, "request")
               ? (struct sim_step){ buf_bytes(&step.in->items[0].bytes), &step.in->items[1] }
               : step;
}

static bool before(struct program_host *h, const char *name, const struct value *in,
                   struct value *ret)
{
    static const struct {
        const char *name;
        err_t (*run)(struct call *c);
    } calls[] = {
        { "now", now },
        { "sleep", sleep_for },
        { "read_small", read_small },
        { "make_folders", make_folders },
        { "write_secret", write_secret },
        { "list_folder", list_folder },
        { "remove_file", remove_file },
        { "get_variable", get_variable },
        { "set_variable", set_variable },
        { "describe_process", describe_process },
        { "is_running", is_running },
        { "random_key", random_key },
        { "start_beating", do_nothing },
        { "stop_beating", forget_interrupt },
        { "interrupt_after", interrupt_after },
        { "start_command", start_command },
        { "end_command", do_nothing },
        { "draw", draw },
        { "reap", reap },
        { "simulator", simulator },
    };
    struct sim_program *p = sim_program_of(h);
    struct sim_step step = step_of(name, in);
    bool is_mechanism = strcmp(name, "repository") == 0;
    while (p->runner->is_suspended && h->module == NULL && !p->is_killed)
        sim_program_suspend(p, SUSPENDED_MS);
    if (!p->is_killed && p->watcher->before != NULL)
        p->watcher->before(p, step);
    if (p->is_killed && !sim_step_is(step, "close_backup")) {
        value_set_number(ret, "code", SIM_PROGRAM_INTERRUPTED);
        return true;
    }
    h->catches_sigterm |= is_mechanism;
    for (size_t i = 0; i < sizeof calls / sizeof *calls; i++) {
        if (!sim_step_is(step, calls[i].name))
            continue;
        struct value *answer = is_mechanism ? value_set_map(ret, "value") : ret;
        struct call c = { .p = p,
                          .in = step.in,
                          .ret = value_set(answer, is_mechanism ? "result" : "value") };
        err_t rc = calls[i].run(&c);
        if (rc != ERR_OK && is_mechanism) {
            value_set_text(answer, "error", c.e.msg);
            value_set_text(answer, "code", err_name(rc));
        }
        value_set_number(ret, "code",
                         rc == ERR_CANCELLED || p->is_killed ? SIM_PROGRAM_INTERRUPTED : 0);
        return true;
    }
    return false;
}

static void after(struct program_host *h, const char *name, const struct value *in,
                  const struct value *ret)
{
    struct sim_program *p = sim_program_of(h);
    const struct value *result = value_get(ret, "value");
    bool is_mechanism = strcmp(name, "repository") == 0;
    bool has_failed = value_get_number(ret, "code", 1) != 0 ||
                      (is_mechanism && value_get(result, "error") != NULL);
    if (!has_failed && !p->is_killed && p->watcher->after != NULL)
        p->watcher->after(p, step_of(name, in),
                          is_mechanism ? value_get(result, "result") : result);
}

void sim_program_set_calls(struct program_host *h)
{
    h->read_file = read_file;
    h->write_file = write_file;
    h->before = before;
    h->after = after;
}
