/* A loopback TCP proxy that delays each direction without limiting bandwidth.
 *
 * Usage: delay_proxy PORT ONE_WAY_NANOSECONDS. Prints its own port, and exits when its standard input closes.
 */
#define _GNU_SOURCE
#include <arpa/inet.h>
#include <netinet/tcp.h>
#include <poll.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <time.h>
#include <unistd.h>

#define SECOND_NS 1000000000LL

struct chunk {
    struct chunk *next;
    long long due_ns;
    ssize_t size;
    char data[];
};

struct direction {
    int source, target;
};

static struct sockaddr_in server_address;
static long long delay_ns;

static void require(int condition, const char *action) {
    if (!condition) {
        perror(action);
        exit(1);
    }
}

static long long now_ns(void) {
    struct timespec now;
    clock_gettime(CLOCK_MONOTONIC, &now);
    return now.tv_sec * SECOND_NS + now.tv_nsec;
}

static pthread_t start_thread(void *(*run)(void *), void *argument) {
    pthread_t thread;
    require(pthread_create(&thread, NULL, run, argument) == 0, "pthread_create");
    return thread;
}

/* Send each chunk delay_ns after it arrived, until the source closes. */
static void *forward(void *argument) {
    struct direction *direction = argument;
    struct pollfd source = {.fd = direction->source, .events = POLLIN};
    struct chunk *first = NULL, *last = NULL;
    char buffer[1 << 16];
    setsockopt(direction->target, IPPROTO_TCP, TCP_NODELAY, &(int){1}, sizeof(int));
    while (source.fd >= 0 || first) {
        long long wait_ns = first ? first->due_ns - now_ns() : 0;
        struct timespec timeout = {wait_ns / SECOND_NS, wait_ns % SECOND_NS};
        if (first && wait_ns <= 0) {
            struct chunk *next = first->next;
            if (send(direction->target, first->data, first->size, MSG_NOSIGNAL) < first->size) source.fd = -1;
            free(first);
            first = next;
        } else if (ppoll(&source, 1, first ? &timeout : NULL, NULL) > 0) {
            ssize_t size = read(source.fd, buffer, sizeof buffer);
            if (size <= 0) {
                source.fd = -1;
                continue;
            }
            struct chunk *chunk = malloc(sizeof *chunk + size);
            require(chunk != NULL, "malloc");
            *chunk = (struct chunk){.due_ns = now_ns() + delay_ns, .size = size};
            memcpy(chunk->data, buffer, size);
            *(first ? &last->next : &first) = chunk;
            last = chunk;
        }
    }
    shutdown(direction->target, SHUT_WR);
    return NULL;
}

static void *serve(void *argument) {
    int client = (intptr_t)argument, server = socket(AF_INET, SOCK_STREAM, 0);
    if (connect(server, (struct sockaddr *)&server_address, sizeof server_address) == 0) {
        struct direction requests = {client, server}, responses = {server, client};
        pthread_t thread = start_thread(forward, &requests);
        forward(&responses);
        pthread_join(thread, NULL);
    }
    close(client);
    close(server);
    return NULL;
}

int main(int argc, char **argv) {
    if (argc != 3) return 2;
    struct sockaddr_in address = {.sin_family = AF_INET, .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
    server_address = address;
    server_address.sin_port = htons(atoi(argv[1]));
    delay_ns = atoll(argv[2]);
    prctl(PR_SET_TIMERSLACK, 1); /* by default, Linux may end each wait 50 microseconds late */

    int listener = socket(AF_INET, SOCK_STREAM, 0);
    require(bind(listener, (struct sockaddr *)&address, sizeof address) == 0 && listen(listener, 1024) == 0, "listen");
    getsockname(listener, (struct sockaddr *)&address, &(socklen_t){sizeof address});
    printf("%d\n", ntohs(address.sin_port));
    fflush(stdout);

    struct pollfd inputs[] = {{.fd = STDIN_FILENO, .events = POLLIN}, {.fd = listener, .events = POLLIN}};
    while (poll(inputs, 2, -1) > 0 && !inputs[0].revents) {
        intptr_t client = accept(listener, NULL, NULL);
        require(client >= 0, "accept");
        pthread_detach(start_thread(serve, (void *)client));
    }
    return 0;
}
