/* client/kvctl/core/fence.c - reads --fence and the variables of fence.h into
 * requests. */
#include "client/kvctl/core/fence.h"

#include <errno.h>
#include <stdlib.h>

#include "client/kvctl/core/out.h"
#include "client/start.h"

struct fence {
    struct kv_held held;
    uint64_t oldest; /* A semaphore's oldest held token; 0: same as the token. */
};

struct ctl_fences {
    struct fence innermost;
    struct kv_held outer[RPC_UNDER_MAX];
    size_t outer_count;
};

bool ctl_held_parse(struct ctl *ctl, const char *text,
                    struct kv_held held[RPC_UNDER_MAX], size_t *io_count)
{
    while (text != NULL && *text != '\0') {
        char *colon = NULL;
        uint64_t token = strtoull(text, &colon, 10);
        size_t digits = *colon == ':' ? strcspn(colon + 1, ",") : 0;
        uint8_t *name = arena_alloc(&ctl->arena, KV_LOCK_NAME_BYTES_MAX);

        if (*text < '1' || *text > '9' || *io_count == RPC_UNDER_MAX || name == NULL ||
            digits == 0 || digits / 2 > KV_LOCK_NAME_BYTES_MAX ||
            ctl_hex_read(kv_mem(colon + 1, digits), name) == 0) {
            return false;
        }
        held[(*io_count)++] = (struct kv_held){kv_mem(name, digits / 2), token};
        text = colon[1 + digits] == ',' ? colon + digits + 2 : NULL;
    }
    return true;
}

const char *ctl_held_format(struct ctl *ctl, struct kv_held held)
{
    return ctl_text(ctl, "%llu:%s", (unsigned long long)held.token,
                    ctl_hex(ctl, held.name.data, held.name.len));
}

/* Parses NAME:TOKEN, or NAME:TOKEN,OLDEST of a semaphore. The name points into
 * `text`. */
static bool fence_parse(const char *text, struct fence *out)
{
    const char *colon = strrchr(text, ':');
    struct fence fence = {0};
    char *end = NULL;

    if (colon == NULL || colon == text || colon[1] < '1' || colon[1] > '9') {
        return false;
    }
    errno = 0;
    fence.held.name = kv_mem(text, (size_t)(colon - text));
    fence.held.token = strtoull(colon + 1, &end, 10);
    if (*end == ',' && end[1] >= '1' && end[1] <= '9') {
        fence.oldest = strtoull(end + 1, &end, 10);
    }
    if (*end != '\0' || errno != 0 || fence.oldest > fence.held.token) {
        return false;
    }
    *out = fence;
    return true;
}

const char *ctl_outer_fences_variable(struct ctl *ctl)
{
    const char *text = getenv("KVCTL_FENCE");
    const char *outer = getenv("KVCTL_OUTER_FENCES");
    struct fence fence;

    if (text == NULL || !fence_parse(text, &fence)) {
        return "KVCTL_OUTER_FENCES";
    }
    if (outer == NULL) {
        outer = "";
    }
    return ctl_text(ctl, "KVCTL_OUTER_FENCES=%s%s%s", ctl_held_format(ctl, fence.held),
                    outer[0] != '\0' ? "," : "", outer);
}

/* Sets ctl->fences. `text` is --fence or else KVCTL_FENCE. */
static int fences_load(struct ctl *ctl, const char *text)
{
    struct ctl_fences *f = arena_zalloc(&ctl->arena, sizeof *f);
    const char *inherited = getenv("KVCTL_FENCE");
    struct fence enclosing;

    if (f == NULL) {
        return ctl_fail(CTL_DATA, "out of memory");
    }
    if (!fence_parse(text, &f->innermost)) {
        return ctl_fail(CTL_USAGE,
                        "\"%s\" is not a valid fencing token; the format is NAME:TOKEN",
                        text);
    }
    if (inherited != NULL && fence_parse(inherited, &enclosing)) {
        if (strcmp(inherited, text) != 0) { /* --fence adds to the enclosing locks. */
            f->outer[f->outer_count++] = enclosing.held;
        }
        if (!ctl_held_parse(ctl, getenv("KVCTL_OUTER_FENCES"), f->outer,
                            &f->outer_count)) {
            return ctl_fail(CTL_USAGE,
                            "KVCTL_OUTER_FENCES is malformed or has too many locks; "
                            "nest at most %d locks",
                            RPC_UNDER_MAX + 1);
        }
    }
    ctl->fences = f;
    return CTL_OK;
}

bool ctl_takes_fence(enum kv_op op)
{
    return rpc_method_takes(start_method(op), RPC_OPT(fence));
}

int ctl_fence(struct ctl *ctl, struct kv_request *request)
{
    const char *text = ctl_has(ctl, CTL_OPT_FENCE) ? ctl->values[CTL_OPT_FENCE]
                                                   : getenv("KVCTL_FENCE");
    const struct ctl_fences *f;
    int status = CTL_OK;

    /* An empty variable means no fence. An empty --fence is rejected as malformed,
     * because it comes from a lock that was not acquired. */
    if (text == NULL || (text[0] == '\0' && !ctl_has(ctl, CTL_OPT_FENCE))) {
        return CTL_OK;
    }
    if (ctl->fences == NULL) {
        status = fences_load(ctl, text);
    }
    f = ctl->fences;
    if (f == NULL) {
        return status;
    }
    request->fence_lock = f->innermost.held.name;
    request->fence_token = f->innermost.held.token;
    request->fence_oldest = f->innermost.oldest;
    if (f->outer_count > 0) {
        *request = kv_outer_fences(*request, f->outer, f->outer_count);
    }
    return CTL_OK;
}

const char *ctl_fence_names(struct ctl *ctl)
{
    const struct ctl_fences *f = ctl->fences;
    const char *names = ctl_quoted_bytes(ctl, f->innermost.held.name);

    for (size_t i = 0; i < f->outer_count; i++) {
        names = ctl_text(ctl, "%s within %s", names,
                         ctl_quoted_bytes(ctl, f->outer[i].name));
    }
    return names;
}

int ctl_lease(struct ctl *ctl, struct kv_extension *out)
{
    struct kv_request probe = kv_get(kv_nil());
    int status = ctl_fence(ctl, &probe);

    if (status == CTL_OK && probe.fence_token == 0) {
        return ctl_fail(CTL_USAGE,
                        "a leased key needs a held lock; run this within kvctl lock "
                        "NAME -- COMMAND, or add --fence NAME:TOKEN");
    }
    out->lease_lock = probe.fence_lock;
    out->lease_token = probe.fence_token;
    return status;
}
