/* client/kvctl/completion.c - generates completion scripts for bash, zsh and fish.
 *
 * The scripts contact no cluster and run no program. They complete commands,
 * subcommands, options, enumerated option values and file names.
 */
#include <stdio.h>

#include "client/kvctl/core/out.h"
#include "client/kvctl/help.h"
#include "client/kvctl/kvctl.h"

#define LOWERCASE "abcdefghijklmnopqrstuvwxyz"

static const char *const choices[CTL_OPTIONS_COUNT] = {
    [CTL_OPT_OUTPUT] = "simple json table",
    [CTL_OPT_LEVEL] = "linearizable quorum session stale",
    [CTL_OPT_ROUTING] = "leader endpoints",
    [CTL_OPT_SESSION] = "on off",
    [CTL_OPT_ONLY] = "put del",
};

/* ---- reading the tables ---- */

static const char *joined(struct ctl *ctl, const char *list, const char *word)
{
    return ctl_text(ctl, "%s%s%s", list, list[0] != '\0' ? " " : "", word);
}

/* Returns a command's subcommands, which are the lowercase words of its usage line. */
static const char *words_of(struct ctl *ctl, const struct ctl_command *command)
{
    const char *list = "";

    if (command->run == ctl_help) {
        for (const struct ctl_command *c = ctl_commands; c->name != NULL; c++) {
            list = joined(ctl, list, c->name);
        }
    }
    for (const char *p = command->words; *p != '\0'; p += strspn(p, " []|")) {
        size_t len = strcspn(p, " []|");

        if (len > 0 && *p != '-' && strspn(p, LOWERCASE "-") == len) {
            list = joined(ctl, list, ctl_text(ctl, "%.*s", (int)len, p));
        }
        p += len;
    }
    return list;
}

static bool names_files(const char *usage)
{
    return strstr(usage, "FILE") != NULL || strstr(usage, "DIR") != NULL ||
           strstr(usage, "REPORT") != NULL;
}

static bool takes_file(const struct help_option *o)
{
    return o != NULL && names_files(o->value);
}

/* Returns the first clause of an option's help, which fits in a completion menu. */
static const char *brief_text(struct ctl *ctl, const struct help_option *o)
{
    size_t len = strcspn(o->text, ";");
    const char *aside = memmem(o->text, len, " (", 2);

    if (aside != NULL) {
        len = (size_t)(aside - o->text);
    }
    return ctl_text(ctl, "%.*s", (int)len, o->text);
}

/* Returns an option's long and short form, separated by `between`: "--output|-o". */
static const char *spellings(struct ctl *ctl, int option, char between)
{
    const struct ctl_option_syntax *s = &ctl_option_syntax[option];

    if (s->letter == 0) {
        return ctl_text(ctl, "--%s", s->name);
    }
    return ctl_text(ctl, "--%s%c-%c", s->name, between, s->letter);
}

/* Returns the spellings of all options that take a value. */
static const char *valued(struct ctl *ctl, char between)
{
    const char *list = "";

    for (int i = 0; i < CTL_OPTIONS_COUNT; i++) {
        if (ctl_option_syntax[i].has_value) {
            list = ctl_text(ctl, "%s%c%s", list, between, spellings(ctl, i, between));
        }
    }
    return list[0] != '\0' ? list + 1 : list;
}

/* Prints text in single quotes. Only fish treats a backslash there as an escape. */
static void quoted_print(const char *text, bool is_fish)
{
    putchar('\'');
    for (; *text != '\0'; text++) {
        if (*text == '\'' || (is_fish && *text == '\\')) {
            printf("'\\%c'", *text);
        } else {
            putchar(*text);
        }
    }
    putchar('\'');
}

/* ---- bash and zsh ---- */

/* Prints a `case` that sets $offers and $files for the value of $option. */
static void values_print(struct ctl *ctl)
{
    printf("    case $option in\n");
    for (int i = 0; i < CTL_OPTIONS_COUNT; i++) {
        const char *names = spellings(ctl, i, '|');

        if (choices[i] != NULL) {
            printf("      %s) offers=(%s) ;;\n", names, choices[i]);
        } else if (takes_file(help_option_find(NULL, i))) {
            printf("      %s) files=1 ;;\n", names);
        }
    }
    printf("    esac\n");
}

/* Prints a candidate: "NAME" for bash, "NAME:description" for zsh. */
static void offer_print(struct ctl *ctl, const char *name, const char *text,
                        bool is_zsh)
{
    if (is_zsh) {
        name = ctl_text(ctl, "%s:%s", name, text);
    }
    putchar(' ');
    quoted_print(name, false);
}

static void options_print(struct ctl *ctl, const struct ctl_command *command,
                          bool is_zsh)
{
    for (const struct help_option *o = NULL;
         (o = help_option_next(command, o)) != NULL;) {
        offer_print(ctl, ctl_text(ctl, "--%s", ctl_option_syntax[o->option].name),
                    brief_text(ctl, o), is_zsh);
    }
}

/* Prints the code that bash and zsh share. It computes $offers and $files from $now,
 * the word being completed, and $before, the words between kvctl and $now. */
static void offers_print(struct ctl *ctl, bool is_zsh)
{
    printf("  local word command='' option='' count=0 files=0\n"
           "  local -a offers\n"
           "  for word in \"${before[@]}\"; do\n"
           "    if [[ -n $option ]]; then\n"
           "      option=''\n"
           "      continue\n"
           "    fi\n"
           "    case $word in\n"
           "      --) option=-- files=1; break ;;\n"
           "      %s) option=$word ;;\n"
           "      -?*) ;;\n"
           "      *) command=${command:-$word} count=$((count + 1)) ;;\n"
           "    esac\n"
           "  done\n"
           "  if [[ -n $option ]]; then\n",
           valued(ctl, '|'));
    values_print(ctl);
    printf("  elif [[ $now == -* ]]; then\n    offers=(");
    options_print(ctl, NULL, is_zsh);
    printf(" )\n    case $command in\n");
    for (const struct ctl_command *c = ctl_commands; c->name != NULL; c++) {
        printf("      %s) offers+=(", c->name);
        options_print(ctl, c, is_zsh);
        printf(" ) ;;\n");
    }
    printf("    esac\n  elif ((count == 0)); then\n    offers=(");
    for (const struct ctl_command *c = ctl_commands; c->name != NULL; c++) {
        offer_print(ctl, c->name, c->summary, is_zsh);
    }
    printf(" )\n  else\n    case $command in\n");
    for (const struct ctl_command *c = ctl_commands; c->name != NULL; c++) {
        printf("      %s) offers=(%s) files=%d ;;\n", c->name, words_of(ctl, c),
               names_files(c->words));
    }
    printf("    esac\n    ((count == 1)) || offers=()\n  fi\n");
}

static void bash_print(struct ctl *ctl)
{
    /* Split COMP_LINE ourselves: COMP_WORDS breaks addresses at each colon. */
    printf("# bash completion for kvctl; generated by: kvctl completion bash\n"
           "_kvctl() {\n"
           "  local line=${COMP_LINE:0:COMP_POINT} now=${2-}\n"
           "  local -a before\n"
           "  read -ra before <<< \"${line}x\"\n"
           "  [[ ${before[-1]} != --*=* ]] || "
           "before=(\"${before[@]:0:${#before[@]}-1}\" \"${before[-1]%%%%=*}\" x)\n"
           "  before=(\"${before[@]:1:${#before[@]}-2}\")\n");
    offers_print(ctl, false);
    printf(
        "  COMPREPLY=()\n"
        "  for word in \"${offers[@]}\"; do\n"
        "    [[ $word != \"$now\"* ]] || COMPREPLY+=(\"$word\")\n"
        "  done\n"
        "  if ((files)); then\n"
        "    compopt -o filenames 2> /dev/null\n"
        "    mapfile -t -O \"${#COMPREPLY[@]}\" COMPREPLY < <(compgen -f -- \"$now\")\n"
        "  fi\n"
        "}\n"
        "complete -F _kvctl kvctl\n");
}

static void zsh_print(struct ctl *ctl)
{
    printf("#compdef kvctl\n"
           "# zsh completion for kvctl; generated by: kvctl completion zsh\n"
           "_kvctl() {\n"
           "  local now=${words[CURRENT]} result=1\n"
           "  local -a before\n"
           "  before=(${words[2,CURRENT-1]})\n"
           "  compset -P '--*=' && before+=(${now%%%%=*})\n");
    offers_print(ctl, true);
    printf("  (($#offers)) && _describe kvctl offers && result=0\n"
           "  ((files)) && _files && result=0\n"
           "  return result\n"
           "}\n"
           "if [[ $funcstack[1] == _kvctl ]]; then _kvctl \"$@\"; else compdef "
           "_kvctl kvctl; fi\n");
}

/* ---- fish ---- */

static void fish_options_print(struct ctl *ctl, const char *when,
                               const struct ctl_command *command)
{
    for (const struct help_option *o = NULL;
         (o = help_option_next(command, o)) != NULL;) {
        const struct ctl_option_syntax *s = &ctl_option_syntax[o->option];

        printf("complete -c kvctl%s -l %s", when, s->name);
        if (s->letter != 0) {
            printf(" -s %c", s->letter);
        }
        if (choices[o->option] != NULL) {
            printf(" -a '%s'", choices[o->option]);
        }
        if (takes_file(o)) {
            printf(" -r -F");
        } else if (s->has_value) {
            printf(" -x");
        }
        printf(" -d ");
        quoted_print(brief_text(ctl, o), true);
        putchar('\n');
    }
}

static void fish_print(struct ctl *ctl)
{
    printf("# fish completion for kvctl; generated by: kvctl completion fish\n"
           "# Matches the non-option words so far, each after a space, to a regex.\n"
           "function __kvctl_at\n"
           "    set -l line ''\n"
           "    set -l is_value 0\n"
           "    for word in (commandline -opc)[2..]\n"
           "        if test $is_value = 1\n"
           "            set is_value 0\n"
           "        else if contains -- $word %s\n"
           "            set is_value 1\n"
           "        else if not string match -qr -- '^-.' $word\n"
           "            set line \"$line $word\"\n"
           "        end\n"
           "    end\n"
           "    string match -qr -- \"^$argv[1]\\$\" \"$line\"\n"
           "end\n"
           "complete -c kvctl -f\n",
           valued(ctl, ' '));
    fish_options_print(ctl, "", NULL);
    for (const struct ctl_command *c = ctl_commands; c->name != NULL; c++) {
        const char *when = ctl_text(ctl, " -n '__kvctl_at \" %s( .*)?\"'", c->name);
        const char *words = words_of(ctl, c);

        printf("complete -c kvctl -n '__kvctl_at \"\"' -a %s -d ", c->name);
        quoted_print(c->summary, true);
        putchar('\n');
        if (words[0] != '\0') {
            printf("complete -c kvctl -n '__kvctl_at \" %s\"' -a '%s'\n", c->name,
                   words);
        }
        if (names_files(c->words)) {
            printf("complete -c kvctl%s -F\n", when);
        }
        fish_options_print(ctl, when, c);
    }
}

int ctl_completion(struct ctl *ctl)
{
    const char *shell = ctl->words[0];

    if (strcmp(shell, "bash") == 0) {
        bash_print(ctl);
    } else if (strcmp(shell, "zsh") == 0) {
        zsh_print(ctl);
    } else if (strcmp(shell, "fish") == 0) {
        fish_print(ctl);
    } else {
        return ctl_fail(CTL_USAGE,
                        "unsupported shell \"%s\"; use one of: bash, zsh, fish",
                        ctl_escape(ctl, kv_str(shell)));
    }
    return CTL_OK;
}
