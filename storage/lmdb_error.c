/* storage/lmdb_error.c - translates the error codes of LMDB. */
#include <errno.h>

#include "common/base/err.h"
#include "storage/file.h"
#include "storage/lmdb_env.h"

int lmdb_error(int rc)
{
    if (rc >= KV_ERR_FIRST && rc <= KV_ERR_LAST) {
        return rc;
    }
    switch (rc) {
    case 0:
        return 0;
    case MDB_NOTFOUND:
        return KV_ENOTFOUND;
    case MDB_MAP_FULL:
    case ENOSPC:
    case EDQUOT:
        return KV_ENOSPACE;
    case MDB_CORRUPTED:
    case MDB_PAGE_NOTFOUND:
    case MDB_INVALID:
    case MDB_PAGE_FULL:
    case MDB_CURSOR_FULL: /* Branch pages form a cycle. */
    case MDB_BAD_TXN:     /* LMDB keeps a damaged root to itself until the next call. */
        return KV_EDAMAGED;
    case MDB_VERSION_MISMATCH:
    case MDB_INCOMPATIBLE:
        return KV_EFORMAT;
    case ENOMEM:
        return KV_ENOMEM;
    default:
        if (rc > 0) { /* LMDB's own codes are negative; the others are errno values. */
            return file_error(rc);
        }
        return KV_EIO;
    }
}
