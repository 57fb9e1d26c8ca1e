/* common/io/std_streams.c - fills the places of closed standard streams. */
#include "common/io/std_streams.h"

#include <fcntl.h>
#include <unistd.h>

bool std_streams_hold(void)
{
    for (int fd = STDIN_FILENO; fd <= STDERR_FILENO; fd++) {
        int held;

        if (fcntl(fd, F_GETFD) != -1) {
            continue;
        }
        held = open("/dev/null", fd == STDIN_FILENO ? O_WRONLY : O_RDONLY);
        if (held < 0) {
            return false;
        }
        if (held > STDERR_FILENO) { /* Another thread has taken the place. */
            (void)close(held);
        }
    }
    return true;
}
