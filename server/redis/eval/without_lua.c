/* server/redis/eval/without_lua.c - refuses scripts, in place of script*.c. */
#include "server/redis/eval/eval_internal.h"

void eval_cmd_eval(struct eval *r, struct resp_args a)
{
    (void)a;
    eval_fail(r, EVAL_SCRIPTS_DISABLED);
}

void eval_cmd_evalsha(struct eval *r, struct resp_args a)
{
    eval_cmd_eval(r, a);
}

bool eval_script_check(struct eval *r, const struct eval_world *w, struct kv_bytes text,
                       struct resp_out out)
{
    (void)r;
    (void)w;
    (void)text;
    resp_error(out, EVAL_SCRIPTS_DISABLED);
    return false;
}

void script_state_close(struct eval *r)
{
    (void)r;
}
