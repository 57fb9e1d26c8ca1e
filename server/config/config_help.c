/* server/config/config_help.c - --help, kvd(8) and kvd.conf(5), from the same
 * tables. */
#include "common/util/roff.h"
#include "server/config/config_keys.h"

static const char examples[] =
    "  A node alone, on 127.0.0.1:7410:\n"
    "    kvd --id 1 --data-dir data\n"
    "  The first of three; start the others with --id 2 and --id 3:\n"
    "    kvd --id 1 --data-dir n1 --initial-cluster "
    "1=127.0.0.1:7410:7411,2=127.0.0.1:7420:7421,3=127.0.0.1:7430:7431\n"
    "  With TLS and logins, after kvctl cert create prod 10.0.0.1:\n"
    "    kvd --id 1 --data-dir data --listen 10.0.0.1:7410 --tls prod/node1\n"
    "  Settings from a file (key = value, the names below):\n"
    "    kvd --config /etc/kvd/kvd.conf\n"
    "  Is it well?\n"
    "    curl 'http://127.0.0.1:7412/readyz?verbose'\n";

/* Flags that are no settings. */
static const struct {
    const char *name, *arg, *help;
} flags[] = {
    {"config", "FILE",
     "lines \"name = value\" with any of these; # and ; begin comments; flags "
     "win over it"},
    {"check", "",
     "look at settings, certificates, data directory, limits, ports, clock and "
     "disk, change nothing, and end with the status that a start would fail with"},
    {"back-to-0.1", "",
     "make the data directory readable for kvd 0.1.0 again, and end"},
    {"report", "",
     "print what the data directory of a stopped node holds, for kvctl rescue"},
    {"rescue", "PLAN", "let it go on as kvctl rescue plan has planned, and end"},
    {"man, --man-conf", "", "print the manual pages kvd(8), kvd.conf(5)"},
    {"help, --version", "", "print the settings, the version"},
};

static const struct roff_row statuses[] = {
    {"0", "stopped when asked to"}, {"2", "wrong settings"},
    {"3", "cannot listen"},         {"7", "data or I/O error"},
    {"70", "a broken invariant"},
};

static const struct roff_row signals[] = {
    {"SIGTERM, SIGINT",
     "hands the groups that it leads to others, and stops; a second one ends it "
     "at once"},
    {"SIGHUP", "with --tls: reads the certificates again; otherwise ignored"},
};

static const struct roff_row variables[] = {
    {"NOTIFY_SOCKET",
     "systemd hears there that the ports are open, and how the node stands"},
    {"JOURNAL_STREAM",
     "if it names standard error, log lines have a level for the journal, and no time"},
};

static const struct roff_row files[] = {
    {"/etc/kvd/kvd.conf", "the settings of kvd.service"},
    {"/etc/kvd/login/",
     "on a secured cluster: as whom kvd-restart.service and kvd-backup.service come"},
    {"/var/lib/kvd/", "its data; stays when the package is purged"},
    {"/var/lib/kvd-backup/", "the backups of kvd-backup.timer"},
};

void config_help(FILE *to)
{
    fprintf(
        to,
        "kvd - one node of a replicated key-value store\n\nExamples:\n%s\nSettings:\n",
        examples);
    for (size_t i = 0; i < CONFIG_KEYS_COUNT; i++) {
        fprintf(to, "  --%s %s\n        %s\n", config_keys[i].name, config_keys[i].arg,
                config_keys[i].help);
    }
    for (size_t i = 0; i < KV_ARRAY_COUNT(flags); i++) {
        fprintf(to, "  --%s%s%s\n        %s\n", flags[i].name,
                flags[i].arg[0] != '\0' ? " " : "", flags[i].arg, flags[i].help);
    }
    fputs("\nExit status:", to);
    for (size_t i = 0; i < KV_ARRAY_COUNT(statuses); i++) {
        fprintf(to, "%s%s %s",
                i == 0   ? " "
                : i == 3 ? ";\n"
                         : "; ",
                statuses[i].name, statuses[i].text);
    }
    fputs(". Logs go to standard error.\n", to);
}

void config_man(FILE *to)
{
    roff_head(to, "KVD", 8);
    fputs(".SH NAME\nkvd \\- one node of a replicated key-value store\n"
          ".SH SYNOPSIS\n.B kvd\n[\\fB\\-\\-config\\fR \\fIFILE\\fR] "
          "[\\fB\\-\\-\\fISETTING VALUE\\fR]...\n"
          ".SH DESCRIPTION\n"
          "kvd keeps keys and values on three or five nodes, or on one alone.\n"
          "A write is acknowledged once a majority of its replicas hold it on disk.\n"
          "A node has three ports: for clients (kvctl, libkv, any client of Redis),\n"
          "for the other nodes, and for HTTP (a page, /readyz, /metrics).\n"
          "It stays in the foreground and logs to standard error.\n"
          ".SH OPTIONS\n",
          to);
    for (size_t i = 0; i < CONFIG_KEYS_COUNT; i++) {
        roff_item(to, "--", config_keys[i].name, kv_bytes_str(config_keys[i].arg),
                  config_keys[i].help);
    }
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
        to,
        "Each line is \"name = value\", with the name of a flag of kvd(8); "
        "flags win over\n"
        "the file. # and ; begin comments, behind a value only after a blank. A line\n"
        "whose name is a number is a node of initial-cluster. Sizes may be "
        "written like\n"
        "64M or 1GiB, times like 500ms or 10m.");
    fputs(".PP\n", to);
    roff_line(to, "The file is read when the node starts. To see whether it would:");
    fputs(".PP\n", to);
    roff_block(to, "  runuser -u kvd -- kvd --config /etc/kvd/kvd.conf --check\n");
    fputs(".SH SETTINGS\n", to);
    for (size_t i = 0; i < CONFIG_KEYS_COUNT; i++) {
        const struct config_key *key = &config_keys[i];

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
