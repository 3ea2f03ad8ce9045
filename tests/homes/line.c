// Passes IP packets between two TUN devices, with the rate, queue and delay of a home's line.
// Unlike netem, it works with every kernel.
//
//   line STATE INNER OUTER
//
// The arguments are open file descriptors. STATE holds a `struct state`, which line.py reads and changes at any time.

#define _GNU_SOURCE
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <time.h>
#include <unistd.h>

enum { UP, DOWN, DIRECTIONS };
enum { MTU = 1500, MAX_PACKETS = 8192 };

// In seconds. The minimum lets a fast line handle several packets at once.
static const double MIN_PAUSE = 0.0005;
static const double MAX_PAUSE = 0.05;
static const double MIN_STALL = 0.1;

// The fields are explained in line.py.
struct state {
    double mbits[DIRECTIONS];
    double delay_ms;
    double queue_ms;
    double is_cut;
    double bytes[DIRECTIONS];
    double stalls;
    double rounds;
    double clock;
};

struct packet {
    double arrives_at;
    ssize_t size;
    char data[MTU];
};

// The packets that wait in the modem or are in flight.
struct queue {
    struct packet ring[MAX_PACKETS];
    size_t head;
    size_t tail;
    // The time at which the modem will have sent them all.
    double idle_at;
};

static volatile struct state *state;
static struct queue queues[DIRECTIONS];

static double now(void) {
    struct timespec time;
    clock_gettime(CLOCK_MONOTONIC, &time);
    return time.tv_sec + time.tv_nsec / 1e9;
}

static double line_time(void) {
    double clock = state->clock;
    return clock > 0 ? clock : now();
}

static double min(double a, double b) { return a < b ? a : b; }

static double max(double a, double b) { return a > b ? a : b; }

// Reads all waiting packets, and drops those that do not fit into the queue.
static void receive(int direction, int device) {
    struct queue *queue = &queues[direction];
    for (;;) {
        struct packet *packet = &queue->ring[queue->tail % MAX_PACKETS];
        packet->size = read(device, packet->data, MTU);
        if (packet->size <= 0) {
            return;
        }
        double time = line_time();
        double wait = max(queue->idle_at - time, 0);
        if (state->is_cut || wait > state->queue_ms / 1e3 || queue->tail - queue->head == MAX_PACKETS - 1) {
            continue;
        }
        queue->idle_at = time + wait + packet->size * 8 / (state->mbits[direction] * 1e6);
        packet->arrives_at = queue->idle_at + state->delay_ms / 1e3;
        queue->tail++;
    }
}

// Writes the packets that have arrived, and returns the seconds until the next one does.
static double deliver(int direction, int device) {
    struct queue *queue = &queues[direction];
    for (; queue->head != queue->tail; queue->head++) {
        struct packet *packet = &queue->ring[queue->head % MAX_PACKETS];
        double remaining = packet->arrives_at - line_time();
        if (remaining > 0) {
            return remaining;
        }
        if (write(device, packet->data, packet->size) > 0) {
            state->bytes[direction] += packet->size;
        }
    }
    // A quiet line then touches little of its memory.
    queue->head = 0;
    queue->tail = 0;
    return MAX_PAUSE;
}

int main(int count, char **arguments) {
    if (count != 4) {
        fputs("usage: line STATE INNER OUTER\n", stderr);
        return 2;
    }
    state = mmap(NULL, sizeof *state, PROT_READ | PROT_WRITE, MAP_SHARED, atoi(arguments[1]), 0);
    if (state == MAP_FAILED) {
        perror("line: cannot map the state");
        return 1;
    }
    int inner = atoi(arguments[2]);
    int outer = atoi(arguments[3]);
    struct pollfd devices[] = {{.fd = inner, .events = POLLIN}, {.fd = outer, .events = POLLIN}};

    for (;;) {
        double began = now();
        receive(UP, inner);
        receive(DOWN, outer);
        double until_next = min(deliver(UP, outer), deliver(DOWN, inner));
        double pause = max(min(until_next, MAX_PAUSE), MIN_PAUSE);
        struct timespec timeout = {.tv_nsec = pause * 1e9};
        ppoll(devices, 2, &timeout, NULL);
        if (now() - began > pause + MIN_STALL) {
            state->stalls++;
        }
        state->rounds++;
    }
}
