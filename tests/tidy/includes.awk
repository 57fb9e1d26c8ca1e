# includes.awk - which file may include which (docs/architecture.md).
# Reads C files, prints "file:line: what is wrong".

# Is `name` one of the words of `list`? A word that ends in / is a prefix.
function listed(name, list,    n, words, i) {
    n = split(list, words, " ")
    for (i = 1; i <= n; i++) {
        if (words[i] ~ /\/$/ ? index(name, words[i]) == 1 : name == words[i]) {
            return 1
        }
    }
    return 0
}

BEGIN {
    raft_public = "raft/raft.h raft/record.h raft/types.h"
    base = "common/base/"
    util = base " common/util/"
    may["common/base"] = base
    may["common"] = "common/"
    may["raft"] = base " raft/"
    may["rpc"] = util " rpc/ " raft_public
    may["storage"] = util " storage/ " raft_public
    may["server"] = "common/ server/ rpc/ storage/store.h storage/state.h " \
                    "storage/failpoint.h storage/suspicion.h storage/store_verify.h " \
                    "storage/log_view.h storage/state_memory.h " raft_public
    may["server/apply"] = util " server/apply/ rpc/ storage/store.h storage/state.h " \
                          raft_public
    may["server/redis/eval"] = util " server/redis/eval/ server/apply/ rpc/ storage/store.h common/tls/secret.h"
    may["client"] = "common/ client/ rpc/"
    may["jepsen"] = "common/ jepsen/ rpc/ client/kv.h client/url.h"
    may["jepsen/remote"] = may["jepsen"] " client/kvctl/core/"

    # A library's header, and the only files that may include it.
    only["xxhash.h"] = "common/base/hash_xxh3.h"
    only["isa-l/crc.h"] = "common/base/crc32c.c"
    only["lmdb.h"] = "storage/ tests/storage/ tests/bench/bench_limits.c"
    only["uv.h"] = "common/io/ server/main.c server/uv/ client/ jepsen/ tests/"
    only["uv/version.h"] = only["uv.h"]
    only["liburing.h"] = "common/io/batch.c tests/common/"
    only["msgpack.h"] = "rpc/ server/ client/ jepsen/ tests/"
    only["openssl"] = "common/tls/ tests/"
    only["lua.h"] = "server/redis/eval/script tests/"
    only["llhttp.h"] = "server/http/ jepsen/http.c jepsen/wire/http.c jepsen/env/cluster_status.c tests/"
    only["jansson.h"] = "server/ client/kvctl/ jepsen/ tests/"
    only["hiredis/hiredis.h"] = "jepsen/redis.c tests/"
    only["editline/readline.h"] = "client/kvctl/"
    only["histedit.h"] = "client/kvctl/"

    # The core sees no clock, no I/O and no allocation: these headers have none.
    pure = "assert.h inttypes.h limits.h stdbool.h stddef.h stdint.h string.h"
}

FNR == 1 {
    directory = FILENAME
    sub(/\/[^\/]*$/, "", directory)
    if (!(directory in may)) {
        sub(/\/.*/, "", directory) # A subdirectory has the rules of its top-level directory.
    }
}

/^[ \t]*#[ \t]*include[ \t]*"/ {
    split($0, part, "\"")
    name = part[2]
    if (name !~ /\// || name ~ /\.\./) {
        print FILENAME ":" FNR ": \"" name "\": write the path from the repository root"
    } else if (directory == "jepsen" && name == "rpc/resp.h") {
        print FILENAME ":" FNR ": jepsen/ uses hiredis, not the server's " name
    } else if (FILENAME ~ /^(client|rpc)\/[^\/]*$/ && name ~ /^(rpc|client)\/.*\//) {
        print FILENAME ":" FNR ": libkv may not include " name
    } else if (directory in may && !listed(name, may[directory])) {
        print FILENAME ":" FNR ": " directory "/ may not include " name
    } else if (FILENAME ~ /^client\/kv\.h$/) {
        print FILENAME ":" FNR ": kv.h is installed alone, it may not include " name
    }
}

/^[ \t]*#[ \t]*include[ \t]*</ {
    split($0, part, /[<>]/)
    name = part[2]
    if (name ~ /^msgpack\//) {
        name = "msgpack.h"
    }
    if (name ~ /^openssl\//) {
        name = "openssl"
    }
    if (name in only) {
        n = split(only[name], words, " ")
        found = 0
        for (i = 1; i <= n; i++) {
            if (index(FILENAME, words[i]) == 1) {
                found = 1
            }
        }
        if (!found) {
            print FILENAME ":" FNR ": " name " belongs to " only[name] " only"
        }
    } else if (directory == "raft" && !listed(name, pure)) {
        print FILENAME ":" FNR ": the core may not include <" name ">"
    }
}
