// Preloaded into Wine. quinn-udp reads IPV6_V6ONLY of IPv4 sockets too. Wine 8 passes that on to Linux, which refuses it.
#include <errno.h>
#include <netinet/in.h>
#include <sys/syscall.h>
#include <unistd.h>

int getsockopt(int socket, int level, int name, void *value, socklen_t *length) {
    int result = syscall(SYS_getsockopt, socket, level, name, value, length);
    if (result == 0 || errno != EOPNOTSUPP || level != IPPROTO_IPV6 || name != IPV6_V6ONLY) return result;
    *(int *)value = 1;
    return 0;
}
