/* Answers what a script has asked (lua/redis/questions.lua). Its call is then made again. */
#include "redis_int.h"

#include "base/msgpack.h"

void redis_answer_question(struct redis_conn *c)
{
    struct redis_progress *p = &c->progress;
    struct resp_command args =
        resp_take_command(&(struct bytes){ p->question.data, p->question.len });
    struct buf *reply = &c->owner->unheard;
    struct err e;
    const struct redis_command *command = redis_find_command(c->owner, args, &e);
    bool was_silent = c->session.is_silent;
    buf_clear(reply);
    c->session.is_silent = true;
    if (command == NULL)
        resp_put_error(reply, "%s", e.msg);
    else if (command->run != NULL)
        command->run(c, args);
    else
        p->asked_flags |= command->flags;
    c->session.is_silent = was_silent;
    if (c->is_busy)
        return;
    struct msgpack_writer w = { &p->answers, ERR_OK };
    msgpack_put_raw(&w, args.encoded);
    msgpack_put_bin(&w, buf_bytes(reply));
    must(w.rc);
    p->answer_count++;
    p->has_outcome = false;
    buf_free(&p->question);
}
