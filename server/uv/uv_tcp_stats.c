/* server/uv/uv_tcp_stats.c - reads TCP_INFO. Only the kernel's header has its newer
 * fields, and that header conflicts with the one that uv.h includes. */
#include "server/uv/uv_tcp_stats.h"

#include <linux/tcp.h>
#include <netinet/in.h>
#include <sys/ioctl.h>
#include <sys/socket.h>

#include "common/base/check.h"

bool uv_tcp_stats_get(int fd, struct env_link_stats *out)
{
    struct tcp_info info = {0}; /* An older kernel fills only the first fields. */
    socklen_t len = sizeof info;
    int unread;

    if (getsockopt(fd, IPPROTO_TCP, TCP_INFO, &info, &len) != 0) {
        return false;
    }
    if (ioctl(fd, FIONREAD, &unread) != 0) {
        return false;
    }
    /* A receiver that delays its ACKs provokes retransmissions, and reports them as
     * duplicates (RFC 2883). */
    *out = (struct env_link_stats){
        .packets = info.tcpi_data_segs_out,
        .retransmits = info.tcpi_total_retrans -
                       KV_MIN(info.tcpi_dsack_dups, info.tcpi_total_retrans),
        .out_of_order = info.tcpi_rcv_ooopack,
        .unread_bytes = (uint32_t)unread,
    };
    return true;
}
