/* client/kvctl/core/secret.c - reads a secret from a file or the terminal. */
#include "client/kvctl/core/secret.h"

#include <errno.h>
#include <signal.h>
#include <stdio.h>
#include <termios.h>
#include <unistd.h>

#include "client/kvctl/core/context.h"
#include "client/kvctl/core/out.h"
#include "common/tls/secret.h"
#include "common/util/parse.h"

static int argument_refuse(void)
{
    return ctl_fail(
        CTL_USAGE,
        "a secret on the command line is visible to all users of this machine; use "
        "kvctl login or KVCTL_ENDPOINTS");
}

/* Matches by shape instead of parsing, to catch otherwise malformed URLs too. */
bool ctl_secret_is_in(const char *word)
{
    const char *scheme = word == NULL ? NULL : strstr(word, "://");
    const char *rest = scheme != NULL ? scheme + 3 : word;
    const char *colon = rest == NULL ? NULL : strchr(rest, ':');
    const char *query = rest == NULL ? NULL : strstr(rest, "?ca=");
    const char *at = colon == NULL ? NULL : strchr(colon, '@');

    return at != NULL && (query == NULL || at < query);
}

int ctl_secret_refuse(const char *word)
{
    return ctl_secret_is_in(word) ? argument_refuse() : CTL_OK;
}

/* Copies the secret to `out` and wipes `text`. Surrounding spaces may be part of a
 * password, but are trimmed from a generated secret, where they come from pasting. */
static int secret_keep(char *text, const char *from, char *out)
{
    struct kv_bytes bare = parse_bare(kv_bytes_str(text));
    struct kv_bytes secret = secret_is_generated(bare) ? bare : kv_bytes_str(text);
    const char *wrong = secret.len == 0                      ? "is empty"
                        : secret.len > USER_SECRET_BYTES_MAX ? "has more than 256 bytes"
                        : memchr(secret.data, '\n', secret.len)
                            ? "has more than one line"
                            : NULL;

    if (wrong == NULL) {
        memcpy(out, secret.data, secret.len);
        out[secret.len] = '\0';
    }
    secret_wipe(text, strlen(text));
    return wrong == NULL ? CTL_OK
                         : ctl_fail(CTL_USAGE, "%s %s; it must contain only the secret",
                                    from, wrong);
}

int ctl_secret_read(struct ctl *ctl, const char *path, char *out)
{
    char *text = file_text(ctl, path);
    const char *from = strcmp(path, "-") == 0 ? "stdin" : path;

    if (text == NULL) {
        return secret_is_generated(kv_bytes_str(path)) &&
                       strlen(path) == SECRET_TEXT_BYTES - 1
                   ? argument_refuse()
                   : ctl_fail(CTL_USAGE, "cannot read the secret from %s: %s", from,
                              strerror(errno));
    }
    return secret_keep(text, from, out);
}

/* Ctrl-C ends the line like Enter, so that echo is restored before SIGINT is raised. */
int ctl_secret_ask(const char *prompt, char *out)
{
    char line[4096] = "";
    struct termios before, quiet;
    ssize_t len;

    if (tcgetattr(STDIN_FILENO, &before) != 0) {
        return ctl_fail(CTL_DATA, "cannot prompt on the terminal: %s", strerror(errno));
    }
    quiet = before;
    quiet.c_lflag = (quiet.c_lflag | ICANON) & ~(tcflag_t)(ECHO | ISIG);
    quiet.c_cc[VEOL] = before.c_cc[VINTR];
    (void)tcsetattr(STDIN_FILENO, TCSANOW, &quiet);
    (void)fputs(prompt, stderr);
    len = read(STDIN_FILENO, line, sizeof line - 1);
    (void)tcsetattr(STDIN_FILENO, TCSANOW, &before);
    (void)fputc('\n', stderr);
    if (len > 0 && (cc_t)line[len - 1] == before.c_cc[VINTR]) {
        (void)raise(SIGINT);
        secret_wipe(line, sizeof line);
    }
    line[strcspn(line, "\r\n")] = '\0';
    return secret_keep(line, "the input", out);
}
