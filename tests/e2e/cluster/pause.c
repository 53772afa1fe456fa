/* The first process of each pod, which holds the pod's namespaces. */
#include <signal.h>
#include <unistd.h>

static void stop(int number) { _exit(0); }

int main(void) {
    signal(SIGTERM, stop);
    signal(SIGINT, stop);
    signal(SIGCHLD, SIG_IGN); /* The kernel then reaps orphans. */
    for (;;) pause();
}
