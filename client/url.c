/* client/url.c - parses and prints cluster URLs. */
#include "client/url.h"

#include "common/tls/secret.h"
#include "common/util/encoding.h"

/* Characters that files and shells tend to leave around a URL. */
static const char around[] = " \t\r\n\"'";

/* ---- string helpers ---- */

static struct kv_bytes rest_of(struct kv_bytes text, size_t from)
{
    return kv_bytes(text.data + from, text.len - from);
}

/* Returns the index of the first byte that is in `set`, or text.len. */
static size_t first_of(struct kv_bytes text, const char *set)
{
    size_t i = 0;

    while (i < text.len && (text.data[i] == 0 || strchr(set, text.data[i]) == NULL)) {
        i++;
    }
    return i;
}

static bool has_any(struct kv_bytes text, const char *set)
{
    return first_of(text, set) < text.len;
}

static uint8_t lower(uint8_t c)
{
    return c >= 'A' && c <= 'Z' ? (uint8_t)(c + 'a' - 'A') : c;
}

/* Removes the prefix `word`, ignoring case. Returns false if it is not a prefix. */
static bool word_take(struct kv_bytes *io_text, const char *word)
{
    size_t len = strlen(word);

    for (size_t i = 0; i < len; i++) {
        if (i == io_text->len || lower(io_text->data[i]) != (uint8_t)word[i]) {
            return false;
        }
    }
    *io_text = rest_of(*io_text, len);
    return true;
}

static struct kv_bytes end_trimmed(struct kv_bytes text)
{
    while (text.len > 0 && has_any(rest_of(text, text.len - 1), around)) {
        text.len--;
    }
    return text;
}

static struct kv_bytes trimmed(struct kv_bytes text)
{
    (void)word_take(&text, "\xef\xbb\xbf");
    while (text.len > 0 && first_of(text, around) == 0) {
        text = rest_of(text, 1);
    }
    return end_trimmed(text);
}

/* ---- parsing ---- */

/* Percent-decodes `text`. Returns NULL on success, `too_long` if the result does not
 * fit, or another error message. */
static const char *decode(struct kv_bytes text, char *out, size_t capacity,
                          const char *too_long)
{
    size_t len = 0;

    for (size_t i = 0; i < text.len; i++) {
        int c = text.data[i];

        if (c == '%') {
            c = text.len - i > 2 ? encoding_hex_byte(text.data + i + 1) : -1;
            i += 2;
        }
        if (c < 0) {
            return "has a % without two hex digits; write a % itself as %25";
        }
        if (c == 0) {
            return "contains a NUL byte";
        }
        if (len + 1 == capacity) {
            return too_long;
        }
        out[len++] = (char)c;
    }
    out[len] = '\0';
    return NULL;
}

static const char *login_parse(struct kv_bytes text, struct url *out)
{
    static const char no_name[] =
        "has no valid user name before the @; use 1 to 64 characters from a-z0-9._@-";
    size_t colon = first_of(text, ":");
    const char *wrong =
        decode(kv_bytes(text.data, colon), out->user, sizeof out->user, no_name);

    if (wrong != NULL) {
        return wrong;
    }
    if (!user_name_is_valid(kv_bytes_str(out->user)) &&
        strcmp(out->user, USER_ROOT) != 0) {
        return no_name;
    }
    if (colon == text.len) {
        return NULL;
    }
    return decode(rest_of(text, colon + 1), out->secret, sizeof out->secret,
                  "has a secret longer than 256 bytes");
}

static bool hash_parse(struct kv_bytes text, uint8_t out[TLS_HASH_BYTES])
{
    uint8_t hash[TLS_HASH_BYTES];

    if (text.len != 2 * sizeof hash) {
        return false;
    }
    for (size_t i = 0; i < sizeof hash; i++) {
        int byte = encoding_hex_byte(text.data + 2 * i);

        if (byte < 0) {
            return false;
        }
        hash[i] = (uint8_t)byte;
    }
    memcpy(out, hash, sizeof hash);
    return true;
}

/* Parses the part after the hosts. */
static const char *query_parse(struct kv_bytes text, struct url *out)
{
    (void)word_take(&text, "/");
    if (text.len == 0) {
        return NULL;
    }
    if (!word_take(&text, "?ca=") || has_any(text, "&#")) {
        return "allows only /?ca=FILE or /?ca=HASH after the hosts; in a secret or "
               "file name, write / ? & # as %2f %3f %26 %23";
    }
    if (text.len == 0) {
        return "has nothing after ca=; give the path of ca.crt or the CA's hash";
    }
    out->has_ca_hash = hash_parse(text, out->ca_hash);
    if (out->has_ca_hash) {
        return NULL;
    }
    return decode(text, out->ca_file, sizeof out->ca_file,
                  "has a file name longer than 4095 bytes");
}

static bool has_scheme_within(struct kv_bytes text)
{
    for (size_t i = 0; i < text.len; i++) {
        struct kv_bytes rest = rest_of(text, i);

        if (word_take(&rest, "kvds://")) {
            return true;
        }
    }
    return false;
}

/* Parses the part after kvds://. */
static const char *tls_parse(struct kv_bytes text, struct url *out)
{
    size_t end = first_of(text, "/?#");
    size_t at = end;
    const char *wrong = NULL;

    /* The last @: a name may contain one. */
    while (at > 0 && text.data[at - 1] != '@') {
        at--;
    }
    out->hosts = end_trimmed(kv_bytes(text.data + at, end - at));
    if (at > 0) {
        wrong = login_parse(kv_bytes(text.data, at - 1), out);
    }
    if (wrong == NULL) {
        wrong = query_parse(rest_of(text, end), out);
    }
    if (wrong == NULL && out->hosts.len == 0) {
        wrong = "has no host; write kvds://HOST:PORT";
    }
    return wrong;
}

/* Checks a host list without TLS. Its items may have their own schemes
 * (common/util/address.h). */
static const char *plain_check(struct kv_bytes text)
{
    if (text.len > 7 && memcmp(text.data, "rediss:", 7) == 0) {
        return "is for Redis clients; write kvds://USER@HOST:PORT";
    }
    if (has_any(text, "@")) {
        return "has a user, but logging in requires TLS; write kvds://USER@HOST:PORT";
    }
    if (has_any(text, "?")) {
        return "has options that require TLS; write kvds://";
    }
    return NULL;
}

const char *url_parse(struct kv_bytes text, struct url *out)
{
    struct kv_bytes rest = trimmed(text);
    const char *wrong;

    memset(out, 0, sizeof *out);
    if (word_take(&rest, "kvds://")) {
        out->scheme = URL_TLS;
    } else if (word_take(&rest, "kvd://")) {
        out->scheme = URL_PLAIN;
    } else {
        out->scheme = URL_BARE;
    }
    if (has_scheme_within(rest)) {
        wrong = "has kvds:// in the middle; write it once, before all hosts";
    } else if (out->scheme == URL_TLS) {
        wrong = tls_parse(rest, out);
    } else {
        out->hosts = out->scheme == URL_PLAIN ? rest : text;
        wrong = plain_check(text);
    }
    if (wrong != NULL) {
        url_wipe(out);
    }
    return wrong;
}

/* ---- printing ---- */

static void text_append(struct buf *out, const char *text)
{
    buf_append(out, text, strlen(text));
}

static void hex_append(struct buf *out, uint8_t byte)
{
    char digits[2];

    (void)encoding_hex(kv_bytes(&byte, 1), digits);
    buf_append(out, digits, sizeof digits);
}

/* Percent-encodes all bytes except letters, digits and those in `kept`. */
static void encode(struct buf *out, const char *text, const char *kept)
{
    for (; *text != '\0'; text++) {
        uint8_t c = lower((uint8_t)*text);

        if ((c >= 'a' && c <= 'z') || (c >= '0' && c <= '9') ||
            strchr(kept, c) != NULL) {
            buf_append(out, text, 1);
        } else {
            text_append(out, "%");
            hex_append(out, (uint8_t)*text);
        }
    }
}

static void ca_print(const struct url *url, struct buf *out)
{
    uint8_t hash[TLS_HASH_BYTES];
    const char *file = url->ca_file;

    if (file[0] != '\0') {
        text_append(out, "/?ca=");
        /* The file name looks like a hash. */
        if (hash_parse(kv_bytes_str(file), hash)) {
            text_append(out, "%");
            hex_append(out, (uint8_t)*file++);
        }
        encode(out, file, "-._~/");
    } else if (url->has_ca_hash) {
        text_append(out, "/?ca=");
        for (size_t i = 0; i < sizeof url->ca_hash; i++) {
            hex_append(out, url->ca_hash[i]);
        }
    }
}

static void print(const struct url *url, bool with_secret, struct buf *out)
{
    bool is_tls = url->scheme == URL_TLS;

    if (is_tls) {
        text_append(out, "kvds://");
    } else if (url->scheme == URL_PLAIN) {
        text_append(out, "kvd://");
    }
    if (is_tls && url->user[0] != '\0') {
        encode(out, url->user, "-._");
        if (with_secret && url->secret[0] != '\0') {
            text_append(out, ":");
            encode(out, url->secret, "-._~");
        }
        text_append(out, "@");
    }
    buf_append_bytes(out, url->hosts);
    if (is_tls) {
        ca_print(url, out);
    }
    buf_append(out, "", 1);
}

void url_print(const struct url *url, struct buf *out)
{
    print(url, false, out);
}

void url_print_whole(const struct url *url, struct buf *out)
{
    print(url, true, out);
}

void url_wipe(struct url *url)
{
    secret_wipe(url, sizeof *url);
}
