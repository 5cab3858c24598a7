/* rabbit_driver: loads an AMQP 0-9-1 broker and takes as little as possible of the machine for itself.

   A client library takes ten to fifty microseconds for a message, and on two cores what it takes the broker lacks.  Here
   each message is made once, as the three frames that travel, and is copied into the output as often as it is sent:

       | Basic.Publish | content header | body: the time in its first 8 bytes |

   What comes back is read in full.  Deliveries are counted by their bodies, confirms by the tags that they settle.

       rabbit_driver flow    --port 5672 --publishers 1 --consumers 1 --queues 1 --size 100 --seconds 3
       rabbit_driver connect --port 5672 --publishers 8 --seconds 3       connections opened and closed, by 8 at once

   flow      Publishers send as fast as they may.  Two limits hold them: `--window` publishes that are not confirmed (0: no
             confirms), and `--flight` messages that are not delivered, so that a queue stays short while both ends are busy.
             With `--rate` they send so many a second, evenly, and the times from publish to delivery are what counts.
             With `--count` it ends after so many messages, sent or, without publishers, received.
   queues    Consumers share q0, q1, ... evenly.  `--fan` says how many queues take each message.
   keys      `--key` is a routing key; a %d in it stands for 0 to `--keys` - 1, in turn.

   The result is one line of JSON.  */

#define _GNU_SOURCE
#include <arpa/inet.h>
#include <errno.h>
#include <fcntl.h>
#include <getopt.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <poll.h>
#include <signal.h>
#include <stdarg.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <sys/socket.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

enum { CONNECTIONS_MAX = 64, READ_SIZE = 1 << 18, WRITE_SIZE = 1 << 16, FRAME_MAX = 131072, TAGS = 1 << 20 };
constexpr int64_t SECOND = 1000000000;
constexpr int64_t TIMEOUT = 20 * SECOND; /* for what is still on its way when the time is over */

static struct {
    int port, publishers, consumers, queues, fan, keys, size, window, prefetch;
    bool persistent, ack;
    int64_t flight, count;
    double seconds, rate;
    const char *exchange, *key;
} options = {.publishers = 0, .consumers = 0, .queues = 1, .fan = 1, .keys = 1, .size = 100, .flight = 5000,
             .seconds = 3, .exchange = "", .key = "q0"};

typedef struct {
    int fd;
    bool publishes;
    uint8_t *in;
    size_t held, in_capacity;
    uint8_t *out;
    size_t begun, filled, out_capacity;
    uint64_t body_left;      /* of the content that is coming in */
    bool is_delivery;        /* the method before it */
    uint64_t delivery_tag;
    uint64_t published, lowest; /* tags given; the lowest tag that is not confirmed */
    int64_t unconfirmed;
    bool *settled;           /* a ring: whether a tag was confirmed before a lower one */
    int64_t next_at;
} Connection;

static Connection connections[CONNECTIONS_MAX];
static int connection_count;
static uint8_t *templates;   /* one message for each key, in a row */
static size_t *template_starts, *template_stamps;
static int64_t published, confirmed, refused, delivered;
static int64_t asked_at, last_at; /* when the first Basic.Consume was sent; when the last delivery came */
static float *latencies_us;
static size_t latency_count, latency_capacity;

[[noreturn]] static void die(const char *text, ...) {
    va_list values;
    va_start(values);
    vfprintf(stderr, text, values);
    fputc('\n', stderr);
    exit(1);
}

static int64_t now_ns(void) {
    struct timespec now;
    clock_gettime(CLOCK_MONOTONIC, &now);
    return now.tv_sec * SECOND + now.tv_nsec;
}

static uint64_t get(const uint8_t *at, int size) {
    uint64_t value = 0;
    while (size--) value = value << 8 | *at++;
    return value;
}

static uint8_t *put(uint8_t *at, uint64_t value, int size) {
    for (int i = size - 1; i >= 0; i--, value >>= 8) at[i] = (uint8_t)value;
    return at + size;
}

static uint8_t *put_text(uint8_t *at, const char *text, int length_size) {
    size_t size = strlen(text);
    at = put(at, size, length_size);
    memcpy(at, text, size);
    return at + size;
}

/* A frame begins here; `end_frame` fills in its size. */
static uint8_t *begin_frame(uint8_t *at, int kind, int channel) {
    return put(put(put(at, kind, 1), channel, 2), 0, 4);
}

static uint8_t *begin_method(uint8_t *at, int channel, int class_id, int method_id) {
    return put(put(begin_frame(at, 1, channel), class_id, 2), method_id, 2);
}

static uint8_t *end_frame(uint8_t *start, uint8_t *end) {
    put(start + 3, end - start - 7, 4);
    return put(end, 0xCE, 1);
}

/* ---- the beginning of a connection: one request, one reply ---- */

static void send_all(int fd, const uint8_t *data, size_t size) {
    while (size) {
        ssize_t written = write(fd, data, size);
        if (written <= 0) die("the broker closed a connection: %s", strerror(errno));
        data += written, size -= written;
    }
}

static void receive_all(int fd, uint8_t *data, size_t size) {
    while (size) {
        ssize_t got = read(fd, data, size);
        if (got <= 0) die("the broker closed a connection: %s", got ? strerror(errno) : "no reason given");
        data += got, size -= got;
    }
}

/* Read one method frame, and be sure that it is the expected one. */
static void expect(int fd, int class_id, int method_id) {
    uint8_t head[7], payload[FRAME_MAX];
    receive_all(fd, head, 7);
    size_t size = get(head + 3, 4);
    if (size + 1 > sizeof payload) die("a frame of %zu bytes", size);
    receive_all(fd, payload, size + 1);
    if (get(payload, 2) != (uint64_t)class_id || get(payload + 2, 2) != (uint64_t)method_id)
        die("%d.%d expected, %d.%d came: %.*s", class_id, method_id, (int)get(payload, 2), (int)get(payload + 2, 2),
            size > 7 ? payload[6] : 0, payload + 7);
}

static int dial(void) {
    struct sockaddr_in address = {.sin_family = AF_INET, .sin_port = htons(options.port)};
    address.sin_addr.s_addr = htonl(INADDR_LOOPBACK);
    int fd = socket(AF_INET, SOCK_STREAM, 0), on = 1;
    if (connect(fd, (struct sockaddr *)&address, sizeof address)) die("port %d: %s", options.port, strerror(errno));
    setsockopt(fd, IPPROTO_TCP, TCP_NODELAY, &on, sizeof on);

    uint8_t out[512], *at;
    send_all(fd, (const uint8_t *)"AMQP\0\0\x09\x01", 8);
    expect(fd, 10, 10);
    at = put(begin_method(out, 0, 10, 11), 0, 4); /* no client properties */
    at = put(put_text(at, "PLAIN", 1), 12, 4);
    memcpy(at, "\0guest\0guest", 12);
    send_all(fd, out, end_frame(out, put_text(at + 12, "en_US", 1)) - out);
    expect(fd, 10, 30);
    at = end_frame(out, put(put(put(begin_method(out, 0, 10, 31), 2047, 2), FRAME_MAX, 4), 0, 2));
    uint8_t *open = at;
    at = end_frame(open, put(put_text(begin_method(open, 0, 10, 40), "/", 1), 0, 2));
    send_all(fd, out, at - out);
    expect(fd, 10, 41);
    send_all(fd, out, end_frame(out, put(begin_method(out, 1, 20, 10), 0, 1)) - out);
    expect(fd, 20, 11);
    return fd;
}

/* ---- messages ---- */

static void make_templates(void) {
    size_t each = options.size + 700;
    templates = malloc(each * options.keys + options.size / 1000);
    template_starts = calloc(options.keys + 1, sizeof *template_starts);
    template_stamps = calloc(options.keys, sizeof *template_stamps);
    uint8_t *at = templates;
    for (int key = 0; key < options.keys; key++) {
        char text[256];
        snprintf(text, sizeof text, options.key, key);
        template_starts[key] = at - templates;
        at = end_frame(at, put(put_text(put_text(put(begin_method(at, 1, 60, 40), 0, 2), options.exchange, 1), text, 1), 0, 1));
        uint8_t *header = at;
        at = put(put(put(put(begin_frame(at, 2, 1), 60, 2), 0, 2), options.size, 8), options.persistent ? 1 << 12 : 0, 2);
        at = end_frame(header, options.persistent ? put(at, 2, 1) : at);
        template_stamps[key] = at + 7 - templates;
        for (int left = options.size; left > 0;) {
            int size = left < FRAME_MAX - 8 ? left : FRAME_MAX - 8;
            uint8_t *body = at;
            at = begin_frame(at, 3, 1);
            memset(at, 'x', size);
            at = end_frame(body, at + size);
            left -= size;
        }
    }
    template_starts[options.keys] = at - templates;
}

static uint8_t *room(Connection *connection, size_t size) {
    if (connection->begun == connection->filled) connection->begun = connection->filled = 0;
    if (connection->filled + size > connection->out_capacity) {
        connection->out_capacity = 2 * (connection->filled + size);
        connection->out = realloc(connection->out, connection->out_capacity);
    }
    return connection->out + connection->filled;
}

static void flush(Connection *connection) {
    while (connection->begun < connection->filled) {
        ssize_t written = write(connection->fd, connection->out + connection->begun, connection->filled - connection->begun);
        if (written < 0 && errno == EAGAIN) return;
        if (written <= 0) die("the broker closed a publisher's connection: %s", strerror(errno));
        connection->begun += written;
    }
}

static bool may_publish(const Connection *connection) {
    return (!options.count || published < options.count) && (!options.window || connection->unconfirmed < options.window) &&
           (!options.consumers || published * options.fan - delivered < options.flight);
}

static void publish(Connection *connection, int64_t now) {
    while (connection->filled - connection->begun < WRITE_SIZE && may_publish(connection)) {
        if (options.rate > 0) {
            if (now < connection->next_at) break;
            connection->next_at += (int64_t)(SECOND * options.publishers / options.rate);
        }
        int key = published % options.keys;
        size_t start = template_starts[key], size = template_starts[key + 1] - start;
        uint8_t *at = room(connection, size);
        memcpy(at, templates + start, size);
        if (options.size >= 8) put(at + template_stamps[key] - start, now, 8);
        connection->filled += size;
        connection->published++;
        published++;
        if (options.window) connection->unconfirmed++;
    }
    flush(connection);
}

static void count_confirm(Connection *connection, uint64_t tag, bool multiple, int64_t *kind) {
    if (tag > connection->published) die("a confirm for %llu, which was not published", (unsigned long long)tag);
    for (uint64_t each = multiple ? connection->lowest : tag; each <= tag; each++) {
        bool *settled = connection->settled + each % TAGS;
        if (*settled) continue;
        *settled = true;
        connection->unconfirmed--;
        ++*kind;
    }
    while (connection->lowest <= connection->published && connection->settled[connection->lowest % TAGS])
        connection->settled[connection->lowest++ % TAGS] = false;
}

static void count_delivery(Connection *connection, int64_t now) {
    delivered++;
    last_at = now;
    if (options.ack) {
        uint8_t *at = room(connection, 21);
        connection->filled += end_frame(at, put(put(begin_method(at, 1, 60, 80), connection->delivery_tag, 8), 0, 1)) - at;
    }
}

static void note_latency(int64_t ns) {
    if (latency_count == latency_capacity)
        latencies_us = realloc(latencies_us, (latency_capacity = 2 * latency_capacity + 4096) * sizeof(float));
    latencies_us[latency_count++] = (float)ns / 1000;
}

/* One whole frame.  The broker is trusted to keep the frames of a content together, as there is one channel. */
static void take_frame(Connection *connection, const uint8_t *frame, size_t size, int64_t now) {
    const uint8_t *payload = frame + 7;
    if (payload[size] != 0xCE) die("a frame without its end");
    if (frame[0] == 1) {
        int method = (int)get(payload, 4);
        if (method == (60 << 16 | 60)) {
            connection->is_delivery = true;
            connection->delivery_tag = get(payload + 5 + payload[4], 8);
        } else if (method == (60 << 16 | 80)) {
            count_confirm(connection, get(payload + 4, 8), payload[12] & 1, &confirmed);
        } else if (method == (60 << 16 | 120)) {
            count_confirm(connection, get(payload + 4, 8), payload[12] & 1, &refused);
        } else if (method == (10 << 16 | 50) || method == (20 << 16 | 40)) {
            die("the broker closed: %.*s", payload[6], payload + 7);
        }
    } else if (frame[0] == 2) {
        connection->body_left = get(payload + 4, 8);
        if (!connection->body_left) count_delivery(connection, now);
    } else if (frame[0] == 3) {
        if (options.rate > 0 && size >= 8) note_latency(now - (int64_t)get(payload, 8));
        connection->body_left -= size;
        if (!connection->body_left) count_delivery(connection, now);
    }
}

static void receive(Connection *connection) {
    if (connection->in_capacity - connection->held < READ_SIZE)
        connection->in = realloc(connection->in, connection->in_capacity += READ_SIZE);
    ssize_t got = read(connection->fd, connection->in + connection->held, connection->in_capacity - connection->held);
    if (got < 0 && errno == EAGAIN) return;
    if (got <= 0) die("the broker closed a connection: %s", got ? strerror(errno) : "no reason given");
    int64_t now = now_ns();
    uint8_t *at = connection->in, *end = at + connection->held + got;
    while (end - at >= 8) {
        size_t size = get(at + 3, 4);
        if ((size_t)(end - at) < size + 8) break;
        take_frame(connection, at, size, now);
        at += size + 8;
    }
    connection->held = end - at;
    memmove(connection->in, at, connection->held);
    flush(connection);
}

/* ---- the run ---- */

static void open_connections(void) {
    uint8_t out[512];
    for (int i = 0; i < options.publishers + options.consumers; i++) {
        Connection *connection = &connections[connection_count++];
        int fd = connection->fd = dial();
        connection->publishes = i < options.publishers;
        connection->lowest = 1;
        connection->settled = calloc(TAGS, sizeof(bool));
        if (connection->publishes && options.window) {
            send_all(fd, out, end_frame(out, put(begin_method(out, 1, 85, 10), 0, 1)) - out);
            expect(fd, 85, 11);
        }
        if (!connection->publishes && options.prefetch) {
            send_all(fd, out, end_frame(out, put(put(put(begin_method(out, 1, 60, 10), 0, 4), options.prefetch, 2), 0, 1)) - out);
            expect(fd, 60, 11);
        }
        for (int queue = i - options.publishers; !connection->publishes && queue < options.queues; queue += options.consumers) {
            char name[32], tag[32];
            snprintf(name, sizeof name, "q%d", queue);
            snprintf(tag, sizeof tag, "c%d", queue);
            uint8_t *at = put_text(put_text(put(begin_method(out, 1, 60, 20), 0, 2), name, 1), tag, 1);
            at = put(put(at, (options.ack ? 0 : 2) | 8, 1), 0, 4); /* no-ack is the second bit, no-wait the fourth */
            if (!asked_at) asked_at = now_ns();
            send_all(fd, out, end_frame(out, at) - out);
        }
        fcntl(fd, F_SETFL, O_NONBLOCK);
    }
}

static bool is_complete(void) {
    for (int i = 0; i < connection_count; i++)
        if (connections[i].begun < connections[i].filled) return false;
    if (options.publishers && options.window && confirmed + refused < published) return false;
    if (options.consumers && options.publishers) return delivered >= published * options.fan;
    return !options.consumers || delivered >= options.count;
}

static int compare(const void *a, const void *b) {
    float x = *(const float *)a, y = *(const float *)b;
    return (x > y) - (x < y);
}

static double quantile(double share) { return latency_count ? latencies_us[(size_t)(share * (latency_count - 1))] : 0; }

/* A run lasts until it has counted something, so a stall at its start gives a low rate instead of zero. */
static bool has_a_sample(void) {
    if (options.publishers && !(options.window ? confirmed + refused : published)) return false;
    return !options.consumers || delivered;
}

static void flow(void) {
    make_templates();
    open_connections();
    prctl(PR_SET_TIMERSLACK, 1);
    int64_t started = now_ns(), over = started + (int64_t)(options.seconds * SECOND), ended = 0, now;
    int64_t counted_published = 0, counted_confirmed = 0, counted_delivered = 0;
    for (int i = 0; i < connection_count; i++) connections[i].next_at = started + i * SECOND / 1000;
    for (;;) {
        now = now_ns();
        bool is_over = now >= over && has_a_sample();
        bool sending = options.publishers && !is_over && (!options.count || published < options.count);
        if (!ended && (is_over || (!sending && is_complete()))) {
            ended = now;
            counted_published = published, counted_confirmed = confirmed, counted_delivered = delivered;
        }
        if (!sending && is_complete()) break;
        if (now > over + TIMEOUT) die("%lld published, %lld confirmed, %lld refused, %lld delivered: the rest did not come",
                                       (long long)published, (long long)confirmed, (long long)refused, (long long)delivered);
        struct pollfd polled[CONNECTIONS_MAX];
        for (int i = 0; i < connection_count; i++)
            if (sending && connections[i].publishes) publish(&connections[i], now);

        /* While a reply is due, only the end of the run interrupts the sleep.  A shorter one would hide a stalled publisher. */
        int64_t wait = now < over && !is_complete() ? over - now : SECOND / 100;
        for (int i = 0; i < connection_count; i++) {
            Connection *connection = &connections[i];
            /* `publish` stops after WRITE_SIZE.  If the limits allow more, it goes on as soon as the socket has room. */
            bool has_room = sending && connection->publishes && !options.rate && may_publish(connection);
            bool more = has_room || connection->begun < connection->filled;
            polled[i] = (struct pollfd){connection->fd, POLLIN | (more ? POLLOUT : 0), 0};
            if (sending && connection->publishes && options.rate > 0 && connection->next_at - now < wait)
                wait = connection->next_at > now ? connection->next_at - now : 0;
        }
        ppoll(polled, connection_count, &(struct timespec){wait / SECOND, wait % SECOND}, NULL);
        for (int i = 0; i < connection_count; i++) {
            if (polled[i].revents & POLLOUT) flush(&connections[i]);
            if (polled[i].revents & ~POLLOUT) receive(&connections[i]);
        }
    }
    struct rusage usage;
    getrusage(RUSAGE_SELF, &usage);
    qsort(latencies_us, latency_count, sizeof(float), compare);
    /* A consumer's time includes the wait for its first delivery, because a broker may prepare all of them before that. */
    double seconds = options.publishers ? (double)(ended - started) / SECOND : (double)(last_at - asked_at) / SECOND;
    printf("{\"published\": %lld, \"confirmed\": %lld, \"refused\": %lld, \"delivered\": %lld, \"seconds\": %.6f, "
           "\"p50_us\": %.1f, \"p99_us\": %.1f, \"driver_cpu_s\": %.3f}\n",
           (long long)counted_published, (long long)counted_confirmed, (long long)refused, (long long)counted_delivered, seconds,
           quantile(0.5), quantile(0.99), usage.ru_utime.tv_sec + usage.ru_stime.tv_sec + (usage.ru_utime.tv_usec + usage.ru_stime.tv_usec) / 1e6);
}

/* Connections with one channel, opened and closed as a client does it that then leaves. */
static void connect_often(void) {
    int64_t *counts = mmap(NULL, CONNECTIONS_MAX * sizeof *counts, PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);
    int64_t started = now_ns(), over = started + (int64_t)(options.seconds * SECOND);
    for (int i = 0; i < options.publishers; i++) {
        if (fork()) continue;
        prctl(PR_SET_PDEATHSIG, SIGTERM);
        while (!counts[i] || now_ns() < over) {
            uint8_t out[64];
            int fd = dial();
            send_all(fd, out, end_frame(out, put(put(put(begin_method(out, 0, 10, 50), 200, 2), 0, 1), 0, 4)) - out);
            expect(fd, 10, 51);
            close(fd);
            counts[i]++;
        }
        _exit(0);
    }
    int64_t total = 0;
    for (int i = 0, status; i < options.publishers; i++) {
        wait(&status);
        if (status) die("a client failed");
    }
    for (int i = 0; i < options.publishers; i++) total += counts[i];
    printf("{\"published\": %lld, \"confirmed\": 0, \"refused\": 0, \"delivered\": 0, \"seconds\": %.6f, "
           "\"p50_us\": 0, \"p99_us\": 0, \"driver_cpu_s\": 0}\n", (long long)total, (double)(now_ns() - started) / SECOND);
}

int main(int count, char **words) {
    static const struct option known[] = {
        {"port", 1, 0, 'p'}, {"publishers", 1, 0, 'P'}, {"consumers", 1, 0, 'C'}, {"queues", 1, 0, 'q'}, {"fan", 1, 0, 'f'},
        {"keys", 1, 0, 'k'}, {"size", 1, 0, 's'}, {"persistent", 0, 0, 'd'}, {"window", 1, 0, 'w'}, {"prefetch", 1, 0, 'F'},
        {"ack", 0, 0, 'a'}, {"flight", 1, 0, 'l'}, {"count", 1, 0, 'n'}, {"seconds", 1, 0, 't'}, {"rate", 1, 0, 'r'},
        {"exchange", 1, 0, 'x'}, {"key", 1, 0, 'K'}, {0}};
    int option;
    while ((option = getopt_long(count, words, "", known, NULL)) != -1) switch (option) {
        case 'p': options.port = atoi(optarg); break;
        case 'P': options.publishers = atoi(optarg); break;
        case 'C': options.consumers = atoi(optarg); break;
        case 'q': options.queues = atoi(optarg); break;
        case 'f': options.fan = atoi(optarg); break;
        case 'k': options.keys = atoi(optarg); break;
        case 's': options.size = atoi(optarg); break;
        case 'd': options.persistent = true; break;
        case 'w': options.window = atoi(optarg); break;
        case 'F': options.prefetch = atoi(optarg); break;
        case 'a': options.ack = true; break;
        case 'l': options.flight = atoll(optarg); break;
        case 'n': options.count = atoll(optarg); break;
        case 't': options.seconds = atof(optarg); break;
        case 'r': options.rate = atof(optarg); break;
        case 'x': options.exchange = optarg; break;
        case 'K': options.key = optarg; break;
        default: return 2;
    }
    if (options.publishers + options.consumers > CONNECTIONS_MAX) die("at most %d connections", CONNECTIONS_MAX);
    signal(SIGPIPE, SIG_IGN);
    if (optind < count && !strcmp(words[optind], "connect")) connect_often();
    else flow();
    return 0;
}
