/* Modbus devices on the loopback, which note when requests reach the kernel.
 * Usage: modbus_devices COUNT. Prints their ports in one line. A byte on standard input begins the measurement; the end of the input ends
 * it, and prints the number of requests, and then "DEVICE NANOSECONDS" for the first of them. */

#include <modbus/modbus.h>
#include <netinet/in.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>
#include <time.h>
#include <unistd.h>

/* 200 devices at 10 Hz for 100 s. */
enum { REGISTERS = 100, NOTED_MAX = 200000 };

static struct { int device; long long ns; } noted[NOTED_MAX];
static long requests;

static void watch(int poller, int file) {
    epoll_ctl(poller, EPOLL_CTL_ADD, file, &(struct epoll_event){.events = EPOLLIN, .data.fd = file});
}

static int listen_anywhere(void) {
    struct sockaddr_in address = {.sin_family = AF_INET, .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
    socklen_t length = sizeof address;
    int listener = socket(AF_INET, SOCK_STREAM, 0);
    if (setsockopt(listener, SOL_SOCKET, SO_TIMESTAMPNS, &(int){1}, sizeof(int)) || bind(listener, (void *)&address, length) ||
        listen(listener, 4) || getsockname(listener, (void *)&address, &length)) {
        perror("listening");
        exit(1);
    }
    printf("%d ", ntohs(address.sin_port));
    return listener;
}

static void answer(modbus_t *modbus, modbus_mapping_t *map, int device) {
    uint8_t request[MODBUS_TCP_MAX_ADU_LENGTH];
    struct timespec at = {0};
    _Alignas(struct cmsghdr) char stamp[CMSG_SPACE(sizeof at)];
    struct iovec part = {request, sizeof request};
    struct msghdr message = {.msg_iov = &part, .msg_iovlen = 1, .msg_control = stamp, .msg_controllen = sizeof stamp};
    ssize_t length = recvmsg(device, &message, 0);
    if (length <= 0) {
        close(device);
        return;
    }
    if (CMSG_FIRSTHDR(&message)) memcpy(&at, CMSG_DATA(CMSG_FIRSTHDR(&message)), sizeof at);
    if (requests < NOTED_MAX) {
        noted[requests].device = device;
        noted[requests].ns = at.tv_sec * 1000000000LL + at.tv_nsec;
    }
    requests++;
    /* Real numbers a little above 20, all new at each poll. */
    for (int i = 0; i < REGISTERS; i++) map->tab_registers[i] = i % 2 ? requests + i : 0x41A0;
    modbus_set_socket(modbus, device);
    modbus_reply(modbus, request, length, map);
}

int main(int argc, char **argv) {
    if (argc != 2) return 2;
    modbus_t *modbus = modbus_new_tcp("127.0.0.1", 0);
    modbus_mapping_t *map = modbus_mapping_new(0, 0, REGISTERS, 0);
    int poller = epoll_create1(0), last_listener = 0;
    for (int i = 0; i < atoi(argv[1]); i++) watch(poller, last_listener = listen_anywhere());
    puts("");
    fflush(stdout);
    watch(poller, STDIN_FILENO);
    for (int is_over = 0; !is_over;) {
        struct epoll_event events[256];
        for (int i = 0, count = epoll_wait(poller, events, 256, -1); i < count; i++) {
            int file = events[i].data.fd;
            if (file > last_listener) answer(modbus, map, file);
            else if (file != STDIN_FILENO) watch(poller, accept(file, NULL, NULL));
            else if (read(file, &(char){0}, 1) == 1) requests = 0;
            else is_over = 1;
        }
    }
    printf("%ld\n", requests);
    for (long i = 0; i < requests && i < NOTED_MAX; i++) printf("%d %lld\n", noted[i].device, noted[i].ns);
}
