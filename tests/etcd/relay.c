// Passes IP packets between the TUN devices of sites.py, with delay, jitter and loss. It ends when its standard input closes.
//
// Usage: relay JITTER LOSS DESCRIPTOR... DELAY...
// There is a descriptor for each site, and a delay in seconds for each pair of a source and a target.
#define _GNU_SOURCE
#include <err.h>
#include <linux/virtio_net.h>
#include <poll.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

enum {
    IP_OFFSET = sizeof(struct virtio_net_hdr),
    // The third byte of an IPv4 destination is its site.
    SITE_OFFSET = IP_OFFSET + 18,
    // Packets that are read from one device before the others get their turn.
    BURST = 64,
};

struct packet {
    struct packet *next;
    double arrival;
    size_t size;
    unsigned char bytes[];
};

static struct link {
    double delay;
    struct packet *first, *last;
} links[SITES][SITES];
static struct pollfd inputs[SITES + 1];
static double jitter, loss;

static double now(void) {
    struct timespec time;
    clock_gettime(CLOCK_MONOTONIC, &time);
    return time.tv_sec + time.tv_nsec / 1e9;
}

static void receive(int source) {
    static unsigned char bytes[1 << 17];
    for (int count = 0; count < BURST; count++) {
        ssize_t size = read(inputs[source].fd, bytes, sizeof bytes);
        if (size <= SITE_OFFSET) return;
        if (bytes[IP_OFFSET] >> 4 != 4 || bytes[SITE_OFFSET] >= SITES || drand48() < loss) continue;
        struct link *link = &links[source][bytes[SITE_OFFSET]];
        struct packet *packet = malloc(sizeof *packet + size);
        if (!packet) err(1, "cannot queue a packet");
        packet->next = NULL;
        packet->arrival = now() + link->delay * (1 + jitter * (2 * drand48() - 1));
        packet->size = size;
        memcpy(packet->bytes, bytes, size);
        if (link->first) link->last->next = packet;
        else link->first = packet;
        link->last = packet;
    }
}

// Writes the packets that are due, and returns the seconds until the next one is.
static double deliver(void) {
    double time = now();
    double next = time + 0.5;
    for (int source = 0; source < SITES; source++) {
        for (int target = 0; target < SITES; target++) {
            struct link *link = &links[source][target];
            while (link->first && link->first->arrival <= time) {
                struct packet *packet = link->first;
                if (write(inputs[target].fd, packet->bytes, packet->size) < 0) err(1, "cannot deliver a packet");
                link->first = packet->next;
                free(packet);
            }
            if (link->first && link->first->arrival < next) next = link->first->arrival;
        }
    }
    return next - now();
}

int main(int count, char **words) {
    if (count != 3 + SITES + SITES * SITES) errx(2, "usage: relay JITTER LOSS DESCRIPTOR... DELAY...");
    jitter = atof(*++words);
    loss = atof(*++words);
    for (int site = 0; site < SITES; site++) inputs[site] = (struct pollfd){.fd = atoi(*++words), .events = POLLIN};
    for (int pair = 0; pair < SITES * SITES; pair++) links[pair / SITES][pair % SITES].delay = atof(*++words);
    inputs[SITES] = (struct pollfd){.fd = STDIN_FILENO, .events = POLLIN};
    srand48(1);
    while (!inputs[SITES].revents) {
        double pause = deliver();
        struct timespec timeout = {.tv_nsec = pause > 0 ? pause * 1e9 : 0};
        if (ppoll(inputs, SITES + 1, &timeout, NULL) < 0) err(1, "cannot wait for packets");
        for (int site = 0; site < SITES; site++) {
            if (inputs[site].revents) receive(site);
        }
    }
}
