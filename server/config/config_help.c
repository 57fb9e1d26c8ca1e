/* server/config/config_help.c - generates --help, kvd(8) and kvd.conf(5). */
#include <string.h>

#include "common/util/roff.h"
#include "server/config/config_keys.h"

#define UNITS "Sizes may be written as 64M or 1GiB, and times as 500ms or 10m."

enum {
    HELP_COLUMNS = 72, /* Width of a description, without its indentation. */
};

static const char examples[] =
    "  Start a single node on 127.0.0.1:7410:\n"
    "    kvd --id 1 --data-dir data\n"
    "  Write a key to it, from another terminal:\n"
    "    export KVCTL_ENDPOINTS=127.0.0.1:7410\n"
    "    kvctl put greeting hello\n"
    "  Start the first of three nodes; start the others with --id 2 and --id 3:\n"
    "    kvd --id 1 --data-dir n1 --initial-cluster "
    "1=127.0.0.1:7410:7411,2=127.0.0.1:7420:7421,3=127.0.0.1:7430:7431\n"
    "  Start with TLS and authentication, after kvctl cert create prod 10.0.0.1:\n"
    "    kvd --id 1 --data-dir data --listen 10.0.0.1:7410 --tls prod/node1\n"
    "  Read the settings from a file:\n"
    "    kvd --config /etc/kvd/kvd.conf\n"
    "  Check whether a node is ready:\n"
    "    curl 'http://127.0.0.1:7412/readyz?verbose'\n";

/* The first setting of each topic, and the topic's heading. */
static const struct roff_row topics[] = {
    {"id", "Node and cluster"},
    {"listen", "Network"},
    {"tls", "Security"},
    {"election-timeout-ms", "Raft"},
    {"max-connections", "Limits and timeouts"},
    {"quota-bytes", "Storage"},
    {"keep-damaged-state", "Recovery"},
    {"heartbeat-ms", "Tuning and tests"},
};

/* Flags that a configuration file cannot contain. */
static const struct {
    const char *name, *arg, *help;
} flags[] = {
    {"config", "FILE",
     "read settings from FILE, one \"name = value\" per line; # and ; begin comments; "
     "flags take precedence"},
    {"check", "",
     "check the settings, certificates, data directory, limits, ports, clock and disk "
     "without changing anything; exit with 0, or with the status that a start would "
     "fail with"},
    {"verify", "",
     "read all stored data of a stopped node without changing it, print any damage and "
     "its remedy, and exit: with 0 if there is none, 1 if the node repairs it when "
     "started, 8 if the node must be replaced or a backup restored, or 7 if files are "
     "missing or cannot be checked"},
    {"dump-log", "GROUP",
     "print the Raft log of GROUP (a number, or meta) from the data directory of a "
     "stopped node without changing it, one line per entry with keys but no values, "
     "and exit: with 0, 1 if entries are damaged or unknown, 2 if the node has no such "
     "group, or 7 if the log cannot be read"},
    {"report", "",
     "print a report on the data directory of a stopped node for kvctl rescue, and "
     "exit"},
    {"rescue", "PLAN",
     "apply a plan from kvctl rescue plan to the data directory of a stopped node "
     "after permanent quorum loss, and exit"},
    {"restored", "",
     "declare that the data directory of a stopped node was restored from an older "
     "copy or snapshot, so that revisions and fencing tokens are not reused, and exit"},
    {"trusted", "",
     "let a stopped node with a copied or restored data directory continue without "
     "absent nodes, and exit; that can give up writes and make revisions jump, so "
     "read the advice of kvctl check first"},
    {"clone", "NAME",
     "make the copied data directory of a stopped node part of a separate cluster, "
     "and exit; use the same new NAME on all nodes of the copy"},
    {"standalone", "",
     "confirm that a stopped single node is a separate cluster, although members of "
     "another cluster dial it as one of their nodes, and exit"},
    {"man, --man-conf", "", "print the manual page kvd(8) or kvd.conf(5)"},
    {"help, --version", "", "print this help or the version"},
};

static const struct roff_row statuses[] = {
    {"0", "clean shutdown"},
    {"2", "invalid settings"},
    {"3", "cannot listen on a port"},
    {"7", "data or I/O error"},
    {"8", "damaged data that a restart cannot repair"},
    {"70", "internal error"},
};

static const struct roff_row signals[] = {
    {"SIGTERM, SIGINT",
     "transfer the leadership of this node's groups, then exit; a second signal exits "
     "immediately"},
    {"SIGHUP", "reload the certificates; ignored without --tls"},
};

static const struct roff_row variables[] = {
    {"NOTIFY_SOCKET",
     "the socket on which kvd tells systemd that its ports are open, and reports its "
     "status"},
    {"JOURNAL_STREAM",
     "if it identifies standard error, log lines carry a journald priority and no "
     "timestamp"},
};

static const struct roff_row files[] = {
    {"/etc/kvd/kvd.conf", "the settings of kvd.service"},
    {"/etc/kvd/login/",
     "the credentials of kvd-restart.service, kvd-backup.service and "
     "kvd-backup-follow.service, if the cluster requires authentication"},
    {"/var/lib/kvd/", "the data of kvd.service; kept when the package is purged"},
    {"/var/lib/kvd-backup/", "the backups of kvd-backup.timer"},
    {"/var/lib/kvd-backup-follow/",
     "the continuous backup of kvd-backup-follow.service"},
};

/* Prints the heading of the topic that begins at `key`, if one does. */
static void topic_print(FILE *to, const struct config_key *key, bool is_roff)
{
    for (size_t i = 0; i < KV_ARRAY_COUNT(topics); i++) {
        if (strcmp(topics[i].name, key->name) == 0) {
            fprintf(to, is_roff ? ".SS %s\n" : "\n%s:\n", topics[i].text);
        }
    }
}

/* Prints a flag, and its description wrapped to 80 columns. */
static void entry_print(FILE *to, const char *name, const char *arg, const char *help)
{
    fprintf(to, "  --%s%s%s\n", name, arg[0] != '\0' ? " " : "", arg);
    while (help[0] != '\0') {
        size_t len = strlen(help);
        const char *space = NULL;

        if (len > HELP_COLUMNS) {
            space = memrchr(help, ' ', HELP_COLUMNS);
        }
        if (space != NULL) {
            len = (size_t)(space - help);
        }
        fprintf(to, "        %.*s\n", (int)len, help);
        help += len;
        if (space != NULL) {
            help++; /* The line break replaces the space. */
        }
    }
}

void config_help(FILE *to)
{
    fprintf(to, "kvd - one node of a replicated key-value store\n\nExamples:\n%s",
            examples);
    for (size_t i = 0; i < CONFIG_KEYS_COUNT; i++) {
        topic_print(to, &config_keys[i], false);
        entry_print(to, config_keys[i].name, config_keys[i].arg, config_keys[i].help);
    }
    fputs("\nCommand line only:\n", to);
    for (size_t i = 0; i < KV_ARRAY_COUNT(flags); i++) {
        entry_print(to, flags[i].name, flags[i].arg, flags[i].help);
    }
    fputs("\n" UNITS "\nLogs go to standard error.\n\nExit status:\n", to);
    for (size_t i = 0; i < KV_ARRAY_COUNT(statuses); i++) {
        fprintf(to, "  %-3s %s\n", statuses[i].name, statuses[i].text);
    }
}

void config_man(FILE *to)
{
    roff_head(to, "KVD", 8);
    fputs(
        ".SH NAME\n"
        "kvd \\- one node of a replicated key-value store\n"
        ".SH SYNOPSIS\n"
        ".B kvd\n"
        "[\\fB\\-\\-config\\fR \\fIFILE\\fR] [\\fB\\-\\-\\fISETTING VALUE\\fR]...\n"
        ".SH DESCRIPTION\n"
        "kvd replicates keys and values with Raft, usually on three or five nodes.\n"
        "A write is acknowledged once a majority of its replicas have it on disk.\n"
        "A node listens on three ports: for clients (kvctl, libkv and Redis clients),\n"
        "for the other nodes, and for HTTP (the status page, /readyz and /metrics).\n"
        "It runs in the foreground and logs to standard error.\n" UNITS
        "\n.SH OPTIONS\n",
        to);
    for (size_t i = 0; i < CONFIG_KEYS_COUNT; i++) {
        topic_print(to, &config_keys[i], true);
        roff_item(to, "--", config_keys[i].name, kv_bytes_str(config_keys[i].arg),
                  config_keys[i].help);
    }
    fputs(".SS Command line only\n", to);
    for (size_t i = 0; i < KV_ARRAY_COUNT(flags); i++) {
        roff_item(to, "--", flags[i].name, kv_bytes_str(flags[i].arg), flags[i].help);
    }
    roff_list(to, "SIGNALS", signals, KV_ARRAY_COUNT(signals));
    roff_list(to, "ENVIRONMENT", variables, KV_ARRAY_COUNT(variables));
    roff_list(to, "FILES", files, KV_ARRAY_COUNT(files));
    roff_list(to, "EXIT STATUS", statuses, KV_ARRAY_COUNT(statuses));
    fputs(".SH EXAMPLES\n", to);
    roff_block(to, examples);
    fputs(".SH SEE ALSO\n.BR kvctl (1),\n.BR kvd.conf (5)\n", to);
}

void config_man_file(FILE *to)
{
    roff_head(to, "KVD.CONF", 5);
    fputs(".SH NAME\nkvd.conf \\- the settings of a kvd node\n"
          ".SH SYNOPSIS\n.I /etc/kvd/kvd.conf\n.SH DESCRIPTION\n",
          to);
    roff_line(
        to, "Each line is \"name = value\", where name is a flag of kvd(8).\n"
            "Flags on the command line take precedence over the file.\n"
            "# and ; begin a comment; after a value, they must follow a space.\n"
            "A line whose name is a number adds that node to initial-cluster.\n" UNITS);
    fputs(".PP\n", to);
    roff_line(to, "kvd reads the file at startup. To check it beforehand:");
    fputs(".PP\n", to);
    roff_block(to, "  runuser -u kvd -- kvd --config /etc/kvd/kvd.conf --check\n");
    fputs(".SH SETTINGS\n", to);
    for (size_t i = 0; i < CONFIG_KEYS_COUNT; i++) {
        const struct config_key *key = &config_keys[i];

        topic_print(to, key, true);
        roff_item(to, key->name, " =",
                  kv_bytes_str(key->type == CONFIG_SWITCH ? "true|false" : key->arg),
                  key->help);
    }
    fputs(".SH EXAMPLES\n", to);
    roff_block(to, "# The second of three nodes.\nid = 2\n"
                   "data-dir = /var/lib/kvd/node\ntls = /etc/kvd/tls\n\n"
                   "[initial-cluster]\n1 = 10.0.0.1:7410:7411\n2 = 10.0.0.2:7410:7411\n"
                   "3 = 10.0.0.3:7410:7411\n");
    fputs(".SH SEE ALSO\n.BR kvctl (1),\n.BR kvd (8)\n", to);
}
