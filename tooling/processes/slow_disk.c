/* A slow disk for any program that calls fsync or fdatasync through the C library.  slow_disk.py builds and preloads it.

       MINI_FSYNC_DELAY_US     each call first sleeps for so many microseconds
       MINI_FSYNC_STALL_FILE   each call then waits for as long as this file exists

   The real call follows, so the data is as durable as without this library.  */

#define _GNU_SOURCE
#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

constexpr long SECOND_US = 1'000'000;
constexpr long POLL_US = 2'000;

static long delay_us;
static const char *stall_file;

/* The settings are copied at the start, because a server that sets its process title overwrites its environment. */
[[gnu::constructor]] static void read_settings(void) {
    const char *delay = getenv("MINI_FSYNC_DELAY_US");
    const char *file = getenv("MINI_FSYNC_STALL_FILE");
    delay_us = delay ? atol(delay) : 0;
    stall_file = file && *file ? strdup(file) : nullptr;
}

/* A signal does not shorten the sleep, just as it does not interrupt a real fsync. */
static void sleep_for(long duration_us) {
    struct timespec left = {.tv_sec = duration_us / SECOND_US, .tv_nsec = duration_us % SECOND_US * 1000};
    while (nanosleep(&left, &left) != 0 && errno == EINTR) {}
}

static int call_slowly(long call, int fd) {
    if (delay_us > 0) sleep_for(delay_us);
    while (stall_file && access(stall_file, F_OK) == 0) sleep_for(POLL_US);
    return (int)syscall(call, fd);
}

int fsync(int fd) { return call_slowly(SYS_fsync, fd); }

int fdatasync(int fd) { return call_slowly(SYS_fdatasync, fd); }
