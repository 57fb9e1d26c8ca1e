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

bool ctl_secret_is_bare(const char *word)
{
    const char *at = strstr(word, SECRET_PREFIX);

    return at != NULL && strlen(at) == SECRET_TEXT_BYTES - 1 &&
           (at == word || at[-1] == '=');
}

/* Matches by shape instead of parsing, to catch otherwise malformed URLs too. */
bool ctl_secret_is_in(const char *word)
{
    const char *scheme, *rest, *colon, *query, *at;

    if (word == NULL) {
        return false;
    }
    scheme = strstr(word, "://");
    rest = scheme != NULL ? scheme + 3 : word;
    colon = strchr(rest, ':');
    if (colon == NULL) {
        return false;
    }
    query = strstr(rest, "?ca=");
    at = strchr(colon, '@');
    return at != NULL && (query == NULL || at < query);
}

int ctl_secret_refuse(const char *word)
{
    if (ctl_secret_is_in(word)) {
        return argument_refuse();
    }
    return CTL_OK;
}

/* Copies the secret to `out` and wipes `text`. A typed password loses its surrounding
 * white space too, because a context could not store it. */
static int secret_keep(char *text, const char *from, char *out)
{
    struct kv_bytes secret = parse_trim(kv_bytes_str(text));
    const char *wrong = NULL;

    if (secret.len == 0) {
        wrong = "is empty";
    } else if (secret.len > USER_SECRET_BYTES_MAX) {
        wrong = "has more than 256 bytes";
    } else if (memchr(secret.data, '\n', secret.len) != NULL) {
        wrong = "has more than one line";
    } else {
        memcpy(out, secret.data, secret.len);
        out[secret.len] = '\0';
    }
    secret_wipe(text, strlen(text));
    if (wrong != NULL) {
        return ctl_fail(CTL_USAGE, "%s %s; it must contain only the secret", from,
                        wrong);
    }
    return CTL_OK;
}

int ctl_secret_read(struct ctl *ctl, const char *path, char *out)
{
    const char *cause = NULL;
    char *text = context_file_text(ctl, path, &cause);
    const char *from = strcmp(path, "-") == 0 ? "stdin" : path;

    if (text == NULL) {
        /* The user may have passed the secret itself, which must not be echoed. */
        if (ctl_secret_is_bare(path)) {
            return argument_refuse();
        }
        return ctl_fail(CTL_USAGE, "cannot read the secret from %s: %s", from, cause);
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
