/* server/request/verdict.h - says whether a function has taken a request.
 *
 * Threads:  any. */
#ifndef KV_SERVER_REQUEST_VERDICT_H
#define KV_SERVER_REQUEST_VERDICT_H

/* The result of each function that may complete, reroute or keep a request. */
enum request_verdict {
    REQUEST_PASSED, /* The caller still owns the request, and goes on with it. */
    REQUEST_TAKEN,  /* The caller must not touch it again. */
};

#endif
