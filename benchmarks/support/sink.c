/* A webhook receiver that costs as little as one can: one thread, epoll, keep-alive, pipelining.
 *
 *   sink            listens on a free loopback port, prints it, and leaves when its standard input ends
 *   sink LOG        the same on every loopback address, each of which stands for one customer's endpoint
 *
 * Every request is answered with 200 once its head and its Content-Length body have arrived whole. The body is
 * counted, not kept. GET answers with the number of POSTs so far, so that a benchmark can check that what it
 * calls delivered was received.
 *
 * LOG is a file that holds a struct log, shared with the benchmark. Each complete, signed POST is recorded in it. An
 * endpoint whose address is a multiple of hang_every reads the request and never responds.
 */
#define _GNU_SOURCE
#include <arpa/inet.h>
#include <errno.h>
#include <fcntl.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <signal.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>
#include <sys/epoll.h>
#include <sys/mman.h>
#include <sys/resource.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

enum { HEAD_MAX = 16384, READ_MAX = 262144, OUT_MAX = 65536, MAX_FD = 65536, EVENTS = 512 };

struct connection {
    size_t head_len;   /* bytes of an unfinished head, in head */
    size_t body_left;  /* bytes of the current body that have not come yet */
    int in_body;
    int is_get;
    uint32_t address;  /* that the client connected to */
    uint64_t message;  /* hash of the current request's webhook-id, or 0 if it is not signed */
    char head[HEAD_MAX];
};

struct arrival {
    uint64_t monotonic_ns, address, message;
};

struct log {
    volatile uint64_t count, hang_every;
    struct arrival arrivals[];
};

static struct connection *connections[MAX_FD];
static char input[READ_MAX];
static char output[OUT_MAX];
static size_t output_len;
static unsigned long posts;
static struct log *shared_log;
static size_t log_capacity;

static const char OK[] = "HTTP/1.1 200 OK\r\nContent-Type: text/plain\r\nContent-Length: 2\r\n\r\nok";

static void drop(int fd) {
    free(connections[fd]);
    connections[fd] = NULL;
    close(fd);
}

/* The value of a header in a head that is terminated by NUL, or NULL. The name includes its colon. */
static const char *header(const char *head, const char *name) {
    const char *line = head;
    while ((line = strstr(line, "\r\n")) != NULL) {
        line += 2;
        if (strncasecmp(line, name, strlen(name)) == 0) return line + strlen(name);
    }
    return NULL;
}

/* The length that a head promises; no chunked bodies here. */
static size_t content_length(const char *head) {
    const char *value = header(head, "content-length:");
    return value == NULL ? 0 : strtoul(value, NULL, 10);
}

/* The FNV-1a hash of a signed request's webhook-id, or 0. */
static uint64_t message_hash(const char *head) {
    const char *id = header(head, "webhook-id:");
    uint64_t hash = 14695981039346656037u;
    if (id == NULL || header(head, "webhook-signature:") == NULL) return 0;
    for (; *id != '\r'; id++) hash = (hash ^ (unsigned char)*id) * 1099511628211u;
    return hash;
}

/* Record a request in the log, and return whether its endpoint hangs. */
static int record(const struct connection *c) {
    struct timespec now;
    uint64_t count = shared_log->count, hang_every = shared_log->hang_every;
    clock_gettime(CLOCK_MONOTONIC, &now);
    if (count < log_capacity) {
        uint64_t ns = (uint64_t)now.tv_sec * 1000000000 + (uint64_t)now.tv_nsec;
        shared_log->arrivals[count] = (struct arrival){ns, c->address, c->message};
        __atomic_store_n(&shared_log->count, count + 1, __ATOMIC_RELEASE);
    }
    return hang_every != 0 && c->address % hang_every == 0;
}

static int answer(struct connection *c) {
    char counted[160];
    const char *text = OK;
    size_t len = sizeof OK - 1;
    if (c->is_get) {
        char number[24];
        int digits = snprintf(number, sizeof number, "%lu", posts);
        len = (size_t)snprintf(counted, sizeof counted, "HTTP/1.1 200 OK\r\nContent-Length: %d\r\n\r\n%s", digits, number);
        text = counted;
    } else {
        posts++;
        if (c->message != 0 && record(c)) len = 0;
    }
    if (output_len + len > OUT_MAX) return -1; /* more pipelined requests than anyone here sends */
    memcpy(output + output_len, text, len);
    output_len += len;
    c->in_body = 0;
    c->head_len = 0;
    return 0;
}

/* Feed bytes that have arrived; -1 ends the connection. */
static int feed(struct connection *c, const char *data, size_t len) {
    while (len > 0 || (c->in_body && c->body_left == 0)) {
        if (c->in_body) {
            size_t part = len < c->body_left ? len : c->body_left;
            data += part;
            len -= part;
            c->body_left -= part;
            if (c->body_left > 0) return 0;
            if (answer(c) < 0) return -1;
            continue;
        }
        size_t room = HEAD_MAX - 1 - c->head_len;
        size_t part = len < room ? len : room;
        if (part == 0) return -1;
        size_t before = c->head_len;
        memcpy(c->head + before, data, part);
        c->head_len += part;
        size_t from = before > 3 ? before - 3 : 0;
        char *end = memmem(c->head + from, c->head_len - from, "\r\n\r\n", 4);
        if (end == NULL) {
            data += part;
            len -= part;
            continue;
        }
        size_t head_size = (size_t)(end - c->head) + 4;
        size_t used = head_size - before;
        end[2] = '\0';
        c->is_get = strncmp(c->head, "GET ", 4) == 0;
        c->body_left = content_length(c->head);
        c->message = shared_log == NULL ? 0 : message_hash(c->head);
        c->in_body = 1;
        data += used;
        len -= used;
    }
    return 0;
}

static void serve(int fd) {
    struct connection *c = connections[fd];
    ssize_t got = read(fd, input, sizeof input);
    if (got < 0 && (errno == EAGAIN || errno == EINTR)) return;
    output_len = 0;
    if (got <= 0 || feed(c, input, (size_t)got) < 0) {
        drop(fd);
        return;
    }
    /* Answers are small and the peer reads them: a short write means that it does not. */
    if (output_len > 0 && write(fd, output, output_len) != (ssize_t)output_len) drop(fd);
}

static void greet(int listener, int poll_fd) {
    int fd, one = 1;
    while ((fd = accept4(listener, NULL, NULL, SOCK_NONBLOCK | SOCK_CLOEXEC)) >= 0) {
        struct epoll_event event = {.events = EPOLLIN, .data.fd = fd};
        if (fd >= MAX_FD || (connections[fd] = calloc(1, sizeof(struct connection))) == NULL) {
            close(fd);
            continue;
        }
        struct sockaddr_in local;
        socklen_t size = sizeof local;
        if (getsockname(fd, (struct sockaddr *)&local, &size) == 0) connections[fd]->address = ntohl(local.sin_addr.s_addr);
        setsockopt(fd, IPPROTO_TCP, TCP_NODELAY, &one, sizeof one);
        epoll_ctl(poll_fd, EPOLL_CTL_ADD, fd, &event);
    }
}

/* Map the log, allow a connection per endpoint, and restrict the listener to the loopback interface. */
static int serve_endpoints(int listener, const char *path) {
    struct stat file;
    struct rlimit files;
    int fd = open(path, O_RDWR);
    if (fd < 0 || fstat(fd, &file) < 0 || getrlimit(RLIMIT_NOFILE, &files) < 0) return -1;
    shared_log = mmap(NULL, (size_t)file.st_size, PROT_READ | PROT_WRITE, MAP_SHARED, fd, 0);
    log_capacity = ((size_t)file.st_size - sizeof(struct log)) / sizeof(struct arrival);
    files.rlim_cur = files.rlim_max;
    if (shared_log == MAP_FAILED || setrlimit(RLIMIT_NOFILE, &files) < 0) return -1;
    return setsockopt(listener, SOL_SOCKET, SO_BINDTODEVICE, "lo", sizeof "lo");
}

int main(int argc, char **argv) {
    struct sockaddr_in address = {.sin_family = AF_INET, .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
    socklen_t size = sizeof address;
    struct epoll_event events[EVENTS];
    signal(SIGPIPE, SIG_IGN);
    int listener = socket(AF_INET, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
    int poll_fd = epoll_create1(EPOLL_CLOEXEC);
    if (argc > 1) {
        if (serve_endpoints(listener, argv[1]) < 0) {
            perror("sink");
            return 1;
        }
        address.sin_addr.s_addr = htonl(INADDR_ANY);
    }
    if (listener < 0 || poll_fd < 0 || bind(listener, (struct sockaddr *)&address, size) < 0 ||
        listen(listener, SOMAXCONN) < 0 || getsockname(listener, (struct sockaddr *)&address, &size) < 0) {
        perror("sink");
        return 1;
    }
    struct epoll_event event = {.events = EPOLLIN, .data.fd = listener};
    epoll_ctl(poll_fd, EPOLL_CTL_ADD, listener, &event);
    event.data.fd = STDIN_FILENO;
    if (epoll_ctl(poll_fd, EPOLL_CTL_ADD, STDIN_FILENO, &event) < 0) {
        perror("sink: standard input must be a pipe");
        return 1;
    }
    printf("%d\n", ntohs(address.sin_port));
    fflush(stdout);
    for (;;) {
        int ready = epoll_wait(poll_fd, events, EVENTS, -1);
        for (int i = 0; i < ready; i++) {
            int fd = events[i].data.fd;
            if (fd == listener) {
                greet(listener, poll_fd);
            } else if (fd == STDIN_FILENO) {
                char byte;
                if (read(STDIN_FILENO, &byte, 1) <= 0) return 0; /* whoever started us is gone */
            } else if (connections[fd] != NULL) {
                serve(fd);
            }
        }
    }
}
