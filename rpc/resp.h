/* rpc/resp.h - the protocol of Redis: commands found and split, answers written and
 * read.
 *
 *   command  *2\r\n $3\r\nGET\r\n $1\r\nk\r\n     or inline, as people type: GET k\r\n
 *   answer   +simple  -error  :int  $bulk  *array; in RESP3 also _nil ,double #bool
 *            %map ~set >push =verbatim
 *
 * The scanner judges a stream without keeping any of it, so a command that is too large
 * costs no memory and the connection lives on. Answers are written once for both
 * versions: what RESP2 lacks becomes what its clients expect instead.
 *
 * Threads:  any.
 * Source:   Redis serialization protocol specification.
 */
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
    bool is_negative, has_digits; /* Of the number at hand. */
    bool is_inline;               /* The command at hand is a line of words. */
    bool is_too_large;            /* It is, or one of its arguments. */
    uint32_t args_left;
    uint32_t number; /* That is being read; then bytes left of the argument. */
    uint64_t seen;   /* Bytes of the command at hand. */
    const char *why; /* After KV_EPROTO; static. */
};

/* May a connection that begins with this byte speak RESP? */
bool resp_begins(uint8_t byte);

/* Takes the next bytes of a stream; a zeroed scan is at its beginning.
 * Returns 0: a command ends after *out_used of them; KV_EAGAIN: all were taken;
 * KV_EPROTO. */
KV_MUST_CHECK int resp_scan_feed(struct resp_scan *s, const uint8_t *data, size_t len,
                                 size_t *out_used);

/* Is this line of HTTP or of a proxy? A page in a browser can send such lines to any
 * port, and commands of its choice behind them. */
bool resp_line_is_foreign(struct kv_bytes line);

/* Appends the words of a line as a command. False: a quote is not closed. */
KV_MUST_CHECK bool resp_line_convert(struct kv_bytes line, struct buf *out);

struct resp_args {
    struct kv_bytes *v; /* Views into the command; v[0] is its name. */
    uint32_t count;
};

/* Takes one command off the front of *io; it may have no arguments at all.
 * 0, KV_EPROTO, KV_ENOMEM. */
KV_MUST_CHECK int resp_split(struct kv_bytes *io, struct arena *arena,
                             struct resp_args *out);

/* Appends a command. */
void resp_command(struct buf *b, struct resp_args args);

/* Is the argument this word, in any case? `word` is in lower case. */
bool resp_is(struct kv_bytes arg, const char *word);

/* Reads a number as Redis does: no plus, no zeroes in front, no blanks. */
KV_MUST_CHECK bool resp_parse_int(struct kv_bytes text, int64_t *out);
/* The same for doubles; inf is one, nan is none. */
KV_MUST_CHECK bool resp_parse_double(struct kv_bytes text, double *out);
/* The shortest text that reads back as the number; a view into `room`. */
struct kv_bytes resp_print_int(int64_t number, char room[RESP_NUMBER_BYTES]);
struct kv_bytes resp_print_double(double number, char room[RESP_NUMBER_BYTES]);
/* Has it few digits? Others take a microsecond or two to print. */
bool resp_double_is_short(double number);

/* ---- answers: errors stay in the buffer ---- */

struct resp_out {
    struct buf *buf;
    bool is_3; /* RESP3 */
};

/* Line breaks in a simple string or an error become blanks: text stays text. */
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
    RESP_MAP = '%', /* `count` is of pairs. */
    RESP_SET = '~',
    RESP_PUSH = '>',
};
void resp_list(struct resp_out o, enum resp_list kind, size_t count);
/* The same in front of the items that were written since buf_mark(). */
void resp_list_before(struct resp_out o, size_t mark, enum resp_list kind,
                      size_t count);

/* One line of an answer, with the bytes of a bulk string. */
struct resp_item {
    char type;            /* Its first byte; '_' also for the nils of RESP2. */
    int64_t number;       /* Of an int or bool; the count of a list. */
    struct kv_bytes text; /* Of the others. */
};

/* Takes one item off the front of *io. False: there is no whole one. */
KV_MUST_CHECK bool resp_next(struct kv_bytes *io, struct resp_item *out);
/* Takes a whole answer off, with all that it holds. */
KV_MUST_CHECK bool resp_skip(struct kv_bytes *io);

#endif
