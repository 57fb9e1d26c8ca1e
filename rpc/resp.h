/* rpc/resp.h - parser and encoder for the Redis serialization protocol (RESP).
 *
 *   command  *2\r\n $3\r\nGET\r\n $1\r\nk\r\n     or inline: GET k\r\n
 *   reply    +simple  -error  :int  $bulk  *array; in RESP3 also _nil ,double #bool
 *            %map ~set >push =verbatim
 *
 * The scanner validates a stream without buffering it, so an oversized command costs no
 * memory and the connection stays usable. The reply functions serve both protocol
 * versions: under RESP2 they write the usual substitute for each RESP3 type.
 *
 * Threads:  any. */
#ifndef KV_RPC_RESP_H
#define KV_RPC_RESP_H

#include "common/base/arena.h"
#include "common/util/buf.h"
#include "rpc/limits.h"

enum {
    RESP_NUMBER_BYTES = 32, /* Holds any int64 or double as text. */
};

/* ---- commands ---- */

struct resp_scan {
    uint8_t state;
    bool is_negative, has_digits; /* State of the number being parsed. */
    bool is_inline;               /* The current command is an inline command. */
    bool is_too_large;            /* The command or an argument exceeds its limit. */
    uint32_t args_left;
    uint32_t number; /* The number being parsed, then the argument bytes remaining. */
    uint64_t seen;   /* Bytes of the current command so far. */
    const char *why; /* A static error text, set with KV_EPROTO. */
};

/* Returns true if `byte` can be the first byte of a RESP connection. */
bool resp_begins(uint8_t byte);

/* Scans the next bytes of a stream; start with a zeroed `s`. Returns 0 if a command
 * ends after *out_used bytes, KV_EAGAIN if all bytes were consumed, or KV_EPROTO. */
KV_MUST_CHECK int resp_scan_feed(struct resp_scan *s, const uint8_t *data, size_t len,
                                 size_t *out_used);

/* Returns true for a line of HTTP or the PROXY protocol. This guards against
 * cross-protocol attacks, in which a web page sends commands inside an HTTP request. */
bool resp_line_is_foreign(struct kv_bytes line);

/* Appends an inline command as a RESP array. Returns false for unbalanced quotes. */
KV_MUST_CHECK bool resp_line_convert(struct kv_bytes line, struct buf *out);

struct resp_args {
    struct kv_bytes *v; /* Views into the command; v[0] is its name. */
    uint32_t count;
};

/* Removes one command, possibly empty, from *io. Allocates out->v in `arena`. Returns
 * 0, KV_EPROTO or KV_ENOMEM. */
KV_MUST_CHECK int resp_split(struct kv_bytes *io, struct arena *arena,
                             struct resp_args *out);

/* Appends a command as a RESP array. */
void resp_command(struct buf *b, struct resp_args args);

/* Compares `arg` with the lower-case `word`, ignoring the case of `arg`. */
bool resp_is(struct kv_bytes arg, const char *word);

/* Parses an integer as Redis does: no plus sign, leading zeros or spaces. */
KV_MUST_CHECK bool resp_parse_int(struct kv_bytes text, int64_t *out);
/* Parses a double. Accepts inf and rejects nan. */
KV_MUST_CHECK bool resp_parse_double(struct kv_bytes text, double *out);
/* These return the shortest text that round-trips, as a view into `scratch`. */
struct kv_bytes resp_print_int(int64_t number, char scratch[RESP_NUMBER_BYTES]);
struct kv_bytes resp_print_double(double number, char scratch[RESP_NUMBER_BYTES]);
/* Returns true if the number has a fast printing path. Others take 1 to 2 us. */
bool resp_double_is_short(double number);

/* ---- replies: errors are recorded in the buffer ---- */

struct resp_out {
    struct buf *buf;
    bool is_3; /* RESP3 */
};

/* Writes one line. CR and LF in `text` become spaces, so it cannot inject replies. */
void resp_line(struct resp_out o, char type, struct kv_bytes text);
void resp_simple(struct resp_out o, const char *text);
void resp_error(struct resp_out o, const char *format, ...) KV_PRINTF(2, 3);
void resp_int(struct resp_out o, int64_t number);
void resp_bulk(struct resp_out o, struct kv_bytes bytes);
void resp_str(struct resp_out o, const char *text);
void resp_double(struct resp_out o, double number);
void resp_bool(struct resp_out o, bool value);
void resp_verbatim(struct resp_out o, struct kv_bytes text);
void resp_nil(struct resp_out o);
void resp_nil_array(struct resp_out o);

enum resp_list {
    RESP_ARRAY = '*',
    RESP_MAP = '%', /* `count` is the number of pairs. */
    RESP_SET = '~',
    RESP_PUSH = '>',
};
void resp_list(struct resp_out o, enum resp_list kind, size_t count);
/* Inserts a list header before the items written since `mark` (see buf_mark()). */
void resp_list_before(struct resp_out o, size_t mark, enum resp_list kind,
                      size_t count);

/* A scalar reply, or the header of a list. */
struct resp_item {
    char type;            /* The type byte; '_' also for RESP2 nils. */
    int64_t number;       /* The value of an int or bool, or the count of a list. */
    struct kv_bytes text; /* The value of any other type. */
};

/* Removes one item from *io. Returns false if it is incomplete or malformed. */
KV_MUST_CHECK bool resp_next(struct kv_bytes *io, struct resp_item *out);
/* Removes one reply, including its nested items, from *io. */
KV_MUST_CHECK bool resp_skip(struct kv_bytes *io);

#endif
