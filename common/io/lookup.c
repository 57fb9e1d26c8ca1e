/* common/io/lookup.c - one thread for each name that is being resolved. */
#include "common/io/lookup.h"

#include <errno.h>
#include <pthread.h>
#include <signal.h>
#include <string.h>

#include "common/base/arena.h"
#include "common/util/address.h"

/* The state that concurrent lookups of one name share. The last of them frees it. */
struct lookup_query {
    uint32_t references;
    struct dlist waiters;         /* Lookups whose `wakeup` is open. */
    struct lookup_thread *thread; /* NULL once it has finished. */
    int status;
    struct addrinfo *found;
};

struct lookup_thread {
    bool is_running;
    char host[ADDRESS_HOST_BYTES], port[sizeof "65535"];
    struct lookup_query *query; /* NULL if all its lookups were canceled. */
};

/* Global, because threads outlive their clients and loops: a limit per client would not
 * hold in a program that keeps creating clients while a name server is down. */
static struct {
    pthread_once_t once;
    bool has_fork_handlers;
    uv_mutex_t mutex; /* Guards the threads, the queries and their lists. */
    struct lookup_thread threads[LOOKUP_THREADS_MAX];
} resolver = {.once = PTHREAD_ONCE_INIT, .mutex = PTHREAD_MUTEX_INITIALIZER};

static void resolver_lock(void)
{
    uv_mutex_lock(&resolver.mutex);
}

static void resolver_unlock(void)
{
    uv_mutex_unlock(&resolver.mutex);
}

/* ---- threads ---- */

/* Translates a result of getaddrinfo(). */
static int status_of(int rc)
{
    switch (rc) {
    case 0:
        return 0;
    case EAI_AGAIN:
        return UV_EAI_AGAIN;
    case EAI_MEMORY:
        return UV_EAI_MEMORY;
    case EAI_NODATA:
        return UV_EAI_NODATA;
    case EAI_NONAME:
        return UV_EAI_NONAME;
    default:
        if (rc == EAI_SYSTEM && errno != 0) {
            return uv_translate_sys_error(errno);
        }
        return UV_EAI_FAIL;
    }
}

static void thread_release(struct lookup_thread *t)
{
    if (t->query != NULL) {
        t->query->thread = NULL;
    }
    t->query = NULL;
    t->is_running = false;
}

static void *thread_run(void *argument)
{
    const struct addrinfo hints = {.ai_socktype = SOCK_STREAM};
    struct lookup_thread *t = argument;
    struct addrinfo *found = NULL;
    int status = status_of(getaddrinfo(t->host, t->port, &hints, &found));

    resolver_lock();
    if (t->query != NULL) {
        t->query->status = status;
        t->query->found = status == 0 ? found : NULL;
        for (struct dlist_link *at = t->query->waiters.first; at != NULL;
             at = at->next) {
            struct lookup *l = DLIST_ITEM(at, struct lookup, link);

            (void)uv_async_send(&l->wakeup);
        }
    } else if (status == 0) {
        freeaddrinfo(found);
    }
    thread_release(t);
    resolver_unlock();
    return NULL;
}

/* The thread blocks all signals, so that it takes none from the program's threads. */
static bool thread_start(struct lookup_thread *t, const char *host, const char *port)
{
    sigset_t all, before;
    pthread_t id;

    memcpy(t->host, host, strlen(host) + 1);
    memcpy(t->port, port, strlen(port) + 1);
    (void)sigfillset(&all);
    (void)pthread_sigmask(SIG_SETMASK, &all, &before);
    t->is_running = pthread_create(&id, NULL, thread_run, t) == 0;
    (void)pthread_sigmask(SIG_SETMASK, &before, NULL);
    if (t->is_running) {
        (void)pthread_detach(id);
    }
    return t->is_running;
}

/* Returns the name's thread, or NULL if it has none and none can be started. */
static struct lookup_thread *thread_find_or_start(const char *host, const char *port)
{
    struct lookup_thread *unused = NULL;

    for (size_t i = 0; i < LOOKUP_THREADS_MAX; i++) {
        struct lookup_thread *t = &resolver.threads[i];

        if (!t->is_running) {
            unused = t;
        } else if (strcmp(t->host, host) == 0 && strcmp(t->port, port) == 0) {
            return t;
        }
    }
    if (unused == NULL || !thread_start(unused, host, port)) {
        return NULL;
    }
    return unused;
}

/* The child has none of the threads, so new lookups must not wait for them. */
static void on_fork_in_child(void)
{
    for (size_t i = 0; i < LOOKUP_THREADS_MAX; i++) {
        if (resolver.threads[i].is_running) {
            thread_release(&resolver.threads[i]);
        }
    }
    resolver_unlock();
}

static void fork_handlers_add(void)
{
    resolver.has_fork_handlers =
        pthread_atfork(resolver_lock, resolver_unlock, on_fork_in_child) == 0;
}

/* ---- lookups ---- */

/* The caller holds the mutex. */
static void query_release(struct lookup_query *q)
{
    if (--q->references > 0) {
        return;
    }
    if (q->thread != NULL) {
        q->thread->query = NULL;
    }
    if (q->found != NULL) {
        freeaddrinfo(q->found);
    }
    kv_mem_free(q);
}

static void on_closed(uv_handle_t *handle)
{
    struct lookup *l = handle->data;
    struct lookup_query *q = l->query;

    if (l->is_canceled) {
        l->on_done(l, UV_ECANCELED, NULL);
    } else {
        l->on_done(l, q->status, q->found);
    }
    resolver_lock();
    query_release(q);
    resolver_unlock();
}

/* Leaves the list first, so that the thread never signals a closed handle. */
static void wakeup_close(uv_async_t *wakeup)
{
    struct lookup *l = wakeup->data;

    resolver_lock();
    dlist_remove(&l->query->waiters, &l->link);
    resolver_unlock();
    uv_close((uv_handle_t *)wakeup, on_closed);
}

/* The caller holds the mutex. */
static int waiter_add(struct lookup_thread *t, uv_loop_t *loop, struct lookup *l)
{
    struct lookup_query *q = t->query;
    int rc;

    if (q == NULL) {
        q = kv_mem_zalloc(sizeof *q);
    }
    if (q == NULL) {
        return UV_ENOMEM;
    }
    t->query = q;
    q->thread = t;
    q->references++;
    rc = uv_async_init(loop, &l->wakeup, wakeup_close);
    if (rc != 0) {
        query_release(q);
        return rc;
    }
    l->wakeup.data = l;
    l->query = q;
    dlist_prepend(&q->waiters, &l->link);
    return 0;
}

int lookup_start(uv_loop_t *loop, struct lookup *lookup, lookup_done_fn *on_done,
                 const char *host, const char *port)
{
    struct lookup_thread *t;
    int rc;

    if (strlen(host) >= sizeof t->host || strlen(port) >= sizeof t->port) {
        return UV_EINVAL;
    }
    (void)pthread_once(&resolver.once, fork_handlers_add);
    if (!resolver.has_fork_handlers) {
        return UV_ENOMEM;
    }
    lookup->on_done = on_done;
    lookup->is_canceled = false;
    resolver_lock();
    t = thread_find_or_start(host, port);
    if (t == NULL) {
        rc = UV_EAGAIN;
    } else {
        rc = waiter_add(t, loop, lookup);
    }
    resolver_unlock();
    return rc;
}

void lookup_cancel(struct lookup *lookup)
{
    lookup->is_canceled = true;
    if (!uv_is_closing((uv_handle_t *)&lookup->wakeup)) {
        wakeup_close(&lookup->wakeup);
    }
}
