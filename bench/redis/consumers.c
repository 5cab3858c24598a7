/* Consumers of one group, for the benchmark: each reads one entry with XREADGROUP and then acknowledges it with XACK.
 *
 * redis-benchmark cannot do this, because the second request depends on the reply to the first.
 *
 *     redis_consumers PORT CONNECTIONS ENTRIES        prints the requests per second
 *
 * The stream `events` must have the group `workers`, and at least ENTRIES new entries of two fields each.
 */
#include <arpa/inet.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>
#include <time.h>
#include <unistd.h>

constexpr int ENTRY_LINES = 17; /* in the reply to XREADGROUP */

struct consumer {
    int socket, received;
    bool acknowledging;
    char reply[512];
};

static void require(bool condition, const char *otherwise) {
    if (condition) return;
    fprintf(stderr, "redis_consumers: %s\n", otherwise);
    exit(1);
}

/* Send XACK for `id`, or XREADGROUP if `id` is NULL. */
static void ask(struct consumer *consumer, const char *id) {
    char request[256];
    int size = id ? sprintf(request, "*4\r\n$4\r\nXACK\r\n$6\r\nevents\r\n$7\r\nworkers\r\n$%zu\r\n%s\r\n", strlen(id), id)
                  : sprintf(request, "*9\r\n$10\r\nXREADGROUP\r\n$5\r\nGROUP\r\n$7\r\nworkers\r\n$5\r\n%05d\r\n"
                                     "$5\r\nCOUNT\r\n$1\r\n1\r\n$7\r\nSTREAMS\r\n$6\r\nevents\r\n$1\r\n>\r\n", consumer->socket);
    require(write(consumer->socket, request, size) == size, "cannot send");
    consumer->received = 0;
    consumer->acknowledging = id != NULL;
}

/* Read what has arrived, and return whether the reply is complete.  An error or nil has one line. */
static bool receive(struct consumer *consumer) {
    int size = read(consumer->socket, consumer->reply + consumer->received, sizeof consumer->reply - 1 - consumer->received);
    require(size > 0, "the connection has ended");
    consumer->received += size;
    consumer->reply[consumer->received] = 0;
    int lines = 0;
    for (char *at = consumer->reply; *at; at++) lines += *at == '\n';
    return lines >= (strncmp(consumer->reply, "*1", 2) == 0 ? ENTRY_LINES : 1);
}

static double now_s(void) {
    struct timespec now;
    clock_gettime(CLOCK_MONOTONIC, &now);
    return now.tv_sec + now.tv_nsec / 1e9;
}

int main(int count, char **arguments) {
    require(count == 4, "usage: PORT CONNECTIONS ENTRIES");
    struct sockaddr_in address = {AF_INET, htons(atoi(arguments[1])), {htonl(INADDR_LOOPBACK)}};
    int connections = atoi(arguments[2]), entries = atoi(arguments[3]), poller = epoll_create1(0), requested = 0, done = 0;
    struct consumer *consumers = calloc(connections, sizeof *consumers);
    for (struct consumer *consumer = consumers; consumer < consumers + connections; consumer++) {
        consumer->socket = socket(AF_INET, SOCK_STREAM, 0);
        require(connect(consumer->socket, (struct sockaddr *)&address, sizeof address) == 0, "cannot connect");
        epoll_ctl(poller, EPOLL_CTL_ADD, consumer->socket, &(struct epoll_event){EPOLLIN, {.ptr = consumer}});
    }

    double started_s = now_s();
    while (requested < connections && requested < entries) ask(&consumers[requested++], NULL);
    while (done < entries) {
        struct epoll_event events[64];
        int ready = epoll_wait(poller, events, 64, -1);
        for (int index = 0; index < ready; index++) {
            struct consumer *consumer = events[index].data.ptr;
            char id[48];
            if (!receive(consumer)) continue;
            if (consumer->acknowledging) {
                require(strcmp(consumer->reply, ":1\r\n") == 0, consumer->reply);
                done++;
                if (requested++ < entries) ask(consumer, NULL);
            } else {
                require(sscanf(consumer->reply, "*1 *2 $6 events *1 *2 $%*d %47s", id) == 1, consumer->reply);
                ask(consumer, id);
            }
        }
    }
    printf("%.0f\n", 2 * entries / (now_s() - started_s));
    return 0;
}
